// Clicks through the playground as a student would. Stands behind the page's own script, and writes down what it finds.

const log = el('pre', { id: 'clicks' });
document.body.append(log);
const check = (what, holds) => {
  log.append(`${holds ? 'ok' : 'WRONG'}: ${what}\n`);
  if (!holds) throw new Error(what);
};
const leaders = () => [...document.querySelectorAll('#stores .leader h2')].map(head => head.firstChild.textContent);
const terms = () => run.picture.stores.map(store => store.peers[0].term);
const seen = () => $('stores').textContent + $('logs').textContent + $('clock').value;
const press = key => document.body.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
/** Clicks until something is so. */
const until = (id, holds, clicks = 60) => {
  for (let click = 0; click < clicks && !holds(); click++) $(id).click();
  return holds();
};

try {
  check('the page opens with a group that elects a leader', until('step', () => leaders()[0]?.startsWith('Node')));
  const [crashed] = leaders();
  press(crashed.at(-1));
  check('another node replaces a crashed leader', until('news', () => leaders().some(leader => leader !== crashed)));

  open('repair');
  const lastEntries = () => new Set(run.picture.stores.map(store => String(store.peers[0].log.at(-1))));
  check('the logs differ', lastEntries().size === 2);
  [...document.querySelectorAll('#stores button')].find(button => button.textContent === 'Rejoin').click();
  check('and are repaired', until('step', () => lastEntries().size === 1));
  check('after a rejection', $('events').textContent.includes('rejected'));
  $('text').value = '<b>x';
  $('propose').click();
  check('a proposal is committed', until('step', () => $('proposals').textContent.includes('<b>x: ✓ committed')));

  open('a-new-store');
  $('grow').click();
  check('the scheduler gives a new store a voter', until('news', () => run.picture.stores[3].peers.some(peer => peer.votes)));

  open('an-election');
  check('nobody leads at first', leaders().length === 0);
  check('steps lead to a leader', until('step', () => leaders().length === 1));

  open('a-write');
  check('a write is done, step by step', until('step', () => $('operations').textContent.includes('✓ done')));
  check('the log says what was written', $('logs').textContent.includes('colour = blue'));

  const [first] = leaders(), before = seen(), moment = run.at;
  for (const link of document.querySelectorAll('.link')) {
    if (!link.getAttribute('aria-label').includes(first.replace('Store ', ''))) continue;
    $(link.id).dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter', bubbles: true }));
  }
  check('both links of the leader are cut', document.querySelectorAll('.link.cut').length === 2);
  check('the others elect another leader', until('news', () => leaders().some(leader => leader !== first)));
  check('in a higher term', new Set(terms()).size > 1 || Math.max(...terms()) > 1);
  while (run.at > moment) press('ArrowLeft');
  check('steps back lead to the same state as before', seen() === before && leaders()[0] === first);
  press('ArrowRight');
  check('a step forwards does again what was taken back', document.querySelectorAll('.link.cut').length === 1);

  open('a-write');
  $('power-1').focus();
  $('power-1').click();
  check('a store crashes, and the keyboard stays where it was', $('stores').textContent.includes('down') && document.activeElement.id === 'power-1');
  $('power-1').click();
  check('and starts again', !$('stores').textContent.includes('down'));

  open('a-split');
  check('a region is split', until('news', () => run.picture.regions.length === 2));
  open('a-new-member');
  check('a new member gets the data', until('news', () => run.picture.stores[3].peers[0]?.votes && run.picture.stores[3].peers[0].applied > 5));

  open('a-lost-write');
  until('news', () => leaders().length === 2);
  $('get').click();
  check('a bug breaks a rule, which is named', until('news', () => $('verdict').textContent.includes('LINEARIZABLE')));
  $('back').click();
  check('before that all rules hold', $('verdict').textContent === 'all invariants hold');

  simulator = { ...simulator, show() { throw new Error('unreachable'); } };
  $('step').click();
  check('a panic is told', $('verdict').textContent.includes('PANIC'));
  $('back').click();
  check('and what was before it can be seen', $('verdict').textContent === 'all invariants hold' && leaders().length > 0);

  open('elect');
  simulator = { ...simulator, answer_length: () => 0, show() { throw new Error('not yet implemented: 2AA: election::tick_election'); } };
  $('step').click();
  check('an unwritten exercise is named', $('verdict').textContent.includes('election::tick_election of project 2AA'));

  for (const name of Object.keys(SCENARIOS)) {
    open(name);
    check(`${name} opens, and goes on`, !run.broken && until('step', () => run.at >= SCENARIOS[name].list.length + 5) && !run.broken);
  }
  const shared = address().split('#')[1], now = seen();
  open(shared);
  check('a link leads to the same moment', seen() === now);
  log.append('All clicks did what they should\n');
} catch (error) {
  log.append(`${error.stack ?? error}\n`);
}
