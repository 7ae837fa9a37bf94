// Events in words, and which of them say something.

const BEATS = new Set(['MsgHeartbeat', 'MsgHeartbeatResponse', 'MsgStoreAlive']);
const ROUNDS = new Set(['tick', 'poll', 'lent poll', 'end of poll', 'persist', 'apply', 'work', 'read together', 'mail', 'mail arrives']);
const FAULTS = new Set(['drop', 'crash', 'fault', 'fatal', 'no start', 'stopping', 'second start', 'another scheduler', 'scheduler starts', 'deliver from outside']);

/** The message that an arrival is about. */
const message = one => one.type ? one : one.kind === 'send' ? one : causeOf(one)?.kind === 'send' ? causeOf(one) : null;
const isFault = one => FAULTS.has(one.kind) || one.lost !== undefined && one.kind === 'send';
const isQuiet = one => ROUNDS.has(one.kind) || (BEATS.has(message(one)?.type) && !one.why && !one.lost);

const many = (count, thing) => `${count} ${thing}${count === 1 ? '' : 's'}`;

/** What a raft message says. */
function content(sent) {
  const { type, term, index, log_term: logTerm, entries, commit, reject } = sent;
  const name = type.replace(/^Msg/, '').replace(/([a-z])([A-Z])/g, '$1 $2').toLowerCase();
  const is = what => type.includes(what);
  const says = [];
  if (is('Response')) {
    if (reject) says.push('no');
    if (is('Append')) says.push(`${reject ? 'not' : 'up to'} ${index}`);
  } else if (is('Append')) {
    says.push(`${entries ? many(entries, 'entry').replace('entrys', 'entries') : 'nothing'} behind ${index} of term ${logTerm}`, `commit ${commit}`);
  } else if (is('Vote')) {
    says.push(`my log ends at ${index} of term ${logTerm}`);
  } else if (is('Snapshot')) {
    says.push(`up to ${index}`);
  }
  return `${name}${term ? ` in term ${term}` : ''}${says.length ? `: ${says.join(', ')}` : ''}`;
}

const LOST = { '': 'lost' };
const TELL = {
  send: one => `to store ${one.to}: ${content(one)}${one.lost === undefined ? '' : `, ${LOST[one.lost] ?? `lost (${one.lost})`}`}`,
  deliver: one => `from store ${one.from}: ${message(one) ? content(message(one)) : 'a message'}`,
  drop: one => `never arrives from store ${one.from}: ${one.why}${message(one) ? ` (${content(message(one))})` : ''}`,
  snapshot: one => `snapshot from store ${one.from}${one.failed ? ` fails: ${one.failed}` : ' is here'}`,
  snapshot_status: one => `hears that the snapshot for peer ${one.peer} ${one.ok ? 'arrived' : 'did not arrive'}`,
  role: one => `peer ${one.peer} is ${{ leader: 'the leader', candidate: 'a candidate', follower: 'a follower' }[one.role]} in term ${one.term}`,
  invoke: one => `client ${one.client}: ${one.what}`,
  complete: one => `client ${one.client}: ${one.outcome}`,
  retry: one => `client ${one.client} tries again: ${one.why}`,
  call: one => `client ${one.client} asks`,
  asked: one => `is asked by the test for ${one.what}, with epoch ${one.epoch}`,
  arrive: one => `request of client ${one.client}`,
  read: one => `reads for client ${one.client}`,
  'finish read': one => `answers the read of client ${one.client}`,
  crash: one => `crashes, for ${Math.round(one.down / 1000)} ms`,
  start: one => `starts${one.incarnation > 1 ? ` for the ${one.incarnation}. time` : ''}`,
  'no start': one => `does not start: ${one.error}`,
  stopping: () => 'is asked to stop',
  fatal: one => `its stage ${one.stage} fails: ${one.error}`,
  fault: one => `from outside: ${one.how ?? one.what}`,
  tick: () => 'its clock ticks',
  poll: () => 'the peer works on what has come',
  'lent poll': () => 'the peer works at once, in the middle of the step',
  'end of poll': () => 'writes what its peers have decided',
  persist: one => `has ${many(one.tasks, 'write')} of its log on the disk`,
  apply: one => `applies ${many(one.tasks, 'batch').replace('batchs', 'batches')} of entries`,
  work: one => `does ${many(one.tasks, 'task')} in the background`,
  heal: () => 'all faults end here',
  operator: one => `an operator orders: ${one.what}${one.taken ? '' : ', and is refused'}`,
  'split wanted': one => `wants to be split at ${many(one.keys, 'key')}`,
  order: one => `order of the scheduler${one.lost ? ', lost' : ''}`,
  ordered: one => `is ordered: ${one.what}`,
};

const COMMON = new Set(['id', 'cause', 'step', 'vtime', 'store', 'region', 'kind']);
const list = one => Object.entries(one).filter(([name]) => !COMMON.has(name)).map(([name, value]) => ` ${name} ${value}`).join(',');

/** An event in words. */
const words = one => shorten(TELL[one.kind]?.(one) ?? `${one.kind}${list(one)}`);

/** Where it happened. */
const place = one => [one.store ? `store ${one.store}` : '', one.region ? `region ${one.region}` : ''].filter(Boolean).join(', ');
