// What the page can open with. The name is its address (#elect); `list` is done first, in the words of group.rs.

const SCENARIOS = {
  elect: {
    title: '2AA: your nodes elect a leader', scene: 'elections', stores: 3, list: [],
    story: ['Three nodes run your code. Press <b>Step</b> or <b>Play</b> until one of them leads.', '<b>Crash</b> the leader, and restart it after the next election. Then click the link between the new leader and the restarted node to cut it: why do its two ends keep deposing each other? No entry is replicated before 2AB.'],
  },
  replicate: {
    title: '2AB: your leader replicates entries', scene: 'replication', stores: 3, list: ['wait 1000'],
    story: ['Press <b>Propose</b>, and <b>Step</b> through the messages. When is the entry committed, and when do the followers learn that?', 'Then <b>Crash</b> a follower, propose twice, and restart it.'],
  },
  repair: {
    title: '2AB: a diverged log is repaired', scene: 'replication', stores: 3,
    list: ['wait 1000', 'propose leader red', 'wait 100', 'isolate leader', ...['pink', 'grey', 'teal'].map(text => `propose leader ${text}`), 'wait 1500', 'propose leader green', 'wait 100', 'restart leader', 'wait 1500'],
    story: ['An isolated leader has accepted three entries. Meanwhile the others have held two elections, so the logs differ.', '<b>Rejoin</b> the old leader, and <b>Step</b>. Why does it reject the first append, and which one replaces its entries?'],
  },
};
