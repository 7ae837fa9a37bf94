//! Each rule accepts the lawful course of events and refuses the one it is there for.

use std::collections::BTreeMap;

use crate::{ApplySame, Entry, Look, Node, Numbers, ReadsAreFresh, Rules, Said, Transfer, Voters};

/// A node whose log begins at 1.
#[derive(Clone, Debug)]
struct Fake {
    id: u64,
    numbers: Numbers,
    log: Vec<Entry>,
}

impl Node for Fake {
    fn id(&self) -> u64 {
        self.id
    }

    fn numbers(&self) -> Numbers {
        self.numbers
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.log.get(index.checked_sub(1)? as usize).copied()
    }

    fn term(&self, index: u64) -> Option<u64> {
        if index == 0 { Some(0) } else { self.entry(index).map(|entry| entry.term) }
    }
}

fn entry(term: u64, digest: u64) -> Entry {
    Entry { term, digest: Some(digest), changes_members: false }
}

/// A node in its first life, with these terms in its log.
fn node(id: u64, term: u64, terms: &[u64]) -> Fake {
    let log: Vec<Entry> = terms.iter().map(|term| entry(*term, 100 + *term)).collect();
    Fake { id, numbers: Numbers { life: 1, term, first: 1, last: log.len() as u64, ..Numbers::default() }, log }
}

fn leader(id: u64, term: u64, terms: &[u64]) -> Fake {
    with(node(id, term, terms), |numbers| numbers.leads = true)
}

fn with(mut node: Fake, change: impl FnOnce(&mut Numbers)) -> Fake {
    change(&mut node.numbers);
    node
}

/// Nodes that are shown to the rules.
struct Lab {
    rules: Rules,
    nodes: BTreeMap<u64, Fake>,
    voters: Voters,
    voters_before: Option<Voters>,
    /// Ticks between two looks.
    ticks: u64,
    /// Whose disks hold everything.
    disks: Vec<u64>,
}

struct Seen<'a> {
    lab: &'a Lab,
    id: u64,
    before: Numbers,
    changed_from: Option<u64>,
}

impl Look for Seen<'_> {
    type Node = Fake;

    fn node(&self) -> &Fake {
        &self.lab.nodes[&self.id]
    }

    fn before(&self) -> Numbers {
        self.before
    }

    fn changed_from(&self) -> Option<u64> {
        self.changed_from
    }

    fn voters(&self) -> Voters {
        self.lab.voters.clone()
    }

    fn voters_before(&self) -> Option<Voters> {
        self.lab.voters_before.clone()
    }

    fn ticks(&self) -> u64 {
        self.lab.ticks
    }

    fn is_durable(&self, voter: u64, _index: u64, _term: u64) -> bool {
        self.lab.disks.contains(&voter)
    }

    fn running(&self) -> impl Iterator<Item = &Fake> {
        self.lab.nodes.values()
    }
}

impl Lab {
    fn new() -> Self {
        let voters = [vec![1, 2, 3], Vec::new()];
        let (rules, nodes, disks) = (Rules::default(), BTreeMap::new(), vec![1, 2, 3]);
        Lab { rules, nodes, voters, voters_before: None, ticks: 0, disks }
    }

    /// Shows a node as it is now.
    fn see(&mut self, node: Fake) -> Result<(), &'static str> {
        let (id, log) = (node.id, node.log.clone());
        let old = self.nodes.insert(id, node);
        let (before, old_log) = old.map_or_else(Default::default, |old| (old.numbers, old.log));
        let same = log.iter().zip(&old_log).take_while(|(new, old)| new == old).count();
        let changed_from = (same < log.len().max(old_log.len())).then_some(same as u64 + 1);
        let mut rules = std::mem::take(&mut self.rules);
        let verdict = rules.look(&Seen { lab: self, id, before, changed_from });
        self.rules = rules;
        verdict.map_err(|violation| violation.id)
    }

    fn hear(&mut self, by: u64, term: u64, candidate: Option<u64>) -> Result<(), &'static str> {
        let vote = candidate.map(|candidate| (term, candidate));
        self.rules.hear(&Said { by, term, vote }).map_err(|violation| violation.id)
    }
}

#[test]
fn two_leaders_need_two_terms() {
    let mut lab = Lab::new();
    assert_eq!(lab.see(leader(1, 2, &[2])), Ok(()));
    assert_eq!(lab.see(leader(2, 3, &[2, 3])), Ok(()));
    assert_eq!(lab.see(leader(3, 3, &[2, 3])), Err("R-ELECT"));
}

#[test]
fn a_vote_is_given_once_a_term() {
    let mut lab = Lab::new();
    assert_eq!(lab.hear(1, 2, Some(2)), Ok(()));
    assert_eq!(lab.hear(1, 2, Some(2)), Ok(()));
    assert_eq!(lab.hear(1, 3, Some(3)), Ok(()));
    assert_eq!(lab.hear(1, 2, Some(3)), Err("R-VOTE"));
}

#[test]
fn a_leader_does_not_rewrite_its_log() {
    let mut lab = Lab::new();
    assert_eq!(lab.see(leader(1, 2, &[1, 2])), Ok(()));
    assert_eq!(lab.see(leader(1, 2, &[1, 2, 2])), Ok(()));
    assert_eq!(lab.see(leader(1, 2, &[1, 2])), Err("R-APPEND-ONLY"), "it drops an entry");
}

#[test]
fn logs_that_meet_are_equal_below() {
    let mut lab = Lab::new();
    assert_eq!(lab.see(node(1, 3, &[1, 2, 3])), Ok(()));
    assert_eq!(lab.see(node(2, 3, &[1, 1])), Ok(()));
    assert_eq!(lab.see(node(3, 3, &[1, 1, 3])), Err("R-LOG-MATCH"));
    let mut lab = Lab::new();
    assert_eq!(lab.see(node(1, 3, &[1])), Ok(()));
    let other = Fake { log: vec![entry(1, 7)], ..node(2, 3, &[1]) };
    assert_eq!(lab.see(other), Err("R-LOG-MATCH"));
}

#[test]
fn a_voter_without_others_may_forget_what_it_told_nobody() {
    let again = || Fake { log: vec![entry(1, 7)], ..with(node(1, 1, &[1]), |numbers| numbers.life = 2) };
    let mut lab = Lab::new();
    lab.voters = [vec![1], Vec::new()];
    assert_eq!(lab.see(node(1, 1, &[1])), Ok(()));
    assert_eq!(lab.see(again()), Ok(()));
    let mut lab = Lab::new();
    assert_eq!(lab.see(node(1, 1, &[1])), Ok(()));
    assert_eq!(lab.see(again()), Err("R-LOG-MATCH"));
}

#[test]
fn numbers_do_not_go_back_in_one_life() {
    let at = |life, commit| {
        with(node(1, 2, &[1, 2, 2]), |numbers| {
            (numbers.life, numbers.commit, numbers.applied) = (life, commit, commit);
        })
    };
    let mut lab = Lab::new();
    assert_eq!(lab.see(at(1, 2)), Ok(()));
    assert_eq!(lab.see(at(2, 1)), Ok(()), "a crash may lose what was not synced");
    assert_eq!(lab.see(at(2, 0)), Err("R-MONO"));
}

#[test]
fn a_term_that_was_told_outlives_a_crash() {
    let mut lab = Lab::new();
    assert_eq!(lab.hear(1, 4, None), Ok(()));
    assert_eq!(lab.see(node(1, 4, &[1])), Ok(()));
    assert_eq!(lab.see(with(node(1, 3, &[1]), |numbers| numbers.life = 2)), Err("R-MONO"));
}

#[test]
fn indices_are_ordered() {
    let see = |truncated, applied, commit| {
        Lab::new().see(with(node(1, 1, &[1; 4]), |numbers| {
            (numbers.truncated, numbers.applied, numbers.commit) = (truncated, applied, commit);
        }))
    };
    assert_eq!(see(1, 2, 4), Ok(()));
    assert_eq!(see(3, 2, 4), Err("R-ORDER"));
    assert_eq!(see(1, 3, 2), Err("R-ORDER"));
    assert_eq!(see(1, 2, 5), Err("R-ORDER"));
}

#[test]
fn a_commit_needs_a_quorum_of_disks() {
    let see = |disks: &[u64], outgoing: &[u64], before: Option<&[u64]>| {
        let mut lab = Lab::new();
        lab.disks = disks.to_vec();
        lab.voters[1] = outgoing.to_vec();
        lab.voters_before = before.map(|voters| [voters.to_vec(), Vec::new()]);
        lab.see(with(leader(1, 2, &[1, 2]), |numbers| numbers.commit = 2))
    };
    assert_eq!(see(&[1, 3], &[], None), Ok(()));
    assert_eq!(see(&[1], &[], None), Err("R-COMMIT-QUORUM"));
    assert_eq!(see(&[1, 3], &[2], None), Err("R-COMMIT-QUORUM"), "a joint configuration needs both");
    assert_eq!(see(&[1], &[], Some(&[1])), Ok(()), "it was committed before the others came");
}

#[test]
fn an_index_is_committed_as_one_entry() {
    let committed = |id, terms: &[u64]| with(node(id, 4, terms), |numbers| numbers.commit = 2);
    let mut lab = Lab::new();
    assert_eq!(lab.see(committed(1, &[1, 2])), Ok(()));
    assert_eq!(lab.see(committed(2, &[1, 2])), Ok(()));
    assert_eq!(lab.see(committed(3, &[1, 3])), Err("R-APPLY-SAME"));
}

#[test]
fn state_machines_apply_the_same_in_order() {
    let mut rule = ApplySame::default();
    assert_eq!(rule.applied(1, 4, 5, 2, 77), Ok(()));
    assert_eq!(rule.restored(2, 5, 2, 77), Ok(()));
    assert!(rule.applied(3, 4, 5, 2, 78).is_err(), "another state behind the same entry");
    assert!(rule.applied(2, 5, 7, 2, 79).is_err(), "one is left out");
}

#[test]
fn later_leaders_hold_what_was_committed() {
    let committed = || with(node(1, 2, &[1, 2]), |numbers| numbers.commit = 2);
    let mut lab = Lab::new();
    assert_eq!(lab.see(committed()), Ok(()));
    assert_eq!(lab.see(leader(2, 3, &[1, 2, 3])), Ok(()));
    let mut lab = Lab::new();
    assert_eq!(lab.see(committed()), Ok(()));
    assert_eq!(lab.see(leader(2, 3, &[1])), Err("R-COMPLETE"));
    let mut lab = Lab::new();
    assert_eq!(lab.see(leader(2, 3, &[1])), Ok(()));
    assert_eq!(lab.see(committed()), Err("R-COMPLETE"), "a deposed leader commits behind the new one's back");
}

#[test]
fn a_leader_commits_by_entries_of_its_own_term() {
    let at = |commit| with(leader(1, 3, &[1, 2, 3]), |numbers| numbers.commit = commit);
    let mut lab = Lab::new();
    assert_eq!(lab.see(at(1)), Ok(()));
    assert_eq!(lab.see(at(3)), Ok(()));
    let mut lab = Lab::new();
    assert_eq!(lab.see(at(1)), Ok(()));
    assert_eq!(lab.see(at(2)), Err("R-COMMIT-TERM"));
}

#[test]
fn a_leader_changes_the_members_one_step_at_a_time() {
    let see = |terms: &[u64], changes: &[u64], applied| {
        let mut leader = with(leader(1, 2, terms), |numbers| (numbers.applied, numbers.commit) = (applied, applied));
        for index in changes {
            leader.log[*index as usize - 1].changes_members = true;
        }
        Lab::new().see(leader)
    };
    assert_eq!(see(&[2, 2, 2], &[2], 0), Ok(()));
    assert_eq!(see(&[2, 2, 2], &[2, 3], 2), Ok(()), "the first one is in force");
    assert_eq!(see(&[2, 2, 2], &[2, 3], 1), Err("R-CONF-ONE"));
    assert_eq!(see(&[1, 1, 1, 2], &[2, 3], 0), Ok(()), "its predecessor had applied the first one");
    assert_eq!(see(&[1, 1, 1, 2], &[3, 4], 0), Err("R-CONF-ONE"));
}

#[test]
fn a_read_is_answered_once_and_sees_what_was_committed() {
    let mut rule = ReadsAreFresh::default();
    rule.asked(1, "own", Some(1));
    rule.asked(2, "forwarded", None);
    assert_eq!(rule.owed(1, 1).count(), 1);
    assert_eq!(rule.answered(1, &"own", 0), Ok(()));
    assert!(rule.answered(1, &"own", 0).is_err(), "once is enough");
    assert_eq!(rule.answered(2, &"forwarded", 0), Ok(()));
    assert_eq!(rule.answered(2, &"forwarded", 0), Ok(()), "the network may double the answer");
    assert!(rule.dropped(2, &"forwarded").is_err(), "who asks another node promises nothing");
}

/// Three ticks after the last look a leader of term 2 hands over to node 2, since so many ticks by its own count.
fn hand_over(lab: &mut Lab, elapsed: u64, log: &[u64]) -> Result<(), &'static str> {
    lab.ticks = 3;
    let transfer = Some(Transfer { to: 2, elapsed, limit: 10 });
    lab.see(with(leader(1, 2, log), |numbers| numbers.transfer = transfer))
}

#[test]
fn who_hands_over_appends_nothing() {
    let mut lab = Lab::new();
    assert_eq!(hand_over(&mut lab, 5, &[1, 2]), Ok(()));
    assert_eq!(hand_over(&mut lab, 8, &[1, 2]), Ok(()));
    assert_eq!(hand_over(&mut lab, 1, &[1, 2, 2]), Ok(()), "that one was given up, and this is another");
    assert_eq!(hand_over(&mut lab, 4, &[1, 2, 2, 2]), Err("R-XFER-QUIET"));
}

#[test]
fn a_transfer_ends_after_an_election_timeout() {
    assert_eq!(hand_over(&mut Lab::new(), 10, &[1, 2]), Err("R-XFER-BOUND"));
    let mut lab = Lab::new();
    assert_eq!(hand_over(&mut lab, 0, &[1, 2]), Ok(()));
    assert_eq!(hand_over(&mut lab, 0, &[1, 2]), Err("R-XFER-BOUND"), "it does not count its ticks");
    let mut lab = Lab::new();
    assert_eq!(hand_over(&mut lab, 0, &[1, 2]), Ok(()));
    lab.voters_before = Some([vec![1, 3], Vec::new()]);
    assert_eq!(hand_over(&mut lab, 0, &[1, 2]), Ok(()), "the target lost its vote, and has it again");
}
