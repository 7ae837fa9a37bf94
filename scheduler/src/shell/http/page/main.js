// What is around the map, and the loop that keeps all of it true.

const $ = id => document.getElementById(id);
/** The newest look at the cluster. */
let cluster = null;
let still = false;

/** An element with these properties and children; text stays text, whatever is in it. */
function el(name, properties = {}, ...children) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...children);
  return element;
}

/** Replaces an element's children only if they differ, so that an update keeps the focus and selected text. */
function fill(id, ...children) {
  const next = el('div', {}, ...children).childNodes, shown = $(id).childNodes;
  if (next.length !== shown.length || [...next].some((child, at) => !child.isEqualNode(shown[at]))) $(id).replaceChildren(...next);
}

const number = value => value.toLocaleString('en');
const many = (count, thing) => `${number(count)} ${thing}${count === 1 ? '' : 's'}`;
const size = mib => mib < 1 ? `${number(Math.ceil(mib * 1024))} KiB` : mib < 1024 ? `${number(Math.round(mib))} MiB` : mib < 1024 ** 2 ? `${(mib / 1024).toFixed(1)} GiB` : `${(mib / 1024 ** 2).toFixed(1)} TiB`;
/** Earlier schedulers send only whole mebibytes. */
const mibOf = region => region.bytes === undefined ? region.mib : region.bytes / 1024 ** 2;
const span = ms => ms < 60_000 ? `${Math.max(0, Math.round(ms / 1000))} s` : ms < 3_600_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;

// ---- who knows the cluster ----

let leading = location.origin, schedulers = [location.origin];
/** The leader that a follower named in the last round of requests. */
let namedLeader;

async function get(url) {
  try {
    const answer = await fetch(url, { signal: AbortSignal.timeout(6000), cache: 'no-store' });
    return answer.ok ? await answer.text() : null;
  } catch {
    return null;
  }
}

/** Tries the scheduler that responded last, then all others. A follower forwards the request to the leader. */
async function ask() {
  const urls = [leading, location.origin, ...schedulers];
  namedLeader = undefined;
  for (let at = 0; at < urls.length; at++) {
    if (urls.indexOf(urls[at]) < at) continue;
    const answer = await get(`${urls[at]}/status?forward`);
    if (answer === null) continue;
    const status = JSON.parse(answer);
    schedulers = status.schedulers.map(scheduler => scheduler.url);
    namedLeader ??= status.schedulers.find(scheduler => scheduler.leads);
    urls.push(...schedulers);
    if (status.cluster) {
      leading = urls[at];
      return status;
    }
  }
  return null;
}

async function look() {
  const isLive = () => !still && !document.hidden;
  const started = performance.now(), status = isLive() ? await ask() : undefined;
  if (status) await updateLoad(leading, status.cluster.now_ms);
  // A click is lost if its element is replaced while the button is down.
  if (status && isLive() && !document.querySelector('#stores :active, #heatmap :active, aside li:active')) {
    cluster = status.cluster;
    const unavailable = new Set(cluster.unavailable_regions);
    cluster.regions.forEach(region => region.unavailable = unavailable.has(region.id));
    show(status);
  } else if (status === null && isLive()) {
    const cause = namedLeader
      ? `This page cannot reach the scheduler leader, ${namedLeader.name} at ${namedLeader.url}, even through a follower.`
      : 'No scheduler leader is reachable: a majority of the schedulers must be running.';
    verdict('wrong', cluster ? `${cause} Showing the last known state.` : cause);
    document.body.classList.add('stale');
    clearTiles();
  }
  // A large cluster is polled less often, so that the page occupies neither the scheduler nor the browser.
  setTimeout(look, status ? Math.min(FRAME_MS, Math.max(1000, 8 * (performance.now() - started))) : 1000);
}

// ---- what is told ----

function verdict(how, told) {
  $('verdict').className = how;
  $('verdict').textContent = told;
  document.title = `${{ wrong: '!', heals: '↻', well: '✓' }[how]} tinykv`;
}

/** Every notice has `heals` set, but the scheduler does nothing about an unused label. */
const isRepair = ({ heals, kind }) => heals && kind !== 'unused-label';

function show(status) {
  document.body.classList.remove('stale');
  const wrong = cluster.problems.filter(problem => !problem.heals).length, regions = many(cluster.region_count, 'region');
  const unavailable = cluster.unavailable_regions?.length;
  if (unavailable) verdict('wrong', `${many(unavailable, 'region')} unavailable`);
  else if (wrong) verdict('wrong', `${many(wrong, 'problem')} ${wrong === 1 ? 'needs' : 'need'} attention`);
  else if (cluster.problems.some(isRepair)) verdict('heals', 'The scheduler is repairing the cluster');
  else verdict('well', `${regions} on ${many(cluster.stores.length, 'store')}, all healthy`);
  status.schedulers.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
  fill('schedulers', ...status.schedulers.map(({ name, leads, answers, url, version }) =>
    el('li', { className: leads ? 'leads' : answers ? '' : 'away', title: leads ? `leader, at ${url}` : answers ? url : `${url} is unreachable: restart it` }, name, el('small', {}, versionText(version)))));
  showVersions(status.schedulers);
  showKeyspaces();
  fill('problems', ...cluster.problems.map(({ what, remedy, heals }) =>
    el('li', { className: heals ? 'heals' : '' }, el('b', {}, what), el('span', {}, ...remedy.split(/(tinykv-ctl .*)/).map((part, at) => at % 2 ? el('code', {}, part) : part)))));
  cluster.stores.forEach(store => colourOf(store.id));
  fill('stores', ...cluster.stores.map(head));
  showLoad();
  canvas.setAttribute('aria-label', cluster.stores.map(store => `store ${store.id}: ${many(held(store).length, 'replica')}`).join(', '));
  showWork();
  showPicked();
}

function showLoad() {
  if (!cluster) return;
  if (!document.body.classList.contains('stale')) showTiles();
  showFindings();
  showHeatmap();
  place(cluster);
}

/** Programs before 0.1.2 report no version. */
const versionText = version => version || 'unknown version';

function showVersions(schedulers) {
  const members = [...schedulers.map(({ name, version }) => [name, version]), ...cluster.stores.map(({ id, version }) => [`store ${id}`, version])];
  const versions = [...new Set(members.map(([, version]) => versionText(version)))];
  const names = wanted => members.filter(([, version]) => versionText(version) === wanted).map(([name]) => name).join(', ');
  $('versions').hidden = versions.length < 2;
  fill('versions', el('b', {}, 'Mixed versions: '), `${versions.map(version => `${version} on ${names(version)}`).join('; ')}.`);
}

function showKeyspaces() {
  const names = [...new Set(cluster.regions.map(region => region.keyspace).filter(Boolean))].sort(), chosen = $('keyspace').value;
  $('keyspace').hidden = !names.length;
  fill('keyspace', new Option('No keyspace', ''), ...names.map(name => new Option(name, name)));
  if (names.includes(chosen) && $('keyspace').value !== chosen) $('keyspace').value = chosen;
}

const held = store => cluster.regions.filter(region => region.stores.includes(store.id));

function trafficText(summary) {
  if (!summary) return 'no load report';
  const latencies = ['write', 'read'].map(kind => summary[`${kind}_ms`] && `${kind} p99 ${msText(summary[`${kind}_ms`][1])}`);
  return [`serves ${rateText(served(summary))}`, summary.failures && `fails ${rateText(summary.failures)}`, ...latencies].filter(Boolean).join(' · ');
}

function head(store) {
  const regions = held(store), leads = regions.filter(region => region.leader === store.id && !region.unavailable).length;
  const away = !answers(store), states = { Disconnected: 'disconnected', Down: 'down', Offline: 'being removed' };
  const identity = `${store.address} · ${versionText(store.version)}`;
  const article = el('article', { className: `${away ? 'wrong' : ''} ${picked.store === store.id ? 'picked' : ''}`, onclick: () => pick({ store: store.id }) },
    el('h3', {}, `Store ${store.id}`),
    el('p', { className: 'state' }, states[store.state] ?? `leads ${number(leads)} of ${many(regions.length, 'region')}`),
    el('p', {}, trafficText(currentFrame()?.stores[store.id])),
    el('p', {}, size(sum(regions.map(mibOf))), store.capacity ? ` · ${size(store.available / 1024 ** 2)} free` : ''),
    el('p', { title: identity }, identity));
  article.style.setProperty('--colour', colourOf(store.id));
  return article;
}

function showWork() {
  const line = operator => {
    const failed = !['running', 'done'].includes(operator.state), runs = operator.state === 'running';
    const time = runs ? `${span(cluster.now_ms - operator.begun_ms)}` : `${span(cluster.now_ms - operator.ended_ms)} ago`;
    const state = operator.state === 'impossible' ? 'cancelled' : operator.state;
    const origin = operator.by === 'people' ? 'requested manually' : `started by ${operator.by}`;
    const why = [failed ? state : '', operator.why || origin].filter(Boolean).join(' · ');
    return el('li', { className: failed ? 'failed' : '', onclick: () => pick({ region: operator.region }) },
      el('time', {}, time), `Region ${operator.region}: ${operator.what}`, el('small', {}, why));
  };
  const [running, ended] = [true, false].map(runs => cluster.operators.filter(operator => (operator.state === 'running') === runs));
  const more = running.length > 6 ? [el('li', {}, `and ${number(running.length - 6)} more`)] : [];
  $('count').value = running.length || '';
  fill('running', ...(running.length ? running.slice(0, 6).map(line).concat(more) : ['None.']));
  fill('ended', ...(ended.length ? ended.slice(0, 30).map(line) : ['None.']));
}

// ---- what somebody has picked ----

let picked = {};

function pick(what, keepsSearch = false) {
  if (!keepsSearch) $('found').hidden = true;
  picked = { ...what };
  marked.picked = picked.region ?? 0;
  // So that the address can be handed on.
  history.replaceState(null, '', `#${new URLSearchParams(what)}`);
  showPicked();
  if (cluster) fill('stores', ...cluster.stores.map(head));
  redraw();
}

async function showPicked() {
  const region = cluster?.regions.find(region => region.id === picked.region);
  const store = cluster?.stores.find(store => store.id === picked.store);
  $('picked').hidden = !region && !store;
  if (!region && !store) return;
  const facts = region
    ? [...(region.keyspace ? [['keyspace', `${region.keyspace}, ${kindOf(region)} keys`]] : []),
      ['range', boundTexts(region).join(' ')], ['size', `${size(mibOf(region))}, about ${many(region.keys, 'key')}`],
      ['load', rateOf(region) ? `about ${load.regions[region.id].map(rounded).join(' reads and ')} writes per second` : 'none sampled'],
      ['leader', region.leader ? `${region.unavailable ? 'not serving; last on ' : ''}store ${region.leader}` : 'none'], ['replicas', `on ${region.stores.length === 1 ? 'store' : 'stores'} ${region.stores.join(', ')}`], ['epoch', `conf_ver ${region.conf_ver}, version ${region.version}`]]
    : [['address', store.address], ['status port', store.status_address || '–'], ['disk', `${size(store.available / 1024 ** 2)} of ${size(store.capacity / 1024 ** 2)} free`],
      ['load', trafficText(currentFrame()?.stores[store.id])], ['version', versionText(store.version)], ['labels', Object.entries(store.labels ?? {}).map(label => label.join('=')).join(', ') || '–']];
  const asked = picked, list = facts.flatMap(([name, fact]) => [el('dt', {}, name), el('dd', {}, fact)]);
  fill('picked-title', region ? `Region ${region.id}` : `Store ${store.id}`);
  fill('facts', ...list);
  fill('why', picked.why ?? '');
  const told = await get(`${leading}/why/${region ? 'region' : 'store'}/${(region ?? store).id}?forward`);
  if (asked !== picked || !told) return;
  const outage = region && cluster.unavailable_regions.includes(region.id) ? 'Unavailable. ' : '';
  fill('why', picked.why = outage + told.replace(/^region \d+: /, '').replace(/^./, first => first.toUpperCase()));
}

/** Selects the first region that the search finds, and lists all of them. */
function find() {
  const typed = $('wanted').value, keyspace = $('keyspace').value;
  if (!cluster || !typed) return;
  const found = search(cluster.regions, typed, keyspace);
  const choice = ([region, reasons]) => el('button', { onclick: () => pick({ region }, true) }, `Region ${region}: ${reasons.join(', ')}`);
  const none = cluster.regions.length < cluster.region_count
    ? `Not in the first ${number(cluster.regions.length)} regions, which are all that this page shows.` : 'No known region holds this key.';
  pick(found.length ? { region: found[0][0] } : {});
  $('found').replaceChildren(el('h2', {}, `Search for "${typed}"${keyspace && ` in ${keyspace}`}`), ...(found.length ? found.map(choice) : [none]));
  $('found').hidden = false;
}

function pickFromAddress() {
  const [[kind, id] = []] = new URLSearchParams(location.hash.slice(1));
  pick(kind === 'region' || kind === 'store' ? { [kind]: Number(id) } : {});
}

// ---- hands ----

canvas.onmousemove = event => {
  const region = regionAt(event);
  canvas.style.cursor = region ? 'pointer' : '';
  canvas.title = region ? `Region ${region.id}, ${rangeText(region)}` : '';
  const hovered = region && cells.length <= MAX_MOVING ? region.id : 0;
  if (hovered !== marked.hovered) redraw();
  marked.hovered = hovered;
};
canvas.onmouseleave = () => { marked.hovered = 0; redraw(); };
canvas.onclick = event => pick(regionAt(event) ? { region: regionAt(event).id } : {});
$('heat').onmousemove = event => fill('heat-cell', heatCellText(heatCellAt(event)));
$('heat').onmouseleave = () => fill('heat-cell');
$('heat').onclick = event => {
  const keys = heatCellAt(event).row?.keys, region = keys && regionOf(cluster.regions, keys[keys.length >> 1]);
  pick(region ? { region: region.id } : {});
};
for (const id of ['kind', 'window', 'colouring']) $(id).onchange = showLoad;
$('help').onclick = () => $('keys').showModal();
$('find').onsubmit = event => {
  event.preventDefault();
  find();
  $('wanted').blur();
};
$('keyspace').onchange = find;

function step(by) {
  const at = cluster.regions.findIndex(region => region.id === picked.region), count = cluster.regions.length;
  if (count) pick({ region: cluster.regions[at < 0 ? 0 : (at + by + count) % count].id });
}

const hands = {
  ArrowLeft: () => step(-1),
  ArrowRight: () => step(1),
  '/': () => { $('wanted').focus(); $('wanted').select(); },
  '?': () => $('keys').showModal(),
  Escape: () => pick({}),
  ' ': () => {
    document.body.classList.toggle('still', still = !still);
    if (still) verdict('heals', 'Paused: press Space to resume');
  },
  d: () => {
    const themes = ['', 'dark', 'light'], root = document.documentElement;
    localStorage.theme = root.dataset.theme = themes[(themes.indexOf(root.dataset.theme ?? '') + 1) % 3];
    redraw();
  },
};
// A listener, because an `onkeydown` handler that returns false swallows the key.
document.addEventListener('keydown', event => {
  if (event.ctrlKey || event.metaKey || event.altKey || $('keys').open || !cluster) return;
  if ($('find').contains(event.target)) {
    if (event.key === 'Escape') event.target.blur();
    return;
  }
  const store = cluster.stores[event.key - 1], hand = hands[event.key] ?? hands[event.key.toLowerCase()] ?? (store && (() => pick({ store: store.id })));
  if (!hand || (event.key === ' ' && event.target.matches('button, select'))) return;
  event.preventDefault();
  hand();
});

onerror = message => verdict('wrong', `The dashboard failed (${message}). Reload the page.`);
document.documentElement.dataset.theme = localStorage.theme ?? '';
onhashchange = pickFromAddress;
pickFromAddress();
new ResizeObserver(() => requestAnimationFrame(showLoad)).observe($('map'));
matchMedia('(prefers-color-scheme: dark)').onchange = redraw;
look();
