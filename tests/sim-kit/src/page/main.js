// What is picked and shown, and the hands on the keyboard.

/** The event that is picked, and the region whose peers are shown. */
let picked = events.at(-1)?.id ?? 0, region = 0;
let marked = new Set();

function showVerdict() {
  const { rule, kind, means, name, seed, step, details, replay } = verdict;
  document.title = `${rule}: ${name} ${seed}`;
  const copy = el('button', { title: 'Copy', onclick: () => navigator.clipboard.writeText(replay) }, replay);
  $('verdict').append(
    el('h1', {}, el('b', {}, rule), ` ${means?.replace(/\[(.*?)\]\(.*?\)/g, '$1') ?? kind}`),
    el('pre', {}, shorten(details)),
    el('p', {}, `${name}, seed ${seed}, step ${step}. Replay: `, copy, forgotten ? ` The trace omits the first ${many(forgotten, 'event')}.` : ''));
}

/** The events that the filters let through. */
function chosen() {
  const [onlyRegion, onlyStore, wanted] = [Number($('region').value), Number($('store').value), $('wanted').value.toLowerCase()];
  return events.filter(one => ($('all').checked || !isQuiet(one) || one.id === picked)
    && (!onlyRegion || !one.region || one.region === onlyRegion)
    && (!onlyStore || !one.store || one.store === onlyStore || one.to === onlyStore || one.from === onlyStore)
    && (!wanted || `${words(one)} ${one.kind}`.toLowerCase().includes(wanted)));
}

function filter() {
  measure(Number($('region').value));
  setRows(chosen());
  reveal();
}

/** Brings the picked event into sight. */
function reveal() {
  const box = $('run'), at = tops[rowAt(picked)], height = box.clientHeight;
  if (at < box.scrollTop + 2 * ROW || at > box.scrollTop + height - 5 * ROW) box.scrollTop = at - height / 2;
  show();
}

function show() {
  const box = $('run'), top = Math.max(0, rowAtHeight(box.scrollTop) - 1), bottom = rowAtHeight(box.scrollTop + box.clientHeight) + 1;
  draw(top, bottom, marked);
  $('rows').replaceChildren(...rows.slice(top, bottom).map((one, at) => {
    const classes = [one.id === picked ? 'picked' : '', isFault(one) ? 'wrong' : '', marked.has(one.id) ? 'marked' : ''].join(' ');
    const row = el('li', { className: classes, onclick: () => pick(one.id) },
      el('small', { title: skipped[top + at] ? `${many(skipped[top + at], 'event')} hidden before this one` : '' }, `${skipped[top + at] ? '⋮ ' : ''}${one.step}`),
      el('p', {}, el('span', {}, label(one)), words(one)));
    row.style.cssText = `top: ${tops[top + at]}px; height: ${tops[top + at + 1] - tops[top + at]}px`;
    return row;
  }));
}

function pick(id) {
  const one = event(id);
  if (!one) return;
  picked = id;
  marked = new Set(causes(one).map(other => other.id));
  // Of a client's operation, the region that it was about.
  region = [...marked].map(event).find(other => regions.includes(other.region))?.region ?? region;
  history.replaceState(null, '', `#event=${id}&region=${region}`);
  if (rowOf.has(id)) reveal(); else filter();
  showMoment(one);
  if (!hasPeers) return;
  showPeers(region, id);
  showRanges(id);
}

function choose(one) {
  region = one;
  showPeers(region, picked);
}

// ---- hands ----

const beside = by => pick((rows[rowAt(picked) + by] ?? event(picked)).id);
const fault = by => {
  for (let at = picked + by; event(at); at += by) if (isFault(event(at))) return pick(at);
};
/** Where the rule was broken: at the operation that has no place in the history, at the request whose answer a test objects to, or at the end. */
function end() {
  const [, operation] = verdict.details.match(/has returned: #(\d+) /) ?? [];
  const isOfTest = verdict.kind === 'safety' && /^at \S+:\d+$/m.test(verdict.details);
  const is = one => operation ? one.kind === 'complete' && one.operation === Number(operation)
    : one.step <= verdict.step && (!isOfTest || ['asked', 'complete'].includes(one.kind));
  return (events.findLast(is) ?? events.at(-1))?.id ?? 0;
}
const hands = {
  ArrowDown: () => beside(1),
  ArrowUp: () => beside(-1),
  ArrowLeft: () => pick(event(picked).cause),
  ArrowRight: () => pick(followers.get(picked)?.[0].id),
  n: () => fault(1),
  p: () => fault(-1),
  e: () => pick(end()),
  a: () => { $('all').checked = !$('all').checked; filter(); },
  '/': () => $('wanted').select(),
  '?': () => $('keys').showModal(),
  d: () => {
    const themes = ['', 'dark', 'light'], root = document.documentElement;
    root.dataset.theme = themes[(themes.indexOf(root.dataset.theme ?? '') + 1) % 3];
    show();
  },
};
document.onkeydown = key => {
  const hand = hands[key.key] ?? hands[key.key.toLowerCase()];
  if (!hand || key.ctrlKey || key.metaKey || key.altKey || $('keys').open || key.target.matches('input[type=search], select')) return;
  key.preventDefault();
  hand();
};
$('run').onscroll = show;
$('filters').oninput = filter;
$('filters').onsubmit = submitted => submitted.preventDefault();
$('help').onclick = () => $('keys').showModal();
onresize = filter;

for (const [id, list] of [['region', regions], ['store', nodes]]) {
  const option = one => el('option', { value: one }, id === 'store' && (isClient(one) || laneNames.has(one)) ? nodeName(one) : one);
  $(id).append(el('option', { value: 0 }, 'all'), ...list.map(option));
  $(id).parentElement.hidden = list.length === 0;
}
document.body.classList.toggle('no-peers', !hasPeers);
showVerdict();
measure(0);
const asked = new URLSearchParams(location.hash.slice(1));
region = regions[0] ?? 0;
pick(Number(asked.get('event')) || end());
const meant = Number(asked.get('region') ?? verdict.details.match(/region (\d+)/)?.[1]);
if (hasPeers && regions.includes(meant)) choose(meant);
