// Puts the load into words: hot keys, ascending keys, the busiest regions, and the stages in which requests wait.
/* global $, cluster, currentFrame, el, fill, hotKeys, load, percent, pick, rangeText, rateOf, rateText, regionOf,
   sampleText, served, shortened, sum */

const STAGES = {
  queue: 'earlier requests, or a thread',
  latch: 'writes to the same key',
  lock: "another transaction's lock",
  conflict: 'their turn on a hot key',
  read_index: 'confirmation of the leader',
  proposal: 'a place in the Raft log',
  sync: "the leader's disk",
  replication: 'the followers',
  apply: 'the write to the KV engine',
  other: 'their own execution',
};

/** The keys that enclose the middle of a frame's writes, apart from hot keys, if there are enough to tell. */
function middleOfWrites(frame) {
  const hot = hotKeys(frame), written = frame.keys.filter(sample => sample.writes && !hot.includes(sample));
  const total = sum(written.map(sample => sample.writes));
  const quantile = share => {
    let passed = 0;
    return written.find(sample => (passed += sample.writes) >= share * total);
  };
  return written.length >= 10 ? { low: quantile(.35), high: quantile(.65) } : undefined;
}

/** A recent key, if the writes of each of the last frames have moved past those of the previous one. */
function ascendingKey() {
  const middles = load.frames.slice(-4).map(middleOfWrites);
  const ascends = middles.length === 4 && middles.every((middle, at) => middle && (!at || middle.low.key > middles[at - 1].high.key));
  return ascends ? middles.at(-1).high : undefined;
}

/** Each is a title and an explanation. */
function findings(frame) {
  if (!frame) return [['', 'No store has reported its load in the last few seconds.']];
  if (!served(frame.total)) return [['', frame.total.failures ? 'Every request is failing.' : 'Idle: no client is sending requests. Try tinykv bench.']];
  const text = sample => shortened(sampleText(sample, cluster.regions), 60);
  const where = ({ key }) => {
    const region = regionOf(cluster.regions, key);
    return region?.leader ? `region ${region.id}, led by store ${region.leader}` : 'one region';
  };
  const [hot] = hotKeys(frame), ascending = ascendingKey(), found = [];
  if (hot) {
    const kind = hot.reads > hot.writes ? 'reads' : 'writes', share = `${percent(hot[kind] / frame.total[kind])} of the ${kind}`;
    found.push(hot.isScan ? ['Hot range', `Scans from ${text(hot)} take ${share}.`]
      : hot.isTruncated ? ['Hot prefix', `Keys that start with ${text(hot)} take ${share}.`]
      : ['Hot key', `${text(hot)} takes ${share}, in ${where(hot)}. A split cannot divide one key.`]);
  }
  if (ascending) found.push(['Ascending keys', `Writes have reached ${text(ascending)}, in ${where(ascending)}. After a split, one region still takes them all.`]);
  return found.length ? found : [['', 'A hot key would be a bright horizontal line, and ascending keys a rising one.']];
}

function showFindings() {
  const frame = currentFrame();
  fill('findings', ...findings(frame).map(([title, text]) => el('li', {}, title && el('b', {}, title), title && ' ', text)));
  const bar = (share, properties, ...children) => el('li', { ...properties, style: `--share: ${Math.round(100 * share)}%` }, ...children);

  const stages = Object.entries(frame?.stages ?? {}).sort((a, b) => b[1] - a[1]), waiting = sum(stages.map(([, requests]) => requests));
  const largest = frame && served(frame.total) ? stages.slice(0, 3).filter(([, requests]) => requests >= waiting / 100) : [];
  $('waits').hidden = !largest.length;
  fill('stages', ...largest.map(([stage, requests]) =>
    bar(requests / waiting, {}, el('output', {}, percent(requests / waiting)), `${STAGES[stage] ?? ''} `, el('code', {}, stage))));

  const busiest = frame ? cluster.regions.filter(rateOf).sort((a, b) => rateOf(b) - rateOf(a)).slice(0, 3) : [];
  $('busy').hidden = !busiest.length;
  fill('busiest', ...busiest.map(region => bar(rateOf(region) / served(frame.total), { onclick: () => pick({ region: region.id }) },
    el('output', {}, rateText(rateOf(region))), `Region ${region.id}`, el('small', { title: rangeText(region) }, rangeText(region)))));
}

