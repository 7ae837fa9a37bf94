// The hands on the page, and what is around the map.

/** The region that is shown. */
let region = 0;
/** The timer while time runs. */
let playing = 0;

/** As in scene.rs. */
const MOST_STORES = 5;

/** The key before which a region was cut. What comes in hexadecimal digits is the last bound before it: "l", and then the largest bytes, for "m". */
const bound = digits => {
  const [, before] = digits.match(/^((?:..)*?)(?:ff)+0{16}f7$/) ?? [];
  if (before === undefined) return key(digits);
  return before && key(before.slice(0, -2)) + String.fromCharCode(parseInt(before.slice(-2), 16) + 1);
};
const keyOfRegion = () => bound(run.picture.regions.find(one => one.id === region)?.start ?? '');

function drawRegions() {
  const { regions } = run.picture;
  if (!regions.some(one => one.id === region)) region = regions[0]?.id ?? 0;
  $('region-choice').hidden = regions.length < 2;
  const name = one => [`${one.id}:`, bound(one.start) && `from ${bound(one.start)}`, bound(one.end) && `up to ${bound(one.end)}`].filter(Boolean).join(' ');
  $('region').replaceChildren(...regions.map(one => el('option', { value: one.id, selected: one.id === region }, name(one))));
}

function drawVerdict() {
  const { broken } = run, verdict = $('verdict');
  verdict.className = broken ? 'wrong' : '';
  $('why').hidden = !broken;
  $('why').textContent = broken?.details ?? '';
  const [, project, exercise] = broken?.details.match(/not yet implemented: (\w+): (\S+)/) ?? [];
  if (exercise) verdict.textContent = `Stopped at ${exercise} of project ${project}. Write that exercise, and run make playground again.`;
  else verdict.textContent = broken ? `Violated: ${broken.rule}${broken.means ? ` (${broken.means})` : ''}. Step back to find the cause.` : 'all invariants hold';
  $('stores').dataset.empty = verdict.textContent;
}

const OUTCOMES = { ok: '✓ done', unknown: '? result undetermined: it may or may not have taken effect', failed: '✗ failed' };
const EVENTS = 60;

const stageOf = one => one.stage && one.kind !== 'fatal' ? one.stage : one.kind === 'complete' && run.list.includes('stages') ? 'response' : '';

function drawPast() {
  const told = [...run.events.values()].filter(one => !one.region || (one.region === region && sceneName() !== 'balancing'));
  const newest = told.filter(one => one.kind !== 'deliver' && !isQuiet(one) && !BEATS.has(message(one)?.type)).slice(-EVENTS).reverse();
  $('events').replaceChildren(...newest.map(one => el('li', { className: isFault(one) && one.kind !== 'fault' ? 'wrong' : '' },
    el('small', {}, `${(one.vtime / 1000).toFixed(0)} ms`), ...stageOf(one) ? [el('b', {}, `${stageOf(one)}: `)] : [], one.store ? `${capitalName(one.store)} ` : '', words(one))));
  $(isBareGroup ? 'proposals' : 'operations').replaceChildren(...run.picture.operations.slice(-4).map(({ what, outcome }) =>
    el('li', {}, `${what}: ${outcome === null ? '… pending' : OUTCOMES[outcome] ?? outcome}`)));
}

function show() {
  drawRegions();
  drawVerdict();
  drawMap();
  if (sceneName() === 'balancing') drawPlacement(); else drawLogs();
  drawPast();
  const { list, at, broken, picture } = run;
  [$('moment').max, $('moment').value] = [list.length, at];
  $('back').disabled = $('first').disabled = at === 0;
  for (const id of ['step', 'news', 'play', 'put', 'get', 'split', 'merge', 'propose']) $(id).disabled = !!broken;
  $('grow').disabled = !!broken || picture.stores.length >= MOST_STORES;
  $('clock').value = `${(picture.now / 1000).toFixed(1)} ms`;
  $('play').textContent = playing ? '❚❚ Pause' : '▶ Play';
}

// ---- hands ----

function stop() {
  clearInterval(playing);
  playing = 0;
}

/** Settles after the last queued action. */
let queue = Promise.resolve();

/** Runs an action after all earlier ones, because input can arrive while an action waits for a new simulator. */
function enqueue(action) {
  queue = queue.then(action).catch(error => {
    stop();
    console.error(error);
    $('verdict').className = 'wrong';
    $('verdict').textContent = `The playground failed: ${error.message}`;
  });
}

async function perform(...lines) {
  await act(...lines);
  if (run.broken) stop();
  show();
}

/** Does something, or nothing if there is nothing to do. */
const does = (...lines) => enqueue(() => perform(...lines));

async function moveTo(at) {
  stop();
  await go(at);
  show();
}

/** What was taken back is done again; behind it time goes on. */
const forwards = line => run.at < run.list.length ? moveTo(run.at + 1) : (stop(), perform(line));

/** Nothing moves under a finger, or behind an open list: a click has to end where it began. */
let isHeld = false;
document.addEventListener('pointerdown', () => { isHeld = true; }, true);
for (const end of ['pointerup', 'pointercancel']) document.addEventListener(end, () => setTimeout(() => { isHeld = false; }), true);
const isStill = () => isHeld || document.activeElement?.matches('#stores select');

function play() {
  if (playing) stop(); else playing = setInterval(() => isStill() || does(`wait ${$('speed').value}`), 60);
  show();
}

/** Opens what the URL asks for, or else the first scenario with a warning. */
async function open(address) {
  try {
    await load(address || 'elect');
  } catch (error) {
    console.warn(error);
    await load('elect');
    $('story').prepend(el('p', { className: 'wrong' }, `This link cannot be opened (${error.message}). Check that it is complete, or choose a scenario above.`));
  }
}

/** Loads a scenario, or a moment: `1.3;wait 2000;cut 1 2`. A scene other than a cluster follows the numbers: `1.3.elections`. */
async function load(address) {
  stop();
  const [name, ...list] = decodeURIComponent(address).split(';');
  const isMoment = /^\d+\.\d(\.\w+)?$/.test(name), scenario = SCENARIOS[name];
  if (!isMoment && !Object.hasOwn(SCENARIOS, name)) throw new Error(`there is no scenario "${name}"`);
  const [seed, stores, scene = 'cluster'] = isMoment ? name.split('.') : [1, scenario.stores, scenario.scene];
  region = 0;
  await restart(`${scene} ${seed} ${stores}`, isMoment ? list : [...scenario.list]);
  isBareGroup = scene === 'elections' || scene === 'replication';
  for (const part of document.querySelectorAll('[data-scenes]')) part.hidden = !part.dataset.scenes.includes(scene === 'compacting' ? 'cluster' : scene);
  // A move takes seconds, and a message milliseconds.
  $('speed').value = scene === 'balancing' ? 25 : 4;
  dots.clear();
  $('dots').replaceChildren();
  $('scenario').value = isMoment ? '' : name;
  const leader = run.picture.stores.find(store => store.peers[0]?.role === 'leader')?.id;
  const story = isMoment ? ['This state was restored from a shared link.', 'Step back to see what led to it, or continue from here.'] : scenario.story;
  // An unwritten exercise can stop a scenario before it has a leader.
  const paragraphs = story.filter(text => leader || !text.includes('%leader'));
  $('story').innerHTML = paragraphs.map(text => `<p>${text.replace('%leader', leader)}</p>`).join('');
  show();
}

/** The address of this moment. Time that has passed in pieces passes at once there. */
function address() {
  const list = [];
  for (const line of run.list.slice(0, run.at)) {
    const [, more] = line.match(/^wait (\d+)$/) ?? [], [, before] = list.at(-1)?.match(/^wait (\d+)$/) ?? [];
    if (more && before && Number(more) + Number(before) <= 10_000) list[list.length - 1] = `wait ${Number(more) + Number(before)}`; else list.push(line);
  }
  const [scene, seed, stores] = run.cluster.split(' ');
  return `${location.href.split('#')[0]}#${encodeURIComponent([`${seed}.${stores}${scene === 'cluster' ? '' : `.${scene}`}`, ...list].join(';'))}`;
}

const hands = {
  ArrowRight: () => enqueue(() => forwards('step')),
  ArrowLeft: () => enqueue(() => moveTo(run.at - 1)),
  Home: () => enqueue(() => moveTo(0)),
  ' ': play,
  n: () => { stop(); does('news'); },
  w: () => document.querySelector('aside form:not([hidden]) button')?.click(),
  '?': () => $('keys').showModal(),
  d: () => {
    const themes = ['', 'dark', 'light'], root = document.documentElement;
    root.dataset.theme = themes[(themes.indexOf(root.dataset.theme ?? '') + 1) % 3];
  },
};
document.onkeydown = key => {
  const store = run.picture.stores.find(one => String(one.id) === key.key);
  const hand = store ? () => does(`${store.runs ? 'crash' : 'start'} ${store.id}`) : hands[key.key] ?? hands[key.key.toLowerCase()];
  const isBusy = key.target.matches('input, select') || (key.key === ' ' && key.target.matches('button'));
  if (!hand || key.ctrlKey || key.metaKey || key.altKey || $('keys').open || isBusy) return;
  key.preventDefault();
  hand();
};

$('step').onclick = hands.ArrowRight;
$('back').onclick = hands.ArrowLeft;
$('first').onclick = hands.Home;
$('news').onclick = hands.n;
$('play').onclick = play;
$('help').onclick = hands['?'];
/** Every queued move goes to the slider's newest position, so a drag builds up no backlog. */
let draggedTo = 0;
$('moment').oninput = () => {
  draggedTo = Number($('moment').value);
  enqueue(() => moveTo(draggedTo));
};
$('region').onchange = () => { region = Number($('region').value); show(); };
$('client').onsubmit = sent => {
  sent.preventDefault();
  does(`put ${$('key').value} ${$('value').value}`);
};
$('proposal').onsubmit = sent => {
  sent.preventDefault();
  does(`propose leader ${$('text').value}`);
};
$('grow').onclick = () => does('grow');
$('get').onclick = () => $('key').reportValidity() && does(`get ${$('key').value}`);
$('split').onclick = () => $('key').reportValidity() && does(`split ${$('key').value}`);
$('merge').onclick = () => $('key').reportValidity() && does(`merge ${$('key').value}`);
$('share').onclick = async () => {
  history.replaceState(null, '', address());
  await navigator.clipboard?.writeText(location.href);
  $('share').textContent = 'Copied';
  setTimeout(() => { $('share').textContent = 'Copy link'; }, 1500);
};
$('scenario').append(...Object.entries(SCENARIOS).map(([value, { title }]) => el('option', { value }, title)));
$('scenario').onchange = () => { location.hash = $('scenario').value; };
onhashchange = () => enqueue(() => open(location.hash.slice(1)));
onhashchange();
new ResizeObserver(() => {
  // In another room nothing travels from where it was.
  dots.clear();
  $('dots').replaceChildren();
  drawMap();
}).observe($('cluster'));
