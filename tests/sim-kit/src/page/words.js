// Events in words, and which of them say something.

const BEATS = new Set(['MsgHeartbeat', 'MsgHeartbeatResponse', 'MsgStoreAlive']);
const ROUNDS = new Set(['tick', 'poll', 'lent poll', 'end of poll', 'persist', 'apply', 'work', 'read log', 'read together', 'mail', 'mail arrives']);
const FAULTS = new Set(['drop', 'crash', 'fault', 'fatal', 'no start', 'stopping', 'second start', 'another scheduler', 'scheduler starts', 'deliver from outside']);

/** The message that an arrival is about. */
const message = one => one.type ? one : one.kind === 'send' ? one : causeOf(one)?.kind === 'send' ? causeOf(one) : null;
const isFault = one => FAULTS.has(one.kind) || one.lost !== undefined && one.kind === 'send';
const isQuiet = one => ROUNDS.has(one.kind) || (BEATS.has(message(one)?.type) && !one.why && !one.lost);

const many = (count, thing, things = `${thing}s`) => `${count} ${count === 1 ? thing : things}`;

/** The names that the Raft paper uses, where they differ from those of the code. */
const RPC_NAMES = { Append: 'AppendEntries', RequestPreVote: 'PreVote', Snapshot: 'InstallSnapshot' };

/** What a message says: the fields of a Raft message, or else its text. */
function content(sent) {
  if (!sent.type) return sent.what ?? 'a message';
  const { type, term, index, log_term: logTerm, entries, commit, reject } = sent;
  const rpc = type.replace(/^Msg|Response$/g, '');
  const name = isBareGroup ? type : `${RPC_NAMES[rpc] ?? rpc}${type.endsWith('Response') ? ' response' : ''}`;
  const is = what => type.includes(what);
  const says = [];
  if (is('Response')) {
    if (reject) says.push('rejected');
    else if (is('Vote')) says.push('granted');
    if (is('Append')) says.push(`${reject || isBareGroup ? 'index' : 'match index'} ${index}`);
  } else if (is('Append')) {
    says.push(`${many(entries, 'entry', 'entries')} after index ${index} of term ${logTerm}`, `commit ${commit}`);
  } else if (is('Vote')) {
    says.push(`last log index ${index} of term ${logTerm}`);
  } else if (is('Snapshot')) {
    says.push(`up to index ${index}`);
  }
  return `${name}${term ? ` in term ${term}` : ''}${says.length ? `: ${says.join(', ')}` : ''}`;
}

const LOST = { loss: 'random loss', cut: 'the link is cut', down: 'the receiver is down', refused: 'the receiver rejects the sender' };

const SCHEDULER_CALLS = { heartbeat: 'region heartbeat', store: 'store heartbeat', split: 'split report', 'ask ids': 'request for split ids', 'ask region': 'region lookup' };

/** How a sentence about a client's operation starts. A client that is a node is named as the event's place already. */
const caller = (one, verb) => isClient(one.store) || one.client === undefined ? verb : `client ${one.client}:`;

const TELL = {
  send: one => `sends to ${nodeName(one.to)}: ${content(one)}${one.lost === undefined ? '' : `; dropped (${LOST[one.lost] ?? one.lost})`}`,
  deliver: one => `receives from ${nodeName(one.from)}: ${message(one) ? content(message(one)) : 'a message'}`,
  drop: one => `misses a message from ${nodeName(one.from)} (${LOST[one.why] ?? one.why})${message(one) ? `: ${content(message(one))}` : ''}`,
  snapshot: one => one.failed ? `fails to receive a snapshot from store ${one.from}: ${LOST[one.failed] ?? one.failed}` : `receives a snapshot from store ${one.from}`,
  snapshot_status: one => `learns that the snapshot for peer ${one.peer} ${one.ok ? 'arrived' : 'did not arrive'}`,
  role: one => `${isBareGroup ? '' : `peer ${one.peer} `}is ${{ leader: 'the leader', candidate: 'a candidate', follower: 'a follower' }[one.role]} in term ${one.term}`,
  invoke: one => `${caller(one, 'starts')} ${one.what}`,
  complete: one => `${caller(one, 'finishes:')} ${one.outcome === 'unknown' ? 'result undetermined' : one.outcome ?? one.what}`,
  retry: one => `client ${one.client} retries: ${one.why}`,
  call: one => `client ${one.client} sends a request`,
  asked: one => `receives a request from the test: ${one.what}${one.epoch ? ` (${one.epoch})` : ''}`,
  arrive: one => `receives a request from client ${one.client}`,
  read: one => `starts a read for client ${one.client}`,
  'read together': one => `handles a batch of ${many(one.reads, 'read')}`,
  'finish read': one => `checks its lease to finish the read of client ${one.client}`,
  // A test restarts its stores itself, and gives them a downtime that no run reaches.
  crash: one => one.down > 0 && one.down < 1e15 ? `crashes for ${Math.round(one.down / 1000)} ms` : 'crashes',
  start: one => one.incarnation > 1 ? `restarts (incarnation ${one.incarnation})` : 'starts',
  settings: one => `uses an election timeout of ${many(one.election_ticks, 'tick')} of ${one.tick / 1000} ms`,
  'no start': one => `fails to start: ${one.error}`,
  stopping: () => 'begins a graceful shutdown',
  fatal: one => `its ${one.stage} stage fails: ${one.error}`,
  fault: one => one.how ?? one.what,
  tick: () => 'ticks',
  poll: () => 'the poller runs the peer',
  'read log': () => 'the log reader serves lagging followers',
  'lent poll': () => 'the thread that delivered a message runs the peer',
  'end of poll': () => 'the poller persists its batch',
  persist: one => `persists ${many(one.tasks, 'Raft log write')}`,
  apply: one => `applies ${many(one.tasks, 'batch', 'batches')} of entries`,
  work: one => `runs ${many(one.tasks, 'background task')}`,
  heal: () => 'all faults end',
  mail: one => `sends to the scheduler: ${SCHEDULER_CALLS[one.what] ?? one.what}${one.lost ? '; dropped' : ''}`,
  'mail arrives': one => `the scheduler receives: ${SCHEDULER_CALLS[one.what] ?? one.what}`,
  operator: one => `the administrator asks the scheduler to ${one.what}${one.taken ? '' : '; rejected'}`,
  exodus: one => `the administrator empties this store, and asks the scheduler to ${one.what}${one.taken ? '' : '; rejected'}`,
  'give up': one => `the administrator declares this store lost${one.taken ? '' : '; rejected'}`,
  'lost for good': one => `stores ${one.stores} are lost permanently`,
  'second start': () => 'a copy of this store tries to register with the scheduler',
  'another scheduler': () => 'a new scheduler leader takes over',
  'scheduler starts': () => 'the scheduler restarts from an old backup',
  'deliver from outside': one => `receives ${one.type || 'a message'} in term ${one.term} from a second process with store id ${one.from}`,
  'trial call': one => `a client sends a write and a read of ${one.what}`,
  program: one => one.what,
  'txn call': one => `client ${one.client} sends ${one.what} as request ${one.call}`,
  'txn arrive': one => `receives request ${one.call}: ${one.what}`,
  'txn answer': one => `the response to request ${one.call} reaches its client`,
  'split wanted': one => `receives a request to split ${one.keys ? `at ${many(one.keys, 'key')}` : 'in the middle'}`,
  order: one => `the scheduler sends an operator step${one.lost ? '; dropped' : ''}`,
  ordered: one => `receives an operator step: ${one.what}`,
};

const COMMON = new Set(['id', 'cause', 'step', 'vtime', 'store', 'region', 'kind']);
const list = one => Object.entries(one).filter(([name]) => !COMMON.has(name)).map(([name, value]) => ` ${name} ${value}`).join(',');

/** The kinds whose sentence includes the field `what`. In any other event, that field is the whole sentence. */
const QUOTES_WHAT = new Set(['send', 'invoke', 'complete', 'asked', 'fault', 'mail', 'mail arrives', 'operator', 'exodus', 'trial call', 'txn call', 'txn arrive', 'ordered', 'program']);

/** An event in words. */
function words(one) {
  if (one.what !== undefined && !QUOTES_WHAT.has(one.kind)) return shorten(String(one.what));
  return shorten(TELL[one.kind]?.(one) ?? `${one.kind}${list(one)}`);
}

/** Where it happened. */
const place = one => [one.store ? nodeName(one.store) : '', one.region && !isBareGroup ? `region ${one.region}` : ''].filter(Boolean).join(', ');
