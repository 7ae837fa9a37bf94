// Where the cells of a column stand: numbers in, rectangles out.

/** Cuts a rectangle into one for each weight, in rows from the top left, about three times as wide as high to fit a key. */
function cut(weights, { x, y, width, height }) {
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  const count = Math.max(1, Math.min(weights.length, Math.round(Math.sqrt(3 * weights.length * height / width))));
  // A weight belongs to the row in which its middle lies, so that a small change moves few of them.
  const rows = Array.from({ length: count }, () => []);
  let passed = 0;
  for (const weight of weights) {
    rows[Math.min(count - 1, Math.floor((passed + weight / 2) / total * count))].push(weight);
    passed += weight;
  }
  const cells = [];
  for (const row of rows) {
    const sum = row.reduce((sum, weight) => sum + weight, 0), depth = height * sum / total;
    let left = x;
    for (const weight of row) {
      const wide = width * weight / sum;
      cells.push({ x: left, y, w: wide, h: depth });
      left += wide;
    }
    y += depth;
  }
  return cells;
}

/** How much room a region gets: its size, in steps, so that the map stands still while regions grow; and something for being there. */
function weigher(regions) {
  const mean = regions.reduce((sum, region) => sum + region.mib, 0) / Math.max(1, regions.length), step = Math.max(1, mean / 3);
  return region => Math.round(region.mib / step) * step + step;
}

