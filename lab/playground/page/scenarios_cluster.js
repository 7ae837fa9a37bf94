// The scenarios with whole stores, from project 2B on. Their commands are those of action.rs and cluster.rs.

/* global SCENARIOS */
Object.assign(SCENARIOS, {
  'an-election': {
    title: '2B: leader election', stores: 3, list: [],
    story: ['Three stores have just started, and there is no leader yet.', 'Press <b>Step</b> and watch which store becomes a candidate first, how the others vote, and what they do when they hear from the new leader. A store votes at most once per term.'],
  },
  'a-write': {
    title: '2B: the stages of a write', stores: 3, list: ['stages', 'wait 2000', 'put colour blue'],
    story: ['Store %leader is the leader, and a client writes <b>colour = blue</b>.', 'Press <b>Step</b>, and follow the entry in the events: <b>Ready</b>, <b>sync</b>, <b>commit</b>, <b>apply</b> and <b>response</b>. Which messages leave before a store’s sync, and which only after it?'],
  },
  'leader-cut-off': {
    title: '2B: isolated leader', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'isolate leader'],
    story: ['The leader has just lost both of its links, and has not noticed yet.', '<b>Write</b> a value now: the client still sends it to the old leader, which appends the entry but cannot commit it. Press <b>Next change</b> a few times: the other stores elect a leader in a higher term.', 'Then press <b>Rejoin</b> on store %leader. What happens to its uncommitted entry?'],
  },
  'a-store-comes-back': {
    title: '2B: follower catch-up', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'crash follower', 'put colour green', 'wait 300', 'put shape round', 'wait 300'],
    story: ['A follower was down while two entries were committed: two of three stores are a quorum.', '<b>Restart</b> it and step: how does the leader find out which entries the follower is missing?'],
  },
  'a-slow-disk': {
    title: '2B: slow disk on the leader', stores: 3, list: ['stages', 'wait 2000', 'disk leader 400', 'put colour blue'],
    story: ['The leader’s disk takes 400 ms per write. The followers’ disks are fast.', 'Step, and watch the striped entry in the leader’s log: the leader has not persisted it yet. Can it be committed before the leader does?'],
  },
  'a-lost-write': {
    title: '2B: a bug acknowledges a write too early', stores: 3, list: ['wait 2000', 'bug acknowledge-early', 'isolate leader', 'put colour blue', 'wait 200'],
    story: ['These stores have a bug: the leader acknowledges a write as soon as it receives it, before the write is committed.', 'The leader is isolated, but it has acknowledged the write. Let the other stores elect a leader, then <b>Read</b> the key <b>colour</b>: the page names the invariant that is violated.'],
  },
  'a-snapshot': {
    title: '2C: compaction and a snapshot', scene: 'compacting', stores: 3, list: ['stages', 'wait 2000', 'crash follower', ...[1, 2, 3, 4, 5].flatMap(count => [`put count ${count}`, 'wait 200'])],
    story: ['A follower is down, and the leader keeps the entries that it has missed. But once the log has nine entries, the leader compacts it anyway.', '<b>Write</b> and press <b>Next change</b>, until the events show a <b>compaction</b>. Then <b>Restart</b> the follower, and press <b>Next change</b>: how does it get the data of the discarded entries?'],
  },
  'a-move': {
    title: '3B: a move and a split under writes', stores: 4, list: ['wait 2000', 'writes', 'wait 600'],
    story: ['Clients keep writing <b>apple</b> and <b>plum</b>. Press <b>Play</b>.', 'Move a replica: under <b>⋯</b>, add one on store 4, wait until it votes, and remove that of store %leader, the leader. Then enter the key <b>m</b>, and press <b>Split</b>. Pause after each change: which entries has it added to the log, and do the writes go on?'],
  },
  'two-sides': {
    title: '3B: network partition', stores: 5, list: ['wait 2000', 'add 4', 'wait 2500', 'add 5', 'wait 2500', 'cut 1 3', 'cut 1 4', 'cut 1 5', 'cut 2 3', 'cut 2 4', 'cut 2 5'],
    story: ['Stores 1 and 2 are partitioned from stores 3, 4 and 5.', 'Which side can elect a leader? <b>Write</b> a value, and see which side can commit.'],
  },
  'a-new-member': {
    title: '3B: a conf change adds a replica', stores: 4, list: ['wait 2000', 'put colour blue', 'wait 300', 'add 4'],
    story: ['A replica is being added on store 4, which has no data yet.', 'Step: the replica joins as a learner, which does not vote. It receives a snapshot of the region’s data, and is promoted to voter once it has caught up.'],
  },
  'a-new-leader-by-order': {
    title: '3B: leader transfer', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'lead follower'],
    story: ['The leader transfers leadership to a follower, without waiting for an election timeout.', 'Step: the leader brings the follower’s log up to date, and then sends it MsgTimeoutNow, which makes it start an election at once.'],
  },
  'a-split': {
    title: '3B: region split', stores: 3, list: ['wait 2000', 'put apple red', 'wait 300', 'put plum blue', 'wait 300', 'split m'],
    story: ['The region is about to be split at the key <b>m</b>. The split is replicated as a log entry, like any write.', 'Press <b>Next change</b> until there are two regions, and select one under <b>Region</b> above. Each is a Raft group with its own leader and log.'],
  },
  'a-merge': {
    title: '3B: region merge', stores: 3, list: ['wait 2000', 'put apple red', 'wait 300', 'split m', 'wait 1500', 'put plum blue', 'wait 300', 'merge apple'],
    story: ['The region of <b>apple</b> is about to merge into its neighbour. A PrepareMerge entry in its log freezes it.', 'Step: once all three replicas have told each other that they are frozen, a CommitMerge entry in the neighbour’s log takes over the keys. Go back and crash a store first: the merge is then rolled back.'],
  },
  'a-new-store': {
    title: '3C: the scheduler fills a new store', scene: 'balancing', stores: 3, list: ['wait 2000', ...[...'dhmrv'].flatMap(key => [`split ${key}`, 'wait 1000'])],
    story: ['Every region has a replica on each of three stores, and your scheduler checks their heartbeats.', 'Press <b>Add a store</b>, then <b>Play</b>. Which replicas does your scheduler move, and when does it stop?'],
  },
});
