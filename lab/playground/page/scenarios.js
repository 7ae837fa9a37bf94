// What the page can open with. The name is its address (#leader-cut-off); `list` is done first, in the words of action.rs.

const SCENARIOS = {
  'an-election': {
    title: 'an election', stores: 3, list: [],
    story: ['Three stores have just started, and nobody leads.', 'Press <b>Step</b> and watch: who asks first, who votes for whom, and what the others do when they hear of the new leader. A store has one vote in each term.'],
  },
  'a-write': {
    title: 'a write', stores: 3, list: ['wait 2000', 'put colour blue'],
    story: ['Store %leader leads, and a client writes <b>colour = blue</b>.', 'Follow the entry, step by step: into the leader’s log, to the others, onto a majority of the disks. Only then it is committed, and the client has its answer.'],
  },
  'leader-cut-off': {
    title: 'a leader that is cut off', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'isolate leader'],
    story: ['The leader has just lost both of its links, and does not know it.', '<b>Write</b> something at once: the client still asks the old leader, which takes the entry and cannot commit it. Press <b>Until something changes</b> a few times: the others elect a leader in a higher term.', 'Then let store %leader <b>join</b> again. What becomes of the entry that it took alone?'],
  },
  'a-store-comes-back': {
    title: 'a store that comes back', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'crash follower', 'put colour green', 'wait 300', 'put shape round', 'wait 300'],
    story: ['A store was down while two entries were written. Two of three are enough for that.', 'Start it again, and step: how does the leader find out what is missing?'],
  },
  'a-slow-disk': {
    title: 'a slow disk', stores: 3, list: ['wait 2000', 'disk leader 400', 'put colour blue'],
    story: ['The leader’s disk takes 400 ms for each write, those of the others are fast.', 'Step, and watch the striped entry in the leader’s log: it is not on its disk yet. Is it committed before that?'],
  },
  'two-sides': {
    title: 'five stores, two sides', stores: 5, list: ['wait 2000', 'add 4', 'wait 2500', 'add 5', 'wait 2500', 'cut 1 3', 'cut 1 4', 'cut 1 5', 'cut 2 3', 'cut 2 4', 'cut 2 5'],
    story: ['Stores 1 and 2 cannot reach 3, 4 and 5.', 'Which side can elect a leader? Write, and see which side can commit.'],
  },
  'a-new-member': {
    title: 'a new member', stores: 4, list: ['wait 2000', 'put colour blue', 'wait 300', 'add 4'],
    story: ['Store 4 is to have a replica, too. It has nothing yet.', 'Step: it first comes as a learner, which has no vote, gets a snapshot of all the data, and votes when it has caught up.'],
  },
  'a-new-leader-by-order': {
    title: 'a leader that hands over', stores: 3, list: ['wait 2000', 'put colour blue', 'wait 300', 'lead follower'],
    story: ['Another store is to lead, and nobody has to wait for a timeout.', 'Step: the leader sees to it that the other one has the whole log, and then tells it to stand for election at once.'],
  },
  'a-split': {
    title: 'a region that is split', stores: 3, list: ['wait 2000', 'put apple red', 'wait 300', 'put plum blue', 'wait 300', 'split m'],
    story: ['The region is to be cut in two before the key <b>m</b>. That is an entry of its log like any other.', 'Press <b>Until something changes</b> until there are two regions, and choose above which one you see. Each has a leader and a log of its own.'],
  },
  'a-lost-write': {
    title: 'a bug: an answer too early', stores: 3, list: ['wait 2000', 'bug acknowledge-early', 'isolate leader', 'put colour blue', 'wait 200'],
    story: ['These stores have a bug: they tell the client “done” as soon as the leader has heard of a write.', 'The leader is cut off, and the client has its answer. Let the others elect a leader, and <b>read</b> the colour: the page names the rule that is broken.'],
  },
};
