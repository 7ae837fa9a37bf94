//! A region that is closed for a flashback: to whom, and for how long.

use proto::{
    metapb::Region,
    raft_cmdpb::{AdminRequest, AdminResponse},
};
use raftstore::{Refusal, RequestHeader, ext::flashback::command, store::Layout};

use crate::{
    common::{Cluster, put},
    split::{header_of, on_disk, parts, split_at},
};

/// The first region as a store has it on disk.
fn region(cluster: &mut Cluster, store: u64) -> Region {
    on_disk(cluster, store).remove(0)
}

/// Closes the first region for a flashback, or opens it again.
fn order(cluster: &mut Cluster, start_ts: Option<u64>) -> Region {
    let leader = cluster.leader().expect("there is a leader");
    let before = region(cluster, leader);
    let answer = cluster.admin(header_of(&before, leader), command(start_ts));
    cluster.settle();
    let _: AdminResponse = answer.given().expect("accepted");
    region(cluster, leader)
}

/// What the leader says to who writes and reads there, on behalf of a flashback or of nobody.
fn ask(cluster: &mut Cluster, region: &Region, flashback: u64) -> (Option<Refusal>, Option<Refusal>) {
    let leader = cluster.leader_of(region.id).expect("the region has a leader");
    let header = RequestHeader { flashback, ..header_of(region, leader) };
    let (written, read) = (cluster.write(header.clone(), vec![put("a", "1")]), cluster.read(header));
    cluster.settle();
    (written.given().err(), read.given().err())
}

fn is_closed((written, read): (Option<Refusal>, Option<Refusal>)) -> bool {
    let is_refused = |refusal| matches!(refusal, Some(Refusal::FlashbackInProgress { start_ts: 7, .. }));
    is_refused(written) && is_refused(read)
}

#[test]
fn a_closed_region_is_open_to_its_flashback_alone() {
    let mut cluster = Cluster::new(Layout::default());
    cluster.elect(None);
    let open = cluster.regions[0].clone();
    assert!(matches!(
        ask(&mut cluster, &open, 7),
        (Some(Refusal::FlashbackNotPrepared { .. }), Some(Refusal::FlashbackNotPrepared { .. }))
    ));
    let closed = order(&mut cluster, Some(7));
    for other in [0, 8] {
        assert!(is_closed(ask(&mut cluster, &closed, other)));
    }
    assert!(matches!(ask(&mut cluster, &closed, 7), (None, None)));
    // Nobody gets in who looked before.
    assert!(matches!(ask(&mut cluster, &open, 0), (Some(Refusal::EpochNotMatch { .. }), _)));
    let open = order(&mut cluster, None);
    assert!(matches!(ask(&mut cluster, &open, 0), (None, None)));
}

#[test]
fn it_stays_closed_whoever_leads_and_after_a_crash() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    let closed = order(&mut cluster, Some(7));
    cluster.isolated.insert(leader);
    cluster.elect(Some(leader));
    assert!(is_closed(ask(&mut cluster, &closed, 0)));
    cluster.isolated.clear();
    for store in 1..=3 {
        cluster.crash(store, 0);
    }
    for store in 1..=3 {
        cluster.start(store);
        assert_eq!(region(&mut cluster, store), closed);
    }
    cluster.elect(None);
    assert!(is_closed(ask(&mut cluster, &closed, 0)));
}

#[test]
fn all_parts_of_a_closed_region_are_closed() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    let closed = order(&mut cluster, Some(7));
    let splitting = cluster.admin(header_of(&closed, leader), split_at(&["g"]));
    cluster.settle();
    for part in parts(&splitting) {
        assert!(is_closed(ask(&mut cluster, &part, 0)), "{part:?}");
    }
}

#[test]
fn a_write_that_was_let_in_before_does_not_come_behind_the_closing() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    cluster.must_put("a", "before");
    let header = cluster.header(leader);
    // The next leader has the command in its log, and does not know that the region is closed.
    cluster.lazy.extend((1..=3).filter(|store| *store != leader));
    let closing = cluster.admin(header, command(Some(7)));
    cluster.settle();
    assert!(closing.given().is_ok());
    cluster.isolated.insert(leader);
    let slow = cluster.elect(Some(leader));
    let answer = cluster.write(cluster.header(slow), vec![put("a", "behind")]);
    cluster.settle();
    assert!(answer.take().is_none(), "it is proposed");
    cluster.lazy.clear();
    cluster.settle();
    assert!(matches!(answer.error(), Refusal::EpochNotMatch { .. }));
}

#[test]
fn a_lagging_leader_does_not_deny_that_the_region_is_closed() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    cluster.must_put("a", "before");
    cluster.lazy.extend((1..=3).filter(|store| *store != leader));
    order(&mut cluster, Some(7));
    cluster.isolated.insert(leader);
    let lagging = cluster.elect(Some(leader));
    let read = cluster.read(RequestHeader { flashback: 7, ..cluster.header(lagging) });
    cluster.settle();
    cluster.lazy.clear();
    cluster.settle();
    assert!(matches!(read.given().err(), Some(Refusal::EpochNotMatch { .. })));
}

/// No replica could decode such an entry.
#[test]
fn a_command_without_its_body_is_rejected_before_it_is_proposed() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    for start_ts in [Some(7), None] {
        let request = AdminRequest { cmd_type: command(start_ts).cmd_type, ..Default::default() };
        let response = cluster.admin(cluster.header(leader), request);
        cluster.settle();
        let refusal = response.given().unwrap_err();
        assert!(matches!(&refusal, Refusal::AdminRefused { reason, .. } if reason.contains("incomplete")), "{refusal}");
        cluster.must_put("a", "1");
    }
}
