// The simulator, which is in this page, and the list of all that was done to it. A step back is a shorter list.

// Chromium refuses to compile or instantiate a module above 8 MB synchronously, and this one is larger.
const code = WebAssembly.compile(Uint8Array.from(atob($('module').textContent), letter => letter.charCodeAt(0)));
let simulator = null;
/** What it was asked last. */
let last = '';
/** Its memory at some moments, with what had been asked by then: a step back begins at the nearest one, and not at the beginning. */
let kept = [];
const MOST_KEPT = 8, APART_MICROS = 1_000_000;

const goesOn = (request, before) => request === before || request.startsWith(`${before}\n`);

function keep(request, now) {
  if (now - (kept.at(-1)?.now ?? 0) < APART_MICROS) return;
  if (kept.length === MOST_KEPT) kept = kept.filter((_, at) => at % 2);
  kept.push({ request, now, bytes: new Uint8Array(simulator.memory.buffer.slice(0)) });
}

/** Makes a simulator that has not gone further than the request. */
async function begin(request) {
  simulator = (await WebAssembly.instantiate(await code)).exports;
  kept = kept.filter(one => goesOn(request, one.request));
  const nearest = kept.at(-1), { memory } = simulator;
  if (!nearest) return;
  memory.grow((nearest.bytes.length - memory.buffer.byteLength) / 65_536);
  new Uint8Array(memory.buffer).set(nearest.bytes);
}

/** What the cluster is like after a list. */
async function ask(list) {
  const request = list.join('\n');
  if (!simulator || !goesOn(request, last)) await begin(request);
  last = request;
  const { memory, room, show, answer, answer_length: length } = simulator;
  const bytes = new TextEncoder().encode(request), place = room(bytes.length);
  new Uint8Array(memory.buffer, place, bytes.length).set(bytes);
  const read = () => new TextDecoder().decode(new Uint8Array(memory.buffer, answer(), length()));
  try {
    show();
    const found = JSON.parse(read());
    if (found.picture && !found.broken) keep(request, found.picture.now);
    return found;
  } catch (error) {
    // The stores have panicked. What is left of them is of no use.
    simulator = null;
    const details = read() || String(error), [, rule] = details.match(/invariant ([A-Z-]+)/) ?? [];
    return { broken: rule ? { rule, details } : { rule: 'PANIC', means: 'the code under test panicked', details }, done: list.length - 1 };
  }
}

/** What there is to be seen while the stores cannot even start. */
const NOTHING = { now: 0, last_event: 0, stores: [], cuts: [], regions: [], messages: [], operations: [] };

const run = {
  /** Scene, seed and stores. */
  cluster: 'cluster 1 3',
  /** All that was done, and how much of it is shown. */
  list: [],
  at: 0,
  picture: NOTHING,
  broken: null,
  /** What has happened, by id. */
  events: new Map(),
};

const sceneName = () => run.cluster.split(' ')[0];

/** Begins with another cluster, or another list. */
function restart(cluster, list) {
  [simulator, kept] = [null, []];
  Object.assign(run, { cluster, list, picture: NOTHING, events: new Map() });
  return go(list.length);
}

/** Goes to a moment of the list. */
async function go(at) {
  run.at = Math.max(0, Math.min(at, run.list.length));
  const until = end => ask([run.cluster, ...run.list.slice(0, end)]);
  const { picture, events = [], broken, error } = await until(run.at);
  if (error) throw new Error(error);
  run.broken = broken;
  run.picture = picture ?? run.picture;
  // The stores have panicked before anything was shown: the last that can be shown is earlier in the list.
  for (let end = run.at - 1; end >= 0 && run.picture === NOTHING; end--) {
    const earlier = await until(end);
    run.picture = earlier.picture ?? NOTHING;
    events.push(...earlier.events ?? []);
  }
  for (const one of events) run.events.set(one.id, one);
  for (const id of run.events.keys()) if (id > run.picture.last_event) run.events.delete(id);
}

/** Does something new. What had been taken back is gone then. */
async function act(...lines) {
  if (run.broken) return;
  run.list = [...run.list.slice(0, run.at), ...lines];
  await go(run.list.length);
}

const causeOf = one => run.events.get(one.cause);
