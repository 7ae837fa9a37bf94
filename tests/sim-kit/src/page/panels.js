// What is beside the lanes: the picked event, and what all peers believed then.

/** A link to an event. */
function link(one) {
  return el('li', { className: isFault(one) ? 'wrong' : '', onclick: () => pick(one.id) },
    el('small', {}, `${one.step} ${place(one)}`), ' ', words(one));
}

function showMoment(one) {
  const because = thread(one).slice(1), next = followers.get(one.id) ?? [];
  const list = (title, found, limit) => found.length === 0 ? [] : [el('h3', {}, title), el('ol', {}, ...found.slice(0, limit).map(link)),
    found.length > limit ? el('small', {}, `and ${found.length - limit} more`) : ''];
  const root = because.at(-1) ?? one, isCut = root.cause && !event(root.cause);
  $('moment').replaceChildren(
    el('h2', {}, `Step ${one.step}${hasClock ? `, ${(one.vtime / 1000).toFixed(1)} ms` : ''}${place(one) ? `, ${place(one)}` : ''}`),
    el('p', {}, words(one)),
    ...list('Causes', because.filter(other => other.kind !== 'poll' && other.kind !== 'end of poll'), 8),
    isCut ? el('small', {}, 'Earlier causes are older than this trace.') : '',
    ...list('Last restarts of these stores', causes(one).filter(other => other !== one && !because.includes(other)), 10),
    ...list('Effects', next, 6));
}

const ROLES = { leader: '★ leader', candidate: '? candidate', follower: 'follower' };
const FACTS = [
  ['role', one => ROLES[one.role]], ['term', one => one.term], ['voted for', one => one.vote || '–'], ['leader', one => one.leader || '–'],
  ['truncated', one => one.truncated], ['applied', one => one.applied], ['commit', one => one.commit], ['last', one => one.last],
  ['conf_ver', one => one.conf_ver], ['version', one => one.version], ['keys', one => one.version ? `from "${key(one.start)}" to "${key(one.end)}"` : isInferred ? 'unknown' : 'uninitialised'],
];

/** A Raft group outside of a store has no epoch and no key range. */
const REGION_FACTS = ['conf_ver', 'version', 'keys'];

/** The tests of the store project see only messages and reports, which show neither of these. */
const INTERNAL_FACTS = ['truncated', 'applied'];
const isInferred = hasRanges && [...lives.values()].every(life => life.every(one => !one.applied));
const hiddenFacts = isInferred ? INTERNAL_FACTS : hasRanges ? [] : REGION_FACTS;

/** The peers of a region side by side. What the last step has changed is marked, and so are leaders of one term. */
function showPeers(region, id) {
  const peers = stores.map(store => ({ store, key: `${store}/${region}` })).filter(({ key }) => lives.has(key))
    .map(peer => ({ ...peer, ...belief(peer.key, id) }));
  const leaders = peers.filter(({ now }) => now?.role === 'leader').map(({ now }) => now.term);
  const twice = now => now.role === 'leader' && leaders.filter(term => term === now.term).length > 1;
  const cell = (value, { store, now, before, changed, isGone }) => {
    if (!now) return el('td', { className: 'away' }, isGone ? 'removed' : isDown(store, id) ? 'down' : '–');
    const isNew = changed && before && value(before) !== value(now);
    const classes = [isNew ? 'new' : '', twice(now) && value === FACTS[0][1] ? 'wrong' : ''].join(' ');
    return el('td', { className: classes, title: isNew ? `before: ${value(before)}` : '' }, value(now));
  };
  const rows = FACTS.filter(([name]) => !hiddenFacts.includes(name)).map(([name, value]) => el('tr', {}, el('th', {}, name), ...peers.map(peer => cell(value, peer))));
  const heads = peers.map(({ store, now }) => el('th', {}, nodeName(store), el('small', {}, now && hasRanges ? ` peer ${now.peer}` : '')));
  $('peers').replaceChildren(el('h2', {}, isBareGroup ? 'Nodes' : `Region ${region}${isInferred ? ', inferred from messages' : ''}`), el('table', {}, el('tr', {}, el('th'), ...heads), ...rows));
  showLogs(peers, id);
}

const SHOWN = 18;

/** The ends of their logs: a column for each index, the term in each cell. */
function showLogs(peers, id) {
  const running = peers.filter(({ now }) => now), newest = Math.max(0, ...running.map(({ now }) => now.last));
  const indices = Array.from({ length: Math.min(SHOWN, newest) }, (_, at) => newest - Math.min(SHOWN, newest) + 1 + at);
  const rows = running.map(({ key, store, now }) => {
    const log = logOf(key, id);
    const cell = index => {
      const term = log.get(index), is = index <= now.truncated ? 'cut' : index > now.last ? '' : index <= now.applied ? 'applied' : index <= now.commit ? 'committed' : 'appended';
      // A term has the same colour in all logs.
      const shade = term === undefined ? '' : `--hue: ${(term * 67) % 360}`;
      return el('td', { className: is, style: shade, title: `index ${index}: ${{ cut: 'compacted', appended: 'uncommitted', '': 'no entry' }[is] ?? is}` }, term ?? (is && is !== 'cut' ? '·' : ''));
    };
    return el('tr', {}, el('th', {}, nodeName(store)), ...indices.map(cell));
  });
  const heads = indices.map((index, at) => el('th', {}, at % 3 ? '' : index));
  $('log').replaceChildren(el('h2', {}, 'Logs'), el('table', {}, el('tr', {}, el('th'), ...heads), ...rows));
}

/** The ranges of all regions on all stores. Where two of one store overlap, the later one stands below the other and both are marked. */
function showRanges(id) {
  const all = [...lives.keys()].map(key => belief(key, id).now).filter(now => now?.version);
  $('ranges').hidden = !hasRanges;
  const bounds = [...new Set(all.flatMap(({ start, end }) => [start, end || 'g']))].sort();
  const at = key => bounds.indexOf(key) / Math.max(1, bounds.length - 1) * 100;
  const lines = stores.map(store => {
    const held = all.filter(one => one.store === store).sort((a, b) => at(a.start) - at(b.start));
    const ends = one => at(one.end || 'g'); // behind all hexadecimal digits
    const bars = held.map((one, place) => {
      const overlaps = held.some((other, index) => index !== place && at(other.start) < ends(one) && at(one.start) < ends(other));
      const bar = el('span', { className: overlaps ? 'overlaps' : '', title: `region ${one.region} ["${key(one.start)}", "${key(one.end)}") (conf_ver ${one.conf_ver}, version ${one.version})`, onclick: () => choose(one.region) }, one.region);
      bar.style.cssText = `left: ${at(one.start)}%; width: ${ends(one) - at(one.start)}%; --colour: ${colourOf(one.region)}; top: ${overlaps ? place % 2 * 50 : 0}%; height: ${overlaps ? 50 : 100}%`;
      return bar;
    });
    return el('div', {}, el('b', {}, `store ${store}`), el('div', { className: 'keys' }, ...bars));
  });
  $('ranges').replaceChildren(el('h2', {}, 'Key ranges by store'), ...lines);
}
