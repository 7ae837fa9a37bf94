// The map of the cluster: stores, their links, and messages on the way.

const SVG = 'http://www.w3.org/2000/svg';

function draw(name, attributes = {}, ...children) {
  const element = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

/** Where a store stands. */
function spot(at, count) {
  const { clientWidth: width, clientHeight: height } = $('cluster');
  const angle = (at / count - 1 / 4) * 2 * Math.PI;
  // A triangle is not as high below its middle as above it.
  const middle = count === 3 ? 0.6 : 0.5;
  return { x: width / 2 + Math.cos(angle) * (width / 2 - 130), y: height * middle + Math.sin(angle) * (height * middle - 80) };
}

const places = () => new Map(run.picture.stores.map((store, at, all) => [store.id, spot(at, all.length)]));

const peerOf = store => store.peers.find(peer => peer.region === region);
const ROLES = { leader: '★ leader', candidate: '? candidate', follower: 'follower', down: 'down' };
const FAST = 1000;
const capitalName = id => nodeName(id).replace(/^./, letter => letter.toUpperCase());

/** What a store says of itself. */
function card(store, at) {
  const peer = peerOf(store), role = store.runs ? peer?.role : 'down';
  const disk = store.disk_micros > FAST ? `disk: ${store.disk_micros / 1000} ms` : '';
  const lease = peer?.lease_ms != null ? `lease: ${peer.lease_ms} ms left` : '';
  const vote = peer?.vote ? `voted for ${peer.vote === store.id ? 'itself' : nodeName(peer.vote)}` : peer ? 'has not voted' : '';
  // What stands in the same place has the same id: whoever uses the keyboard stays there.
  const button = (name, text, line, title = '') => el('button', { id: `${name}-${store.id}`, type: 'button', title, disabled: !!run.broken, onclick: () => does(line) }, text);
  const isAlone = run.picture.stores.every(other => other.id === store.id || isCut(store.id, other.id));
  const more = el('select', { ariaLabel: `More actions for store ${store.id}`, title: 'More actions', disabled: !!run.broken, onchange: event => {
    event.target.blur();
    does(`${event.target.value} ${store.id} ${keyOfRegion()}`.trim());
  } },
    el('option', { value: '', selected: true }, '⋯'),
    ...(peer ? [el('option', { value: 'lead' }, 'transfer leadership here'), el('option', { value: 'remove' }, 'remove its replica')] : [el('option', { value: 'add' }, 'add a replica here')]));
  const diskSpeed = disk ? button('disk', 'Fast disk', `disk ${store.id} 0`) : button('disk', 'Slow disk', `disk ${store.id} 300`, 'Each write takes 300 ms');
  const article = el('article', { className: role ?? 'empty' },
    el('h2', {}, capitalName(store.id), el('b', {}, role ? ROLES[role] : 'no replica')),
    el('p', {}, peer ? `term ${peer.term}, ${vote}${peer.votes ? '' : ', non-voter'}` : ''),
    el('p', {}, peer && store.runs ? `commit index ${peer.commit}, applied ${peer.applied}` : ''),
    el('p', {}, [sceneName() === 'balancing' ? `${many(store.peers.length, 'replica')} in all` : lease, disk].filter(Boolean).join(', ')),
    el('nav', {},
      store.runs ? button('power', 'Crash', `crash ${store.id}`, 'Simulate a power failure: memory and unsynced writes are lost') : button('power', 'Restart', `start ${store.id}`),
      isAlone ? button('links', 'Rejoin', `rejoin ${store.id}`, 'Restore all its links') : button('links', 'Isolate', `isolate ${store.id}`, 'Cut all its links'),
      ...isBareGroup ? [] : [diskSpeed, more]));
  article.style.cssText = `left: ${at.x}px; top: ${at.y}px`;
  return article;
}

const isCut = (one, other) => run.picture.cuts.some(([a, b]) => a === Math.min(one, other) && b === Math.max(one, other));

/** A link. It is cut by a click, a key, or by pulling at it. */
function link(one, other, from, to) {
  const cut = isCut(one, other), middle = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
  const course = (by = middle) => `M${from.x} ${from.y}Q${2 * by.x - middle.x} ${2 * by.y - middle.y} ${to.x} ${to.y}`;
  const wire = draw('path', { class: 'wire', d: course() }), grip = draw('path', { class: 'grip', d: course() });
  const label = `${cut ? 'Restore' : 'Cut'} the link between ${isBareGroup ? 'nodes' : 'stores'} ${one} and ${other}`;
  const group = draw('g', { class: `link ${cut ? 'cut' : ''}`, tabindex: 0, role: 'button', 'aria-label': label, id: `link-${one}-${other}` },
    draw('title', {}, label), wire, grip, ...cut ? [draw('text', { x: middle.x, y: middle.y + 5 }, '✂ cut')] : []);
  const toggle = () => does(`${cut ? 'mend' : 'cut'} ${one} ${other}`);
  group.onkeydown = key => {
    if (key.key !== 'Enter' && key.key !== ' ') return;
    key.preventDefault();
    key.stopPropagation();
    toggle();
  };
  group.onpointerdown = down => {
    group.setPointerCapture(down.pointerId);
    group.onpointermove = move => wire.setAttribute('d', course({ x: middle.x + move.clientX - down.clientX, y: middle.y + move.clientY - down.clientY }));
  };
  group.onpointerup = toggle;
  return group;
}

const SHAPES = { vote: 'M0-7L7 6H-7z', entries: 'M-6-6h12v12h-12z', other: 'M-5 0a5 5 0 1 0 10 0a5 5 0 1 0-10 0' };
const shapeOf = one => /Vote|Timeout/.test(one.type) ? 'vote' : one.entries || one.type === 'MsgSnapshot' ? 'entries' : 'other';

/** A message in a word or two. */
function label(one) {
  if (one.type === 'MsgSnapshot') return 'snapshot';
  if (/Heartbeat/.test(one.type)) return '♥';
  if (/Response/.test(one.type)) return one.reject ? 'rejected' : /Vote/.test(one.type) ? 'granted' : 'ack';
  if (/Vote/.test(one.type)) return /Pre/.test(one.type) ? 'PreVote' : 'RequestVote';
  return one.says?.length ? one.says.join(', ') : one.type === 'MsgAppend' ? `commit index ${one.commit}` : content(one);
}

/** What a message says, with its entries. */
const tell = one => `${nodeName(one.from)} → ${one.to}: ${one.type === 'MsgSnapshot' ? 'snapshot of the region’s data' : content(one)}${one.says?.length ? ` (${one.says.join('; ')})` : ''}`;

const dots = new Map();

/** Puts each message on its place. Each direction has its own side of the link. */
function drawMessages(at, messages) {
  const nearest = new Map(), layer = $('dots');
  for (const one of [...messages].sort((a, b) => a.left - b.left)) {
    const from = at.get(one.from), to = at.get(one.to);
    const [dx, dy] = [to.x - from.x, to.y - from.y], length = Math.hypot(dx, dy), road = `${one.from}>${one.to}`;
    const along = Math.min(0.25 + 0.5 * (1 - one.left / 1000), (nearest.get(road) ?? 1) - 17 / length);
    nearest.set(road, along);
    const [x, y] = [from.x + dx * along - dy / length * 10, from.y + dy * along + dx / length * 10];
    let dot = dots.get(one.id);
    if (!dot) {
      const shape = shapeOf(one);
      dot = draw('g', { class: `message ${shape}` }, draw('title', {}, tell(one)), draw('path', { d: SHAPES[shape] }), draw('text', { x: 10, y: 4 }, label(one)));
      dot.onpointerenter = () => $(`message-${one.id}`)?.classList.add('pointed');
      dot.onpointerleave = () => $(`message-${one.id}`)?.classList.remove('pointed');
      dots.set(one.id, dot);
      layer.append(dot);
    }
    dot.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
  }
  for (const [id, dot] of dots) if (!messages.some(one => one.id === id)) {
    dot.remove();
    dots.delete(id);
  }
  $('messages').replaceChildren(...messages.length ? messages.map(one => el('li', { id: `message-${one.id}`, title: tell(one) }, tell(one))) : [el('li', {}, 'none')]);
}

function drawMap() {
  const { stores, messages } = run.picture, at = places();
  const focused = document.activeElement?.id;
  const links = stores.flatMap((one, index) => stores.slice(index + 1).map(other => link(one.id, other.id, at.get(one.id), at.get(other.id))));
  $('links').replaceChildren(...links);
  $('stores').replaceChildren(...stores.map(store => card(store, at.get(store.id))));
  if (focused) $(focused)?.focus();
  drawMessages(at, messages.filter(one => one.region === region && one.from !== one.to && at.has(one.from) && at.has(one.to)));
}
