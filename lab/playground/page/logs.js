// The logs side by side: a column for each index, the term in each cell.

const COLUMNS = 14;

function drawLogs() {
  const peers = run.picture.stores.map(store => ({ store, peer: peerOf(store) })).filter(({ peer }) => peer);
  const newest = Math.max(0, ...peers.map(({ peer }) => peer.last));
  const oldest = Math.min(...peers.flatMap(({ peer }) => peer.log.slice(0, 1).map(([index]) => index)), newest + 1);
  const first = Math.max(oldest, newest - COLUMNS + 1);
  const indices = Array.from({ length: newest - first + 1 }, (_, at) => first + at);
  const rows = peers.map(({ store, peer }) => {
    const log = new Map(peer.log.map(([index, ...entry]) => [index, entry]));
    const cell = index => {
      const [term, isDurable, says] = log.get(index) ?? [];
      if (term === undefined) return el('td', { className: 'none' });
      const is = index <= peer.applied ? 'applied' : index <= peer.commit ? 'committed' : '';
      const title = `index ${index}, term ${term}: ${says ?? ''}, ${is || 'not known to be committed'}${isDurable ? '' : ', not persisted yet'}`;
      return el('td', { className: `${is} ${isDurable ? '' : 'wet'}`, style: `--hue: ${(term * 67) % 360}`, title }, term);
    };
    return el('tr', {}, el('th', {}, `Store ${store.id}`), ...indices.map(cell));
  });
  // Where logs differ, what the newest term has there.
  const says = index => peers.flatMap(({ peer }) => peer.log.filter(([at]) => at === index)).sort((a, b) => b[1] - a[1])[0]?.[3] ?? '';
  $('logs').replaceChildren(el('table', {},
    el('tr', {}, el('th', {}, 'Log index'), ...indices.map(index => el('th', { className: 'index' }, index))), ...rows,
    el('tr', {}, el('th', {}, 'Command'), ...indices.map(index => el('td', { className: 'none says', title: says(index) }, says(index))))));
}
