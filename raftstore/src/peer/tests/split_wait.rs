//! A split that waits for its ids. The tests play the scheduler, and accept any design of the wait.

use std::sync::{Arc, Mutex};

use prost::Message;
use proto::{
    metapb::Region,
    pdpb::SplitId,
    raft_cmdpb::{AdminRequest, RaftCmdRequest},
};

use super::{Effects, Peer, leader};
use crate::{
    Refusal,
    env::SplitIds,
    fixture::{Fixture, epoch, outcome, region, split},
    message::{SplitChecked, Task},
    split::{Checked, CutPolicy},
};

/// A leader, and the errors that the clients of its splits have received.
struct Splitter {
    peer: Peer,
    errors: Arc<Mutex<Vec<Refusal>>>,
}

/// Ids for new regions with these ids, as [`split`] has them.
fn ids(regions: &[u64]) -> SplitIds {
    Ok(regions.iter().map(|id| SplitId { new_region_id: *id, new_peer_ids: vec![id + 1, id + 2, id + 3] }).collect())
}

impl Splitter {
    fn new() -> Self {
        Splitter { peer: leader(&Fixture::new()), errors: Arc::default() }
    }

    /// A client requests a split at these keys. Returns the number of the request for ids.
    fn request(&mut self, keys: &[&str]) -> u64 {
        let (errors, mut effects) = (self.errors.clone(), Effects::default());
        let callback = Box::new(move |result: Result<_, _>| errors.lock().unwrap().push(result.unwrap_err()));
        let request = split(&Vec::from_iter(keys.iter().map(|key| (*key, 0)))).splits.unwrap();
        self.peer.on_split_request(request, callback, &mut effects);
        let question = effects.questions.pop().expect("the leader rejects a split, because an earlier one still waits");
        self.assert_waits("it was requested");
        question.number
    }

    fn tick(&mut self, count: u64) {
        for _ in 0..count {
            self.peer.ticks.advance(0, &self.peer.context.config).for_each(drop);
        }
        self.peer.on_split_check_tick(&mut Effects::default());
        // A running size check would reject the next split.
        self.peer.splits.size.abandon_scan();
    }

    fn assert_waits(&self, after: &str) {
        let errors = self.errors.lock().unwrap();
        assert!(errors.is_empty(), "the split failed with {errors:?} after {after}");
        assert_eq!(self.peer.proposed().count(), 0, "the split was proposed after {after}");
        assert!(self.peer.is_splitting(), "the split must still wait after {after}");
    }

    /// Checks that the split has ended with this kind of error, which it returns.
    fn assert_fails(&self, expected: &str, case: &str) -> Refusal {
        let mut errors = std::mem::take(&mut *self.errors.lock().unwrap());
        let kinds = Vec::from_iter(errors.iter().map(|error| outcome::<()>(&Err(error.clone()))));
        assert!(kinds == [expected], "if {case}, the client must get {expected}, but its responses are {kinds:?}");
        assert!(!self.peer.is_splitting(), "the split must be neither proposed nor waiting if {case}");
        errors.remove(0)
    }

    fn assert_proposed(&self, expected: AdminRequest) {
        let errors = self.errors.lock().unwrap();
        assert!(errors.is_empty(), "the split failed with {errors:?}, although its ids are usable");
        assert_eq!(self.peer.proposed().count(), 1, "the split must be proposed once, when its own ids arrive");
        let entry = self.peer.node.raft.log_entries(7, 8, u64::MAX).unwrap().remove(0);
        let proposed = RaftCmdRequest::decode(entry.data).unwrap().admin_request;
        assert_eq!(proposed, Some(expected), "the entry must have the split's keys and ids");
        assert!(!self.peer.splits.is_pending(), "a split that is proposed no longer waits");
    }
}

#[test]
fn a_split_is_proposed_only_with_usable_ids_and_an_unchanged_epoch_3b() {
    for (case, ids, current, expected) in [
        ("there are too few ids", ids(&[]), epoch(5, 5), "AdminRefused"),
        ("there are too many ids", ids(&[20, 30]), epoch(5, 5), "AdminRefused"),
        ("conf_ver has changed", ids(&[20]), epoch(6, 5), "EpochNotMatch"),
        ("version has changed", ids(&[20]), epoch(5, 6), "EpochNotMatch"),
    ] {
        let mut splitter = Splitter::new();
        let number = splitter.request(&["g"]);
        Arc::make_mut(&mut splitter.peer.region).region_epoch = current;
        splitter.peer.on_split_ids(number, ids);
        if let Refusal::EpochNotMatch { current: told } = splitter.assert_fails(expected, case) {
            assert_eq!(told, [Region { region_epoch: current, ..region(&[11, 12, 13]) }], "wrong regions if {case}");
        }
    }
    let mut splitter = Splitter::new();
    let number = splitter.request(&["g"]);
    splitter.peer.on_split_ids(number, ids(&[20]));
    splitter.assert_proposed(split(&[("g", 20)]));
}

#[test]
fn a_split_fails_with_the_schedulers_error_3b() {
    let mut splitter = Splitter::new();
    let number = splitter.request(&["g"]);
    splitter.peer.on_split_ids(number, Err("no quorum".to_owned()));
    let error = splitter.assert_fails("ServerIsBusy", "the scheduler returns an error");
    assert!(format!("{error:?}").contains("no quorum"), "{error:?} must include the scheduler's error, `no quorum`");
}

#[test]
fn each_split_key_gets_its_own_ids_3b() {
    let mut splitter = Splitter::new();
    let number = splitter.request(&["g", "k", "m"]);
    splitter.peer.on_split_ids(number, ids(&[20, 30, 40]));
    splitter.assert_proposed(split(&[("g", 20), ("k", 30), ("m", 40)]));
    assert_eq!(splitter.peer.waiting_clients(), 1, "S-CB-ONCE: the client must wait for the split's entry");
}

#[test]
fn a_split_without_a_client_is_proposed_3b() {
    let (mut splitter, mut effects) = (Splitter::new(), Effects::default());
    splitter.peer.start_scan(CutPolicy::Limits, &mut effects);
    let Some(Task::SplitCheck(task)) = effects.tasks.pop() else { unreachable!("the given code starts the scan") };
    let cuts = vec![split(&[("g", 0)]).splits.unwrap().requests.remove(0).split_key];
    let checked = SplitChecked { walk: task.walk, policy: task.policy, found: Checked { cuts, ..Default::default() } };
    splitter.peer.on_split_checked(checked, &mut effects);
    splitter.peer.on_split_ids(effects.questions[0].number, ids(&[20]));
    splitter.assert_proposed(split(&[("g", 20)]));
}

#[test]
fn a_split_waits_until_its_own_timeout_3b() {
    let mut splitter = Splitter::new();
    let timeout = splitter.peer.context.config.split_wait_ticks;
    for excess in [0, 3] {
        splitter.tick(2);
        splitter.request(&["g"]);
        splitter.tick(1);
        splitter.tick(timeout - 2);
        splitter.assert_waits(&format!("{} ticks, with a timeout of {timeout}", timeout - 1));
        splitter.tick(1 + excess);
        splitter.assert_fails("ServerIsBusy", &format!("{} ticks pass, with a timeout of {timeout}", timeout + excess));
    }
}

#[test]
fn a_cancelled_split_fails_once_with_its_reason_3b() {
    let mut splitter = Splitter::new();
    let gone = Refusal::RegionNotFound { region_id: 10 };
    for (reason, expected) in [(splitter.peer.not_leader(), "NotLeader"), (gone, "RegionNotFound")] {
        splitter.request(&["g"]);
        splitter.peer.refuse_splits(&reason);
        splitter.assert_fails(expected, "the split is cancelled");
    }
}

#[test]
fn a_split_ignores_the_response_to_an_earlier_one_3b() {
    let mut splitter = Splitter::new();
    let earlier = splitter.request(&["g"]);
    splitter.tick(splitter.peer.context.config.split_wait_ticks);
    splitter.assert_fails("ServerIsBusy", "the wait times out");
    // The ids of the next split are valid for the epoch at its own request.
    Arc::make_mut(&mut splitter.peer.region).region_epoch = epoch(6, 5);
    let own = splitter.request(&["k"]);
    for late in [ids(&[20]), Err("unavailable".to_owned())] {
        splitter.peer.on_split_ids(earlier, late);
        splitter.assert_waits("the response to an earlier request");
    }
    splitter.peer.on_split_ids(own, ids(&[30]));
    splitter.assert_proposed(split(&[("k", 30)]));
}

#[test]
fn a_split_survives_every_order_of_events_3b() {
    const EVENTS: [&str; 4] = ["half of the timeout", "earlier ids", "a cancellation", "an error"];
    let mut splitter = Splitter::new();
    let half = splitter.peer.context.config.split_wait_ticks.div_ceil(2);
    let (mut number, mut has_waited) = (splitter.request(&["g"]), false);
    // One peer sees all sequences, so that what a split leaves behind meets the next one.
    for code in 0..EVENTS.len().pow(4) {
        let events = [1, 4, 16, 64].map(|place| EVENTS[code / place % EVENTS.len()]);
        for (count, event) in (1..).zip(events) {
            let error = match event {
                "half of the timeout" => {
                    splitter.tick(half);
                    std::mem::replace(&mut has_waited, true).then_some("ServerIsBusy")
                }
                "earlier ids" => {
                    splitter.peer.on_split_ids(number - 1, ids(&[20]));
                    None
                }
                "a cancellation" => {
                    splitter.peer.refuse_splits(&Refusal::StaleCommand);
                    Some("StaleCommand")
                }
                _ => {
                    splitter.peer.on_split_ids(number, Err("unavailable".to_owned()));
                    Some("ServerIsBusy")
                }
            };
            let history = format!("the last events are {:?}, with a new split after each failure", &events[..count]);
            if let Some(error) = error {
                splitter.assert_fails(error, &history);
                (number, has_waited) = (splitter.request(&["g"]), false);
            }
            splitter.assert_waits(&history);
        }
    }
    splitter.peer.on_split_ids(number, ids(&[20]));
    splitter.assert_proposed(split(&[("g", 20)]));
}
