// The table below the map: the logs side by side with the term in each cell, or the replicas of all regions.

const COLUMNS = 14, WIDE_COLUMNS = 8, FEWEST_COLUMNS = 4;

/** Draws the newest entries, as many as fit. */
function drawLogs(columns = isBareGroup ? WIDE_COLUMNS : COLUMNS) {
  const peers = run.picture.stores.map(store => ({ store, peer: peerOf(store) })).filter(({ peer }) => peer);
  const newest = Math.max(0, ...peers.map(({ peer }) => peer.last));
  const oldest = Math.min(...peers.flatMap(({ peer }) => peer.log.slice(0, 1).map(([index]) => index)), newest + 1);
  const first = Math.max(oldest, newest - columns + 1);
  const indices = Array.from({ length: newest - first + 1 }, (_, at) => first + at);
  const rows = peers.map(({ store, peer }) => {
    const log = new Map(peer.log.map(([index, ...entry]) => [index, entry]));
    const cell = index => {
      const [term, isDurable, says] = log.get(index) ?? [];
      if (term === undefined) return el('td', { className: 'none' });
      const is = index <= peer.applied ? 'applied' : index <= peer.commit ? 'committed' : '';
      const title = `index ${index}, term ${term}: ${says ?? ''}, ${is || 'not known to be committed'}${isDurable ? '' : ', not persisted yet'}`;
      return el('td', { className: `${is} ${isDurable ? '' : 'wet'}`, style: `--hue: ${(term * 67) % 360}`, title }, isBareGroup ? el('small', {}, `term ${term}: ${says}`) : term);
    };
    return el('tr', {}, el('th', {}, capitalName(store.id)), ...indices.map(cell));
  });
  // Where logs differ, what the newest term has there.
  const says = index => peers.flatMap(({ peer }) => peer.log.filter(([at]) => at === index)).sort((a, b) => b[1] - a[1])[0]?.[3] ?? '';
  $('logs').replaceChildren(el('table', {},
    el('tr', {}, el('th', {}, 'Log index'), ...indices.map(index => el('th', { className: 'index' }, index))), ...rows,
    el('tr', { hidden: isBareGroup }, el('th', {}, 'Command'), ...indices.map(index => el('td', { className: 'none says', title: says(index) }, says(index))))));
  if ($('logs').scrollWidth > $('logs').clientWidth && indices.length > FEWEST_COLUMNS) drawLogs(indices.length - 1);
}

function drawPlacement() {
  const { regions, stores } = run.picture;
  const cell = (store, { id }, at) => {
    const peer = store.peers.find(one => one.region === id);
    if (!peer) return el('td', { className: 'none' });
    return el('td', { className: peer.votes ? '' : 'wet', style: `--hue: ${(at * 67) % 360}; width: 90px` }, peer.votes ? ROLES[peer.role] : 'learner');
  };
  $('logs').replaceChildren(el('table', {},
    el('tr', {}, el('th', {}, 'Region'), ...regions.map(({ id }) => el('th', { className: 'index' }, id))),
    ...stores.map(store => el('tr', {}, el('th', {}, capitalName(store.id)), ...regions.map((one, at) => cell(store, one, at))))));
}
