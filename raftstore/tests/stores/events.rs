//! The stream of a region's events: what a subscriber learns, and in which order (S-STREAM).

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raftstore::{
    event::{ChangeCause, DataChange, EventKind, EventSubscriber, Interest, RegionEvent},
    store::Layout,
};
use storage::{Cf, Modify};

use crate::{
    common::{Cluster, delete, put},
    conf_change::{LEARN, REMOVE, change, must_change},
    split::{parts, split_at},
    transfer::transfer_to,
};

/// Remembers what it is told.
#[derive(Default)]
struct Recorder(Mutex<Vec<RegionEvent>>);

impl EventSubscriber for Recorder {
    fn on_event(&self, event: &RegionEvent) {
        self.0.lock().unwrap().push(event.clone());
    }
}

impl Recorder {
    fn on(cluster: &mut Cluster, store: u64) -> Arc<Self> {
        let recorder = Arc::new(Self::default());
        cluster.store(store).parts.as_ref().unwrap().router.subscribers().subscribe(recorder.clone());
        recorder
    }

    /// What was told of a region since the last call.
    fn take_all(&self, region: u64) -> Vec<RegionEvent> {
        let events = std::mem::take(&mut *self.0.lock().unwrap());
        events.into_iter().filter(|event| event.region_id == region).collect()
    }
}

fn names(events: &[RegionEvent]) -> Vec<&'static str> {
    let name = |event: &RegionEvent| match &event.kind {
        EventKind::Written(_) => "written",
        EventKind::Followed { .. } => "followed",
        EventKind::Changed(change) => change.name(),
        EventKind::LogCompacted(_) => "compacted",
        EventKind::Removed => "removed",
        EventKind::BecameLeader => "leads",
        EventKind::SteppedDown => "deposed",
        EventKind::TransferStarted { .. } => "hands over",
        other => panic!("unexpected event {other:?}"),
    };
    events.iter().map(name).collect()
}

#[test]
fn everything_that_becomes_of_a_region_is_told_in_the_order_of_its_log() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    let region = cluster.regions[0].clone();
    let recorder = Recorder::on(&mut cluster, leader);
    cluster.must_put("a", "1");
    assert!(recorder.take_all(region.id).is_empty(), "nobody has asked for data");

    let answer = cluster.admin(cluster.header(leader), split_at(&["m"]));
    cluster.settle();
    let parts = parts(&answer);
    let learner = proto::metapb::Peer { id: 5000, store_id: cluster.add_store(), ..Default::default() };
    let grown = must_change(&mut cluster, change(LEARN, learner));
    let target = leader % 3 + 1;
    let mut header = cluster.header(leader);
    header.epoch = grown.region_epoch.unwrap();
    let answer = cluster.admin(header, transfer_to(cluster.header(target).peer));
    cluster.settle();
    answer.given().expect("begun");
    let own = region.peers.iter().find(|peer| peer.store_id == leader).copied().unwrap();
    must_change(&mut cluster, change(REMOVE, own));
    cluster.tick(20);

    let events = recorder.take_all(region.id);
    assert_eq!(names(&events), ["split", "members", "hands over", "deposed", "removed"]);
    assert!(events.is_sorted_by_key(|event| event.index), "{events:?}");
    let mut before = Arc::new(region);
    for event in &events {
        let EventKind::Changed(change) = &event.kind else { continue };
        assert_eq!(change.before, before, "S-STREAM: a change begins where the one before it has ended");
        before = change.after.clone();
        if let ChangeCause::Split(split) = &change.cause {
            assert!(split.parts.iter().map(|part| &**part).eq(&parts), "{split:?}");
        }
    }
    assert_eq!(*before, grown);
}

#[test]
fn who_follows_a_region_is_told_what_was_written_and_what_it_has_replaced() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    let region = cluster.regions[0].id;
    cluster.must_put("a", "1");
    let recorder = Recorder::on(&mut cluster, leader);
    let follow = |cluster: &mut Cluster, interest| {
        cluster.store(leader).parts.as_ref().unwrap().router.follow(region, interest).unwrap();
        cluster.settle();
    };
    follow(&mut cluster, Interest::Replaced);
    let answer = cluster.write(cluster.header(leader), vec![put("a", "2"), put("b", "3"), put("a", "4"), delete("b")]);
    cluster.settle();
    answer.take().unwrap().unwrap();
    follow(&mut cluster, Interest::Writes);
    cluster.must_put("a", "5");
    follow(&mut cluster, Interest::Nothing);
    cluster.must_put("a", "6");

    let events = recorder.take_all(region);
    assert_eq!(names(&events), ["followed", "written", "followed", "written", "followed"]);
    let writes = |event: &RegionEvent| match &event.kind {
        EventKind::Written(writes) => writes.clone(),
        other => panic!("{other:?}"),
    };
    let put = |key: &'static str, value: &'static str, replaced: Option<&'static str>| DataChange {
        op: Modify::Put { cf: Cf::Raw, key: key.into(), value: value.into() },
        replaced: replaced.map(Bytes::from),
    };
    let deleted = DataChange { op: Modify::Delete { cf: Cf::Raw, key: "b".into() }, replaced: Some("3".into()) };
    assert_eq!(writes(&events[1]), [put("a", "2", Some("1")), put("b", "3", None), put("a", "4", Some("2")), deleted]);
    assert_eq!(writes(&events[3]), [put("a", "5", None)]);
}
