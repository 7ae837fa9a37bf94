// The run: its events, what follows from what, and what every peer believed at any moment.

const { verdict, events, beliefs: told, forgotten } = JSON.parse($('data').textContent);

const first = events[0]?.id ?? 1;
/** The event with this id, unless it was forgotten. */
const event = id => events[id - first];
const causeOf = one => event(one.cause);

for (const one of events) if (one.lane) laneNames.set(one.store, one.lane);
/** Some simulations have only steps. */
const hasClock = events.some(one => one.vtime);

/** What followed at once from each event. */
const followers = new Map();
for (const one of events) {
  if (!followers.has(one.cause)) followers.set(one.cause, []);
  followers.get(one.cause).push(one);
}

/** An event with all that led to it, the newest first. */
function thread(one) {
  const found = [];
  for (let at = one; at; at = causeOf(at)) found.push(at);
  return found;
}

// ---- beliefs ----

const NAMES = ['after', 'store', 'region', 'peer', 'role', 'term', 'vote', 'leader', 'truncated', 'applied', 'commit', 'last', 'conf_ver', 'version', 'start', 'end', 'log'];
/** By peer, as `store/region`: what it believed, in order. */
const lives = new Map();
for (const values of told) {
  const belief = Object.fromEntries(NAMES.map((name, at) => [name, values[at]]));
  const key = `${belief.store}/${belief.region}`;
  if (!lives.has(key)) lives.set(key, []);
  lives.get(key).push(belief);
}

const hasRanges = [...lives.values()].some(life => life.some(one => one.version));
isBareGroup = lives.size > 0 && !hasRanges;

/** When each store went down, and when it came back: ids of events. */
const outages = new Map();
for (const one of events) {
  if (!outages.has(one.store)) outages.set(one.store, []);
  const list = outages.get(one.store), down = list.at(-1)?.to === Infinity;
  if (one.kind === 'crash' && !down) list.push({ from: one.id, to: Infinity });
  if (one.kind === 'start' && down) list.at(-1).to = one.id;
}

const isDown = (store, id) => outages.get(store)?.some(({ from, to }) => from <= id && id < to) ?? false;

/** The thread of an event, and for each store on it the last restart with its crash: they decided what the store still knew. */
function causes(one) {
  const direct = thread(one);
  const restarts = direct.flatMap(({ store, id }) => outages.get(store)?.findLast(({ to }) => to <= id) ?? []);
  return [...new Set([...direct, ...restarts.flatMap(({ from, to }) => [event(to), event(from)])])].sort((a, b) => b.id - a.id);
}

/** How many of a sorted list come up to an id. */
function upTo(list, id, of) {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (of(list[middle]) <= id) low = middle + 1; else high = middle;
  }
  return low;
}

/** What a peer believed after an event, and what before; nothing while its store is down, or once it was removed. */
function belief(key, id) {
  const life = lives.get(key), count = upTo(life, id, one => one.after);
  const now = life[count - 1];
  if (!now || !now.peer || isDown(now.store, id)) return { isGone: now?.peer === 0 };
  // Memory does not outlive a crash.
  const before = life[count - 2];
  return { now, before, changed: now.after >= id - 1 };
}

/** The terms of a peer's log after an event, by index. */
function logOf(key, id) {
  const life = lives.get(key), log = new Map();
  for (const { log: change, truncated, last } of life.slice(0, upTo(life, id, one => one.after))) {
    if (change) {
      const [from, runs] = change;
      for (const index of log.keys()) if (index >= from) log.delete(index);
      let index = from;
      for (const [term, count] of runs) for (let at = 0; at < count; at++) log.set(index++, term);
    }
    for (const index of log.keys()) if (index <= truncated || index > last) log.delete(index);
  }
  return log;
}

const numbers = list => [...new Set(list)].filter(Boolean).sort((a, b) => a - b);
/** A run without Raft peers has no beliefs. */
const hasPeers = lives.size > 0;
const firstBeliefs = [...lives.values()].map(life => life[0]);
const receivers = events.filter(one => one.kind === 'send').map(one => one.to);
const nodes = numbers([...[...events, ...firstBeliefs].map(one => one.store), ...receivers]);
const stores = nodes.filter(node => !isClient(node));
const regions = numbers((hasPeers ? firstBeliefs : events).map(one => one.region));
