// The history from `/load`. The page keeps its own copy, which therefore survives a change of the scheduler leader.
/* global $, get, hex, number */

const FRAME_MS = 5000, HISTORY_MS = 900_000, MAX_SPLITS = 256;
/** `regions` has the current reads and writes per second, by region id. */
const load = { until: 0, frames: [], splits: [], regions: {} };

const sum = values => values.reduce((total, value) => total + value, 0);
const served = summary => summary.reads + summary.writes;
const rateOf = region => region.unavailable ? 0 : sum(load.regions[region.id] ?? []);
/** Undefined if no store reported in the last period: an older frame must not pass for the present. */
const currentFrame = () => load.frames.findLast(frame => frame.until_ms === load.until);
const windowMs = () => Number(/** @type {HTMLSelectElement} */ ($('window')).value);
const shownFrames = () => load.frames.filter(frame => frame.until_ms > load.until - windowMs());
/** A time's position in the charts, from 0 to 1. */
const timeShare = ms => 1 - (load.until - ms) / windowMs();

/** The newest `until_ms` that a scheduler has sent. After a failed request it lags `load.until`. */
let received = 0;

/** Fetches the frames that have closed by `now`. */
async function updateLoad(url, now) {
  const closed = now - now % FRAME_MS;
  if (received === closed || received === closed + FRAME_MS) return;
  // A clock that was set back invalidates the history.
  const since = received < closed ? received : 0;
  const update = JSON.parse(await get(`${url}/load?forward&since=${since}`));
  received = update?.until_ms ?? since;
  load.until = update?.until_ms ?? closed;
  load.regions = update?.regions ?? {};
  const isKept = ms => ms > load.until - HISTORY_MS && ms <= since;
  const unpack = ([[key, isTruncated, isScan], [reads, writes]]) => ({ key, isTruncated, isScan, reads, writes });
  const frames = (update?.frames ?? []).map(frame => ({ ...frame, keys: frame.keys.map(unpack) }));
  load.frames = [...load.frames.filter(frame => isKept(frame.until_ms)), ...frames];
  load.splits = [...load.splits.filter(split => isKept(split.at_ms)), ...update?.splits ?? []].slice(-MAX_SPLITS);
}

/** A hot key has this share of the reads or of the writes, and at least this many of them per second. */
const HOT_SHARE = .15, HOT_RATE = 5;

/** A frame's hot keys, the hottest first. */
function hotKeys({ keys, total }) {
  // In a small part of the traffic, a few samples would make any key look hot.
  const isHot = (sample, kind) => sample[kind] >= Math.max(HOT_RATE, HOT_SHARE * total[kind], .04 * served(total));
  return keys.filter(sample => isHot(sample, 'reads') || isHot(sample, 'writes')).sort((a, b) => served(b) - served(a));
}

/** From idle to hot. Brightness rises throughout, and red is left for faults. */
const HEAT = [[52, 66, 104], [44, 114, 142], [40, 168, 132], [138, 212, 74], [255, 232, 48]];

/** The colour for a share of the scale's top. The square root keeps light traffic visible beside a hot key. */
function heat(share) {
  const position = Math.sqrt(Math.min(1, share)) * (HEAT.length - 1), at = Math.min(HEAT.length - 2, Math.floor(position));
  return `#${hex(HEAT[at].map((low, channel) => Math.round(low + (HEAT[at + 1][channel] - low) * (position - at))))}`;
}

const rounded = value => number(value < 10 ? Number(value.toPrecision(value < 1 ? 1 : 2)) : Math.round(value));
const rateText = rate => `${rounded(rate)}/s`;
const msText = ms => ms < 1000 ? `${rounded(ms)} ms` : `${rounded(ms / 1000)} s`;
const percent = share => `${rounded(Math.min(1, share) * 100)}%`;

