use prost::Message;
use proto::{
    eraftpb::{ConfChangeType, ConfChangeV2, Entry, EntryType},
    metapb::{Peer, PeerRole, Region, RegionEpoch},
    raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest, ChangePeerV2Request, RaftCmdRequest},
};
use raft_core::membership::{Change, Changer, Configuration};

use super::*;
use crate::{error::Error, refusal::Refusal};

const ADD: ConfChangeType = ConfChangeType::AddNode;
const LEARN: ConfChangeType = ConfChangeType::AddLearnerNode;
const REMOVE: ConfChangeType = ConfChangeType::RemoveNode;

fn peer(id: u64, store_id: u64) -> Peer {
    Peer { id, store_id, ..Default::default() }
}

/// Voters 11, 12, ... on stores 1, 2, ...
fn region(voters: u64) -> Region {
    let region_epoch = Some(RegionEpoch { conf_ver: 5, version: 9 });
    Region { id: 7, region_epoch, peers: (1..=voters).map(|i| peer(10 + i, i)).collect(), ..Default::default() }
}

fn change(change_type: ConfChangeType, id: u64, store_id: u64) -> ChangePeerRequest {
    ChangePeerRequest { change_type: change_type as i32, peer: Some(peer(id, store_id)) }
}

fn after(region: &Region, changes: &[(ConfChangeType, u64, u64)]) -> Result<Region, Refusal> {
    region_after(region, &changes.iter().map(|(kind, id, store)| change(*kind, *id, *store)).collect::<Vec<_>>())
}

fn roles(region: &Region) -> Vec<(u64, PeerRole)> {
    region.peers.iter().map(|peer| (peer.id, peer.role())).collect()
}

fn epoch(region: &Region) -> (u64, u64) {
    region.region_epoch.map(|epoch| (epoch.conf_ver, epoch.version)).unwrap()
}

#[test]
fn a_simple_conf_change_increases_conf_ver_by_one_3b() {
    use PeerRole::{Learner, Voter};
    let mut now = Region { start_key: "c".into(), end_key: "t".into(), ..region(2) };
    let first = now.clone();
    let steps = [
        ((LEARN, 13, 3), vec![(11, Voter), (12, Voter), (13, Learner)]),
        ((ADD, 13, 3), vec![(11, Voter), (12, Voter), (13, Voter)]),
        ((LEARN, 11, 1), vec![(11, Learner), (12, Voter), (13, Voter)]),
        ((REMOVE, 11, 1), vec![(12, Voter), (13, Voter)]),
        ((ADD, 21, 1), vec![(12, Voter), (13, Voter), (21, Voter)]),
        ((REMOVE, 12, 2), vec![(13, Voter), (21, Voter)]),
    ];
    for (at, (step, expected)) in steps.into_iter().enumerate() {
        now = after(&now, &[step]).unwrap();
        assert_eq!(
            (roles(&now), epoch(&now)),
            (expected, (6 + at as u64, 9)),
            "wrong roles or (conf_ver, version) after {step:?}"
        );
    }
    let rest = Region { peers: first.peers.clone(), region_epoch: first.region_epoch, ..now };
    assert_eq!(rest, first, "only the peers and conf_ver may change");
}

#[test]
fn several_changes_enter_a_joint_configuration_and_none_leaves_it_3b() {
    use PeerRole::{DemotingVoter, IncomingVoter, Learner, Voter};
    let joint = after(&region(2), &[(ADD, 13, 3), (LEARN, 12, 2)]).unwrap();
    assert_eq!(
        roles(&joint),
        [(11, Voter), (12, DemotingVoter), (13, IncomingVoter)],
        "wrong roles in the joint configuration"
    );
    assert_eq!(epoch(&joint), (7, 9), "conf_ver must increase by the number of changes, and version must stay");
    assert!(after(&joint, &[(REMOVE, 11, 1)]).is_err(), "a joint configuration must be left before the next change");
    let left = after(&joint, &[]).unwrap();
    assert_eq!(roles(&left), [(11, Voter), (12, Learner), (13, Voter)], "wrong roles after the joint configuration");
    assert_eq!(epoch(&left), (9, 9), "conf_ver must increase by the number of peers whose role changes");
    assert!(after(&left, &[]).is_err(), "only a joint configuration can be left");
    after(&region(1), &[(ADD, 12, 2), (LEARN, 11, 1)]).expect("an IncomingVoter may replace the last voter");
}

#[test]
fn invalid_conf_changes_are_rejected_3b() {
    let wrong: &[&[(ConfChangeType, u64, u64)]] = &[
        &[(ADD, 12, 2)],
        &[(ADD, 22, 2)],
        &[(ADD, 12, 3)],
        &[(LEARN, 22, 2)],
        &[(REMOVE, 13, 3)],
        &[(REMOVE, 22, 2)],
        &[(ADD, 0, 3)],
        &[(ADD, 13, 0)],
        &[(ADD, 13, 3), (REMOVE, 12, 2)],
        &[(LEARN, 13, 3), (ADD, 13, 3)],
        &[(LEARN, 13, 3), (LEARN, 14, 4)],
        &[(LEARN, 11, 1), (LEARN, 12, 2)],
    ];
    for changes in wrong {
        match after(&region(2), changes) {
            Err(Refusal::AdminRefused { .. }) => {}
            other => panic!("voters 11 and 12 must reject {changes:?}, as (type, peer, store), but got {other:?}"),
        }
    }
    assert!(after(&region(1), &[(REMOVE, 11, 1)]).is_err(), "the last voter must not be removed");
}

/// The region's roles and raft-core's configuration, computed apart from each other, say the same after any accepted changes.
#[test]
fn the_region_and_the_configuration_of_raft_agree() {
    let menu = |store: u64| [(ADD, 10 + store, store), (LEARN, 10 + store, store), (REMOVE, 10 + store, store)];
    let singles: Vec<_> = (1..=4).flat_map(menu).collect();
    let mut choices: Vec<Vec<_>> = singles.iter().map(|one| vec![*one]).collect();
    choices.extend(singles.iter().flat_map(|a| singles.iter().map(|b| vec![*a, *b])));
    choices.push(Vec::new());
    let (mut seen, mut todo) = (Vec::new(), vec![region(2)]);
    while let Some(now) = todo.pop() {
        let known = roles(&now);
        if seen.contains(&known) {
            continue;
        }
        seen.push(known);
        let configuration = Configuration::from_conf_state(&conf_state(&now));
        for changes in &choices {
            let requests: Vec<_> = changes.iter().map(|(kind, id, store)| change(*kind, *id, *store)).collect();
            let Ok(next) = region_after(&now, &requests) else { continue };
            let raft = encode(&command(requests)).unwrap().into_v2();
            let expected = Changer::new(&configuration).apply(&raft).unwrap();
            assert_eq!(Configuration::from_conf_state(&conf_state(&next)), expected, "{changes:?} in {now:?}");
            todo.push(next);
        }
    }
    assert!(seen.len() > 30, "{} regions", seen.len());
}

fn command(changes: Vec<ChangePeerRequest>) -> RaftCmdRequest {
    let change_peer_v2 = Some(ChangePeerV2Request { changes });
    let request = AdminRequest { cmd_type: AdminCmdType::ChangePeerV2 as i32, change_peer_v2, ..Default::default() };
    RaftCmdRequest { admin_request: Some(request), ..Default::default() }
}

fn older_command(change: ChangePeerRequest) -> RaftCmdRequest {
    let cmd_type = AdminCmdType::ChangePeer as i32;
    let request = AdminRequest { cmd_type, change_peer: Some(change), ..Default::default() };
    RaftCmdRequest { admin_request: Some(request), ..Default::default() }
}

fn entry(change: &Change) -> Entry {
    let (entry_type, data) = match change {
        Change::V1(change) => (EntryType::EntryConfChange, change.encode_to_vec()),
        Change::V2(change) => (EntryType::EntryConfChangeV2, change.encode_to_vec()),
    };
    Entry { entry_type: entry_type as i32, data: data.into(), index: 41, ..Default::default() }
}

#[test]
fn encode_keeps_the_changes_and_the_command() {
    use proto::eraftpb::ConfChangeTransition::{Auto, Explicit};
    for (mut command, form, changes) in [
        (older_command(change(REMOVE, 12, 2)), None, vec![(REMOVE, 12)]),
        (command(Vec::new()), Some(Auto), Vec::new()),
        (command(vec![change(LEARN, 13, 3)]), Some(Auto), vec![(LEARN, 13)]),
        (command(vec![change(ADD, 13, 3), change(LEARN, 12, 2)]), Some(Explicit), vec![(ADD, 13), (LEARN, 12)]),
    ] {
        command.header.get_or_insert_default().region_epoch = region(2).region_epoch;
        let encoded = encode(&command).expect("the command is a conf change");
        let transition = if let Change::V2(change) = &encoded { Some(change.transition()) } else { None };
        assert_eq!(transition, form, "wrong transition for {changes:?}; None stands for Change::V1");
        let encoded = encoded.into_v2();
        let actual = Vec::from_iter(encoded.changes.iter().map(|it| (it.change_type(), it.node_id)));
        assert_eq!(actual, changes, "wrong changes, as (type, peer)");
        assert_eq!(RaftCmdRequest::decode(encoded.context), Ok(command), "the context must be the whole command");
    }
}

#[test]
fn a_conf_change_is_encoded_in_the_form_that_raft_needs_and_decoded_again() {
    use proto::eraftpb::ConfChangeTransition::{Auto, Explicit};
    for (case, command, expected) in [
        ("ChangePeer", older_command(change(REMOVE, 12, 2)), None),
        ("ChangePeerV2 with one change", command(vec![change(LEARN, 13, 3)]), Some(Auto)),
        ("ChangePeerV2 with two changes", command(vec![change(ADD, 13, 3), change(LEARN, 12, 2)]), Some(Explicit)),
        ("ChangePeerV2 without changes", command(Vec::new()), Some(Auto)),
    ] {
        let change = encode(&command).unwrap();
        let transition = if let Change::V2(change) = &change { Some(change.transition()) } else { None };
        assert_eq!(transition, expected, "wrong transition for {case}; None stands for Change::V1");
        let decoded = decode(&entry(&change)).map_err(|error| error.to_string());
        assert_eq!(decoded, Ok((command, change.into_v2())), "decode must return what encode made of {case}");
    }
    assert!(encode(&RaftCmdRequest::default()).is_none());
}

#[test]
fn a_conf_change_entry_without_its_own_command_is_corrupted() {
    let add = |ids: &[u64]| command(ids.iter().map(|id| change(ADD, *id, id % 10)).collect());
    let no_conf_change = RaftCmdRequest { admin_request: Some(AdminRequest::default()), ..Default::default() };
    for (case, proposed, context) in [
        ("is empty", add(&[13]), Vec::new()),
        ("does not decode", add(&[13]), vec![0xff]),
        ("names another peer", add(&[13]), add(&[14]).encode_to_vec()),
        ("has another change type", add(&[13]), command(vec![change(LEARN, 13, 3)]).encode_to_vec()),
        ("has another order", add(&[13, 14]), add(&[14, 13]).encode_to_vec()),
        ("has fewer changes", add(&[13, 14]), add(&[13]).encode_to_vec()),
        ("has more changes", add(&[13]), add(&[13, 14]).encode_to_vec()),
        ("is no conf change", add(&[]), no_conf_change.encode_to_vec()),
    ] {
        let broken = ConfChangeV2 { context: context.into(), ..encode(&proposed).unwrap().into_v2() };
        let result = decode(&entry(&Change::V2(broken)));
        assert!(matches!(result, Err(Error::Corrupted(_))), "a context that {case} must be Corrupted, got {result:?}");
    }
    assert!(decode(&Entry::default()).is_err(), "an entry that is no conf change must be an error");
}
