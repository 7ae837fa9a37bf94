// The heatmap's key axis. Real keys occupy a tiny part of all byte strings, so it orders keys instead of measuring them.
/* global countWhile, holds, hotKeys, sum */

const ROWS = 40, MAX_HOT_ROWS = 8;

/**
 * Divides the key space into rows with similar numbers of distinct sampled keys. A hot key has its own row, and regions
 * without traffic take up to a quarter of the axis.
 */
function keyAxis(frames, regions) {
  const weights = new Map(), truncated = new Set();
  for (const { key, isTruncated } of frames.flatMap(frame => frame.keys)) {
    weights.set(key, 1);
    if (isTruncated) truncated.add(key);
  }
  const hot = new Set([...new Set(frames.toReversed().flatMap(hotKeys).map(sample => sample.key))].slice(0, MAX_HOT_ROWS));
  const sampled = [...weights.keys()].sort();
  const idle = regions.filter(region => !holds(region, sampled[countWhile(sampled, key => key < region.start_key)]));
  for (const region of idle) weights.set(region.start_key, Math.max(ROWS, sampled.length) / Math.max(ROWS, 3 * idle.length));
  const rows = [], capacity = sum([...weights.values()]) / ROWS;
  let room = 0;
  for (const key of [...weights.keys()].sort()) {
    if (room < weights.get(key) / 2 || hot.has(key) || rows.at(-1).isHot) {
      rows.push({ keys: [], isHot: hot.has(key), start: 0 });
      room = capacity;
    }
    rows.at(-1).keys.push(key);
    room -= weights.get(key);
  }
  // A few rows stay thin and centred, so that a lone hot key is a line too.
  const height = 1 / Math.max(rows.length, ROWS / 3), margin = (1 - rows.length * height) / 2;
  rows.forEach((row, at) => row.start = margin + at * height);
  const rowOf = key => Math.max(0, countWhile(rows, row => row.keys[0] <= key) - 1);
  /** The position of a bound, from 0 to 1. */
  const shareOf = bound => {
    const row = rows[rowOf(bound)];
    return row && bound ? row.start + height * countWhile(row.keys, key => key < bound) / row.keys.length : 0;
  };
  return { rows, height, rowOf, shareOf, truncated, hotRows: [...hot].map(key => rows[rowOf(key)]) };
}

