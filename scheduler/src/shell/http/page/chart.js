// What the stores had to do over time, one upon the other.

const STEP_MS = 10_000, STEPS = 90;
/** What was told of each store by time: another scheduler that leads begins to count anew, the page does not. */
const loads = new Map();

function remember(cluster) {
  for (const store of cluster.stores) {
    const known = loads.get(store.id) ?? loads.set(store.id, new Map()).get(store.id);
    for (const [until, ...load] of store.load) known.set(until, load);
    for (const until of known.keys()) if (until < cluster.now_ms - STEP_MS * (STEPS + 3)) known.delete(until);
  }
}

/** Reads (0) or writes (1) a second of a store at each step, the oldest first. A report counts until the next one, but not for ever. */
function series(store, kind, now) {
  const reports = [...(loads.get(store) ?? [])].sort((a, b) => a[0] - b[0]);
  return Array.from({ length: STEPS + 1 }, (_, step) => {
    const at = now - (STEPS - step) * STEP_MS;
    const report = reports.find(([until]) => until >= at) ?? reports.at(-1);
    return report && Math.abs(report[0] - at) < 3 * STEP_MS ? report[1][kind] : 0;
  });
}

function drawLoad(cluster) {
  remember(cluster);
  ['reads', 'writes'].forEach((name, kind) => {
    const layers = cluster.stores.map(store => [store.id, series(store.id, kind, cluster.now_ms)]);
    const sums = Array.from({ length: STEPS + 1 }, (_, step) => layers.reduce((sum, [, line]) => sum + line[step], 0));
    const highest = Math.max(1, ...sums), below = Array(STEPS + 1).fill(0);
    const point = (value, step) => `${(step * 300 / STEPS).toFixed(1)} ${(62 - value / highest * 58).toFixed(1)}`;
    const paths = layers.map(([store, line]) => {
      const floor = below.map(point).reverse();
      line.forEach((value, step) => below[step] += value);
      const path = document.createElementNS('http://www.w3.org/2000/svg', 'path');
      path.setAttribute('d', `M${below.map(point).concat(floor).join('L')}Z`);
      path.setAttribute('fill', colourOf(store));
      return path;
    });
    document.getElementById(`${name}-chart`).replaceChildren(...paths);
    const now = sums.at(-1);
    document.getElementById(name).value = `${Math.round(now).toLocaleString('en')}/s · peak ${Math.round(highest).toLocaleString('en')}/s`;
  });
  document.getElementById('span').textContent = `Last ${STEPS * STEP_MS / 60_000} minutes, by store`;
}

