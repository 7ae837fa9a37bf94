// The map: under each store a cell for each of its replicas, those that lead first.

/** Okabe and Ito's colours, which the colour-blind can tell apart, without their reds. */
const COLOURS = ['#0072b2', '#e69f00', '#009e73', '#cc79a7', '#56b4e9', '#a6761d', '#7b6fc4', '#b3b000'];
const MOVE_MS = matchMedia('(prefers-reduced-motion: reduce)').matches ? 0 : 700;
/** More cells than this are too small to follow, and too slow to animate. */
const MAX_MOVING = 1500;
const DOT_RADIUS = 7;

const canvas = document.getElementById('cells');
const pen = canvas.getContext('2d');
/** What is drawn: each cell with where it is to stand, and where it comes from. */
let cells = [];
let moved = -MOVE_MS;
/** The regions to mark: one that somebody has picked, and the one under the mouse. */
const marked = { picked: 0, hovered: 0 };

/** A store keeps its colour as long as the page is open. */
const coloured = [];
function colourOf(store) {
  if (!coloured.includes(store)) coloured.push(store);
  return COLOURS[coloured.indexOf(store) % COLOURS.length];
}

const answers = store => store !== undefined && (store.state === 'Up' || store.state === 'Offline');
const serves = (region, stores) => !region.unavailable && answers(stores.get(region.leader));

/** Places all cells for a cluster, in columns that are as wide as the heads above them. */
function place(cluster) {
  const heads = [...document.querySelectorAll('#stores article')];
  const width = document.getElementById('stores').scrollWidth, height = canvas.clientHeight;
  const scale = devicePixelRatio;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
    canvas.style.width = `${width}px`;
    [canvas.width, canvas.height] = [Math.round(width * scale), Math.round(height * scale)];
  }
  const weight = weigher(cluster.regions);
  const stores = new Map(cluster.stores.map(store => [store.id, store]));
  const columns = new Map(cluster.stores.map(store => [store.id, []]));
  for (const region of cluster.regions) region.stores.forEach(store => columns.get(store)?.push(region));
  const weights = new Map([...columns].map(([store, held]) => [store, held.reduce((sum, region) => sum + weight(region), 0)]));
  const fullest = Math.max(1, ...weights.values());
  const next = [], colour = $('colouring').value === 'load' ? loadColours(cluster.regions) : region => colourOf(region.leader);
  const total = sum(cluster.regions.map(rateOf));
  $('map-scale').hidden = $('colouring').value !== 'load';
  cluster.stores.forEach((store, at) => {
    const held = columns.get(store.id);
    // First what nobody leads, then what this store does, then one store after the other; within these in the order of keys.
    const rank = region => !serves(region, stores) ? -2 : region.leader === store.id ? -1 : coloured.indexOf(region.leader);
    held.sort((a, b) => rank(a) - rank(b));
    const head = heads[at], room = { x: head.offsetLeft, y: 0, width: head.offsetWidth, height: height * weights.get(store.id) / fullest };
    cut(held.map(weight), room).forEach(({ x, y, w, h }, place) => {
      const region = held[place], is = appearance(region, store, stores), isEnlarged = is === 'full' && w * h < 100 && rateOf(region) > Math.max(HOT_RATE, total / 20);
      next.push({ x, y, w, h, key: `${store.id}:${region.id}`, region, is, isEnlarged, colour: colour(region) });
    });
  });
  move(next);
}

/** Colours regions by their traffic. With the scale's floor, evenly loaded regions are not bright. */
function loadColours(regions) {
  const rates = regions.map(rateOf).filter(Boolean), top = Math.max(HOT_RATE, sum(rates) / 2, ...rates), idle = heat(0);
  fill('map-top', rateText(top));
  return region => rateOf(region) ? heat(rateOf(region) / top) : idle;
}

const appearance = (region, store, stores) => !answers(store) ? 'away' : !serves(region, stores) ? 'lost'
  : region.unready.includes(store.id) ? 'striped' : region.leader === store.id ? 'full' : 'pale';

/** Lets all cells glide from where they are now. What is new, or gets another row, comes up in its place. */
function move(next) {
  canvas.dataset.cells = next.length;
  const same = (a, b) => a.key === b.key && ['x', 'y', 'w', 'h'].every(side => Math.abs(a[side] - b[side]) < .5);
  if (next.length > MAX_MOVING || (next.length === cells.length && next.every((cell, at) => same(cell, cells[at])))) {
    cells = next;
    return redraw();
  }
  const now = performance.now(), present = new Map(cells.map(cell => [cell.key, between(cell, now)]));
  const isNear = (cell, from) => from && Math.abs(cell.y - from.y) < cell.h / 2;
  cells = next.map(cell => {
    const from = present.get(cell.key);
    return { ...cell, from: isNear(cell, from) ? from : { ...cell, light: moved < 0 ? 1 : 0 } }; // the first look needs no show
  });
  moved = now;
  redraw();
}

/** Where a cell is at a moment. */
function between(cell, now) {
  if (!cell.from) return cell;
  const part = MOVE_MS ? Math.min(1, (now - moved) / MOVE_MS) : 1, eased = 1 - (1 - part) ** 3;
  const mix = (from, to) => from + (to - from) * eased, { from } = cell;
  return { x: mix(from.x, cell.x), y: mix(from.y, cell.y), w: mix(from.w, cell.w), h: mix(from.h, cell.h), light: mix(from.light ?? 1, 1) };
}

let waiting = false;
function redraw() {
  if (!waiting) requestAnimationFrame(draw);
  waiting = true;
}

function draw() {
  waiting = false;
  const now = performance.now(), css = getComputedStyle(document.body);
  pen.setTransform(devicePixelRatio, 0, 0, devicePixelRatio, 0, 0);
  pen.clearRect(0, 0, canvas.width, canvas.height);
  pen.font = `11px ${css.fontFamily}`;
  pen.textBaseline = 'middle';
  const wrong = getComputedStyle(document.getElementById('wrong-colour')).color, text = css.color, background = css.backgroundColor;
  const lit = new Map();
  for (const cell of cells) {
    const { x, y, w, h, light = 1 } = between(cell, now);
    const box = w < 5 || h < 5 ? wholePixels(x, y, w, h) : [x + .5, y + .5, w - 1, h - 1];
    const colour = cell.is === 'lost' ? wrong : cell.is === 'away' ? text : cell.colour;
    pen.globalAlpha = light * { full: 1, pale: .3, away: .16, striped: 1, lost: 1 }[cell.is];
    pen.fillStyle = cell.is === 'striped' || cell.is === 'lost' ? stripes(colour) : colour;
    pen.fillRect(...box);
    pen.globalAlpha = light;
    if (w > 28 && h > 15) label(cell, box, cell.is === 'full' ? ink(cell.colour) : text, background);
    const { id } = cell.region;
    if (id === marked.picked || id === marked.hovered) lit.set(id, [...(lit.get(id) ?? []), box]);
  }
  pen.globalAlpha = 1;
  cells.filter(cell => cell.isEnlarged).forEach(enlarge);
  lit.forEach(boxes => connect(boxes, text));
  if (now - moved < MOVE_MS) redraw();
}

/** Tiny cells are drawn much faster without antialiasing. */
const wholePixels = (x, y, w, h) => [Math.round(x), Math.round(y), Math.round(x + w) - Math.round(x), Math.round(y + h) - Math.round(y)];

/** Writes a region's id into its cell, and its traffic and range if they fit. */
function label({ region, is }, [x, y, w, h], colour, background) {
  const title = `${w > 120 ? 'Region ' : ''}${region.id}${is === 'full' && rateOf(region) && w > 70 ? ` · ${rateText(rateOf(region))}` : ''}`;
  const lines = w > 90 && h > 38 ? rangeTexts(region).slice(0, Math.floor((h - 14) / 12)) : [];
  const range = lines.map(line => shortened(line, Math.floor((w - 10) / 6)));
  [title, ...range].forEach((line, at) => {
    // Text is unreadable on stripes.
    if (is === 'lost' || is === 'striped') {
      pen.fillStyle = background;
      pen.fillRect(x + 2, y + 2 + 12 * at, Math.min(w - 4, pen.measureText(line).width + 6), 12);
    }
    pen.fillStyle = colour;
    pen.fillText(line, x + 5, y + 9 + 12 * at, w - 8);
  });
}

/** Makes a busy region visible among thousands. */
function enlarge({ x, y, w, h, colour }) {
  Object.assign(pen, { fillStyle: colour, strokeStyle: '#000', lineWidth: 1 });
  pen.beginPath();
  pen.arc(x + w / 2, y + h / 2, DOT_RADIUS, 0, 2 * Math.PI);
  pen.fill();
  pen.stroke();
}

/** Marks the replicas of a region, and draws a line through them. */
function connect(boxes, colour) {
  pen.strokeStyle = colour;
  pen.lineWidth = 2;
  boxes.forEach(([x, y, w, h]) => pen.strokeRect(x - 1, y - 1, w + 2, h + 2));
  pen.lineWidth = 1;
  pen.globalAlpha = .7;
  pen.beginPath();
  boxes.map(([x, y, w, h]) => [x, x + w, y + h / 2]).sort((a, b) => a[0] - b[0]).forEach(([left, right, middle], at, all) => {
    if (at === 0) return pen.moveTo(right + 1, middle);
    const [, before, height] = all[at - 1], half = (before + left) / 2;
    pen.bezierCurveTo(half, height, half, middle, left - 1, middle);
    pen.moveTo(right + 1, middle);
  });
  pen.stroke();
  pen.globalAlpha = 1;
}

const patterns = new Map();
function stripes(colour) {
  if (!patterns.has(colour)) {
    const tile = Object.assign(document.createElement('canvas'), { width: 6, height: 6 }), brush = tile.getContext('2d');
    brush.strokeStyle = colour;
    brush.lineWidth = 2;
    for (const shift of [-6, 0, 6]) brush.stroke(new Path2D(`M${shift - 1} 7 L${shift + 7} -1`));
    patterns.set(colour, pen.createPattern(tile, 'repeat'));
  }
  return patterns.get(colour);
}

/** Black or white, whichever is easier to read on a colour. */
function ink(colour) {
  const [red, green, blue] = [1, 3, 5].map(at => parseInt(colour.slice(at, at + 2), 16));
  return red * .3 + green * .59 + blue * .11 > 120 ? '#000' : '#fff';
}

/** The region at a place of the map, if there is one. */
function regionAt({ offsetX, offsetY }) {
  const here = ({ x, y, w, h }) => offsetX >= x && offsetX < x + w && offsetY >= y && offsetY < y + h;
  const isDot = ({ x, y, w, h, isEnlarged }) => isEnlarged && Math.hypot(x + w / 2 - offsetX, y + h / 2 - offsetY) <= DOT_RADIUS;
  return (cells.find(isDot) ?? cells.find(here))?.region;
}

