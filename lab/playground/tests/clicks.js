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
const click = element => {
  element.click();
  return queue;
};
const press = (key, target = document.body) => {
  target.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
  return queue;
};
/** Clicks until something is so. */
const until = async (id, holds, clicks = 60) => {
  for (let count = 0; count < clicks && !holds(); count++) await click($(id));
  return holds();
};

// The browser prints the page when it has loaded, and a frame with an open document delays that until the last click.
const pending = document.body.appendChild(el('iframe', { hidden: true })).contentDocument;
pending.open();

try {
  await queue;
  check('the page opens with a group that elects a leader', await until('step', () => leaders()[0]?.startsWith('Node')));
  const [crashed] = leaders();
  await press(crashed.at(-1));
  check('another node replaces a crashed leader', await until('news', () => leaders().some(leader => leader !== crashed)));
  const [successor] = leaders(), ends = [crashed, successor].map(name => name.at(-1));
  await press(ends[0]);
  await click($('news'));
  const isBetweenEnds = link => ends.every(end => link.getAttribute('aria-label').includes(end));
  await press('Enter', [...document.querySelectorAll('.link')].find(isBetweenEnds));
  for (const next of [crashed, successor, crashed, successor]) {
    check(`${next} deposes the other end of the cut link`, await until('news', () => String(leaders()) === next));
  }

  await open('repair');
  const lastEntries = () => new Set(run.picture.stores.map(store => String(store.peers[0].log.at(-1))));
  check('the logs differ', lastEntries().size === 2);
  await click([...document.querySelectorAll('#stores button')].find(button => button.textContent === 'Rejoin'));
  check('and are repaired', await until('step', () => lastEntries().size === 1));
  check('after a rejection', $('events').textContent.includes('rejected'));
  $('text').value = '<b>x';
  await click($('propose'));
  check('a proposal is committed', await until('step', () => $('proposals').textContent.includes('<b>x: ✓ committed')));

  await open('a-new-store');
  await click($('grow'));
  check('the scheduler gives a new store a voter', await until('news', () => run.picture.stores[3].peers.some(peer => peer.votes)));

  await open('an-election');
  check('nobody leads at first', leaders().length === 0);
  check('steps lead to a leader', await until('step', () => leaders().length === 1));

  await open('a-write');
  check('a write is done, step by step', await until('step', () => $('operations').textContent.includes('✓ done')));
  check('the log says what was written', $('logs').textContent.includes('colour = blue'));
  const stages = () => [...document.querySelectorAll('#events b')].map(name => name.textContent.slice(0, -2)).reverse();
  const latest = stages().slice(stages().lastIndexOf('Ready') - 3);
  check('the events name its stages', ['Ready', 'sync', 'commit', 'apply', 'response'].every(stage => latest.includes(stage)) && stages().at(-1) === 'response');

  const [first] = leaders(), before = seen(), moment = run.at;
  for (const link of document.querySelectorAll('.link')) {
    if (!link.getAttribute('aria-label').includes(first.replace('Store ', ''))) continue;
    await press('Enter', $(link.id));
  }
  check('both links of the leader are cut', document.querySelectorAll('.link.cut').length === 2);
  check('the others elect another leader', await until('news', () => leaders().some(leader => leader !== first)));
  check('in a higher term', new Set(terms()).size > 1 || Math.max(...terms()) > 1);
  while (run.at > moment) await press('ArrowLeft');
  check('steps back lead to the same state as before', seen() === before && leaders()[0] === first);
  await press('ArrowRight');
  check('a step forwards does again what was taken back', document.querySelectorAll('.link.cut').length === 1);
  await Promise.all(['ArrowLeft', 'ArrowRight'].map(key => press(key)));
  check('a step forwards waits for an unfinished step back', document.querySelectorAll('.link.cut').length === 1);

  await open('a-write');
  $('power-1').focus();
  await click($('power-1'));
  check('a store crashes, and the keyboard stays where it was', $('stores').textContent.includes('down') && document.activeElement.id === 'power-1');
  await click($('power-1'));
  check('and starts again', !$('stores').textContent.includes('down'));

  await open('a-snapshot');
  check('the log is whole at first', !stages().includes('compaction'));
  for (let writes = 0; writes < 6 && !stages().includes('compaction'); writes++) await click($('put')).then(() => click($('news')));
  check('writes lead to a compaction', stages().includes('compaction'));
  await click([...document.querySelectorAll('#stores button')].find(button => button.textContent === 'Restart'));
  check('a snapshot brings the follower back', await until('news', () => $('events').textContent.includes('state Normal again')));
  check('whose old entries are gone', run.picture.stores.some(store => store.peers[0].log.length === 0));

  await open('a-move');
  const choose = (store, action) => {
    const menu = document.querySelectorAll('#stores select')[store - 1];
    menu.value = action;
    menu.dispatchEvent(new Event('change'));
    return queue;
  };
  const mover = Number(leaders()[0].at(-1)), replicaOn = store => run.picture.stores[store - 1].peers[0];
  await choose(4, 'add');
  check('a replica is added under writes', await until('news', () => replicaOn(4)?.votes && replicaOn(4).applied > 5));
  await choose(mover, 'remove');
  check('the leader’s replica is removed', await until('news', () => !replicaOn(mover)));
  $('key').value = 'm';
  await click($('split'));
  check('and the region splits', await until('news', () => run.picture.regions.length === 2) && !run.broken);
  $('key').value = 'colour';

  await open('a-split');
  check('a region is split', await until('news', () => run.picture.regions.length === 2));
  await open('a-new-member');
  check('a new member gets the data', await until('news', () => run.picture.stores[3].peers[0]?.votes && run.picture.stores[3].peers[0].applied > 5));

  await open('a-lost-write');
  await until('news', () => leaders().length === 2);
  await click($('get'));
  check('a bug breaks a rule, which is named', await until('news', () => $('verdict').textContent.includes('LINEARIZABLE')));
  await click($('back'));
  check('before that all rules hold', $('verdict').textContent === 'all invariants hold');

  simulator = { ...simulator, show() { throw new Error('unreachable'); } };
  await click($('step'));
  check('a panic is told', $('verdict').textContent.includes('PANIC'));
  await click($('back'));
  check('and what was before it can be seen', $('verdict').textContent === 'all invariants hold' && leaders().length > 0);
  simulator = { ...simulator, answer_length: () => 0, show() { throw new Error('invariant S-TOMB: no tombstone'); } };
  await click($('step'));
  check('a panic names its invariant', $('verdict').textContent.startsWith('Violated: S-TOMB.'));
  await click($('back'));

  await open('elect');
  simulator = { ...simulator, answer_length: () => 0, show() { throw new Error('not yet implemented: 2AA: election::tick_election'); } };
  await click($('step'));
  check('an unwritten exercise is named', $('verdict').textContent.includes('election::tick_election of project 2AA'));

  for (const name of Object.keys(SCENARIOS)) {
    await load(name);
    check(`${name} opens, and goes on`, !run.broken && await until('step', () => run.at >= SCENARIOS[name].list.length + 5) && !run.broken);
  }
  const shared = address().split('#')[1], now = seen();
  await open(shared);
  check('a link leads to the same moment', seen() === now);

  for (const bad of ['<b>repiar', 'constructor', '100%', '1.3;jump', '1.3.nowhere']) {
    await open(bad);
    check(`the link #${bad} is reported`, $('story').textContent.includes('cannot be opened') && $('scenario').value === 'elect');
  }
  await open('<b>repiar');
  check('and is quoted as text', $('story').textContent.includes('"<b>repiar"'));
  await open('');
  check('a URL without a scenario is no error', !$('story').textContent.includes('cannot be opened'));
  SCENARIOS.leaderless = { ...SCENARIOS['a-write'], list: [] };
  await open('leaderless');
  check('the instructions name no leader if there is none', $('story').children.length === 1 && !$('story').textContent.includes('is the leader'));
  log.append('All clicks did what they should\n');
} catch (error) {
  log.append(`${error.stack ?? error}\n`);
} finally {
  pending.close();
}
