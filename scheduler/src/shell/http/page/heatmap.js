// The heatmap: time runs to the right, keys ascend upwards, and brightness is traffic.
/* global $, FRAME_MS, HOT_RATE, cluster, el, fill, heat, keyAxis, load, pick, rangeText, rateText, received,
   sampleText, served, shortened, shownFrames, span, stripes, timeShare, windowMs */

const LABEL_PX = 15;
/** What is drawn: the axis, each frame's rates by row, and the inputs that they were computed from. */
let heatmap = {};

function showHeatmap() {
  const surface = /** @type {HTMLCanvasElement} */ ($('heat')), { clientWidth: width, clientHeight: height } = surface;
  const kind = /** @type {HTMLSelectElement} */ ($('kind')).value;
  const inputs = [load.until, received, cluster.region_count, windowMs(), kind, width, height].join();
  if (inputs === heatmap.inputs) return;
  const frames = shownFrames(), axis = keyAxis(frames, cluster.regions), rate = counts => kind ? counts[kind] : served(counts);
  const columns = frames.map(frame => {
    const rates = axis.rows.map(() => 0);
    for (const sample of frame.keys) rates[axis.rowOf(sample.key)] += rate(sample);
    return { frame, rates };
  });
  heatmap = { inputs, axis, columns };
  // With this floor, evenly spread traffic is never bright.
  const top = Math.max(HOT_RATE, ...columns.map(({ frame, rates }) => Math.max(rate(frame.total) / 3, ...rates)));
  fill('heat-top', rateText(top));

  [surface.width, surface.height] = [width, height].map(side => Math.round(side * devicePixelRatio));
  const brush = surface.getContext('2d'), x = ms => Math.round(timeShare(ms) * surface.width), y = share => Math.round((1 - share) * surface.height);
  const paint = (style, from, until, low, high) => {
    brush.fillStyle = style;
    brush.fillRect(x(from), y(high), x(until) - x(from), Math.max(1, y(low) - y(high)));
  };
  for (const { frame: { until_ms: until, total }, rates } of columns) {
    paint('#141a2b', until - FRAME_MS, until, 0, 1);
    if (total.failures > served(total)) paint(stripes('#b23a3a'), until - FRAME_MS, until, 0, 1);
    axis.rows.forEach((row, at) => rates[at] && paint(heat(rates[at] / top), until - FRAME_MS, until, row.start, row.start + axis.height));
  }

  const start = load.until - windowMs(), splits = load.splits.filter(split => split.at_ms > start);
  const splitTimes = new Map(splits.map(split => [split.key, split.at_ms]));
  const bands = cluster.regions.map(region => ({ region, low: axis.shareOf(region.start_key), high: region.end_key ? axis.shareOf(region.end_key) : 1 }));
  // The bounds of thin regions would hide the traffic.
  const isThick = band => band && (band.high - band.low) * height >= 6;
  bands.forEach(({ region, low }, at) => {
    if (at && (isThick(bands[at]) || isThick(bands[at - 1]))) paint('#ffffff90', splitTimes.get(region.start_key) ?? start, load.until, low, low);
  });
  labelHeatmap(bands, splits, width, height);
}

/** The labels are elements, so that keys can be selected and copied. */
function labelHeatmap(bands, splits, width, height) {
  const { rows, hotRows, height: rowHeight } = heatmap.axis;
  const at = (share, properties, text) => el('span', { ...properties, style: `bottom: ${100 * share}%; ${properties.style ?? ''}` }, text);
  // The most recent hot key comes first, and so keeps its label.
  const hot = withoutOverlaps(hotRows, (a, b) => Math.abs(a.start - b.start) * height < LABEL_PX);
  const others = rows.filter(row => !row.isHot && row.keys[0]);
  const labelled = withoutOverlaps([...hot, ...others], (a, b) => !b.isHot && Math.abs(a.start - b.start) * height < 1.5 * LABEL_PX);
  fill('heat-keys', ...labelled.map(row => {
    const text = axisText(row.keys[0]);
    return at(row.start + rowHeight / 2, { className: row.isHot ? 'hot' : '', title: text }, shortened(text, 24));
  }));
  fill('heat-regions', ...bands.filter(({ low, high }) => (high - low) * height >= LABEL_PX).map(({ region, low, high }) =>
    at((low + high) / 2, { title: rangeText(region), onclick: () => pick({ region: region.id }) }, `Region ${region.id}`)));
  const marks = splits.map(split => ({ x: timeShare(split.at_ms), y: heatmap.axis.shareOf(split.key) }));
  const visible = withoutOverlaps(marks, (a, b) => Math.abs(a.x - b.x) * width < 44 && Math.abs(a.y - b.y) * height < LABEL_PX);
  fill('heat-splits', ...visible.map(({ x, y }) => at(y, { style: `right: ${100 * (1 - x)}%` }, 'split')));
  fill('heat-times', ...[5, 4, 3, 2, 1, 0].map(step => el('span', {}, step ? `${span(step * windowMs() / 5)} ago` : 'now')));
}

/** Keeps each label that overlaps no earlier one. */
const withoutOverlaps = (labels, overlap) => labels.reduce((kept, label) => kept.some(other => overlap(other, label)) ? kept : [...kept, label], []);
const axisText = key => sampleText({ key, isTruncated: heatmap.axis.truncated.has(key) }, cluster.regions);

/** The row and the column under the mouse. Either may be missing. */
function heatCellAt({ offsetX, offsetY, target }) {
  const { axis, columns } = heatmap, share = 1 - offsetY / target.clientHeight;
  const ms = load.until - (1 - offsetX / target.clientWidth) * windowMs();
  return {
    row: axis?.rows.find(row => row.start <= share && share < row.start + axis.height),
    column: columns?.find(({ frame }) => frame.until_ms - FRAME_MS <= ms && ms < frame.until_ms),
  };
}

function heatCellText({ row, column }) {
  if (!row || !column) return '';
  const keys = [...new Set([row.keys[0], row.keys.at(-1)])].map(axisText).join(' to ');
  return `${keys}: about ${rateText(column.rates[heatmap.axis.rows.indexOf(row)])}, ${span(load.until - column.frame.until_ms)} ago`;
}

