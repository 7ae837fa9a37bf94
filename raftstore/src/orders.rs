//! Turns the scheduler's operator steps into admin commands.
//!
//! A step names its epoch and its peer, so a stale one is rejected. The scheduler repeats it in every heartbeat
//! response until it sees the effect, and never waits for the command's result.

use std::ops::ControlFlow;

use proto::{
    pdpb::{ChangePeer, RegionHeartbeatResponse},
    raft_cmdpb::{
        AdminCmdType, AdminRequest, BatchSplitRequest, ChangePeerRequest, ChangePeerV2Request, SplitRequest,
        TransferLeaderRequest,
    },
};

use crate::{command::RequestHeader, ext::hooks};

/// The admin command for the operator step in a heartbeat response, if it has one.
pub fn command_of(response: RegionHeartbeatResponse) -> Option<(RequestHeader, AdminRequest)> {
    let header = RequestHeader {
        region_id: response.region_id,
        epoch: response.region_epoch.unwrap_or_default(),
        peer: response.target_peer.unwrap_or_default(),
        ..Default::default()
    };
    let request = if let Some(transfer) = response.transfer_leader {
        let transfer_leader = Some(TransferLeaderRequest { peer: transfer.peer, peers: transfer.peers });
        AdminRequest { cmd_type: AdminCmdType::TransferLeader as i32, transfer_leader, ..Default::default() }
    } else if let ControlFlow::Break(request) = hooks::command_of(&response) {
        request?
    } else if let Some(change) = response.change_peer {
        let change_peer = Some(change_of(change));
        AdminRequest { cmd_type: AdminCmdType::ChangePeer as i32, change_peer, ..Default::default() }
    } else if let Some(split) = response.split_region {
        // Without keys the region is split in the middle.
        let requests = split.keys.into_iter().map(|split_key| SplitRequest { split_key, ..Default::default() });
        let splits = Some(BatchSplitRequest { requests: requests.collect(), ..Default::default() });
        AdminRequest { cmd_type: AdminCmdType::BatchSplit as i32, splits, ..Default::default() }
    } else {
        let changes = response.change_peer_v2?.changes.into_iter().map(change_of).collect();
        let change_peer_v2 = Some(ChangePeerV2Request { changes });
        AdminRequest { cmd_type: AdminCmdType::ChangePeerV2 as i32, change_peer_v2, ..Default::default() }
    };
    Some((header, request))
}

fn change_of(change: ChangePeer) -> ChangePeerRequest {
    ChangePeerRequest { change_type: change.change_type, peer: change.peer }
}

#[cfg(test)]
mod tests {
    use proto::{
        eraftpb::ConfChangeType,
        metapb::{Peer, RegionEpoch},
        pdpb::{ChangePeerV2, Merge, SplitRegion, TransferLeader},
    };

    use super::*;

    #[test]
    fn each_order_becomes_the_command_for_the_epoch_and_the_peer_it_was_made_for() {
        let peer = |id: u64| Peer { id, store_id: id, ..Default::default() };
        let change = |id: u64| ChangePeer { peer: Some(peer(id)), change_type: ConfChangeType::RemoveNode as i32 };
        let epoch = RegionEpoch { conf_ver: 4, version: 2 };
        let region_epoch = Some(epoch);
        let response =
            RegionHeartbeatResponse { region_id: 7, region_epoch, target_peer: Some(peer(1)), ..Default::default() };
        assert!(command_of(response.clone()).is_none(), "nothing is ordered");
        let transfer_leader = Some(TransferLeader { peer: Some(peer(2)), ..Default::default() });
        let (header, request) = command_of(RegionHeartbeatResponse { transfer_leader, ..response.clone() }).unwrap();
        assert_eq!((header.region_id, header.epoch, header.peer), (7, epoch, peer(1)));
        assert_eq!(request.transfer_leader.unwrap().peer, Some(peer(2)));
        let (_, request) =
            command_of(RegionHeartbeatResponse { change_peer: Some(change(3)), ..response.clone() }).unwrap();
        assert_eq!((request.cmd_type(), request.change_peer.unwrap().peer), (AdminCmdType::ChangePeer, Some(peer(3))));
        let split_region = Some(SplitRegion { keys: vec!["k".into()], ..Default::default() });
        let (_, request) = command_of(RegionHeartbeatResponse { split_region, ..response.clone() }).unwrap();
        assert_eq!(request.splits.unwrap().requests[0].split_key, "k");
        let split_region =
            Some(SplitRegion { policy: proto::extpb::CheckPolicyExt::Assign as i32, ..Default::default() });
        let (_, request) = command_of(RegionHeartbeatResponse { split_region, ..response.clone() }).unwrap();
        assert_eq!(request, crate::ext::keyspace::command());
        let change_peer_v2 = Some(ChangePeerV2 { changes: vec![change(3), change(4)] });
        let (_, request) = command_of(RegionHeartbeatResponse { change_peer_v2, ..response }).unwrap();
        assert_eq!(request.change_peer_v2.unwrap().changes.len(), 2);
    }

    #[test]
    fn a_conf_change_ranks_below_a_merge_and_above_an_assignment() {
        let split_region =
            Some(SplitRegion { policy: proto::extpb::CheckPolicyExt::Assign as i32, ..Default::default() });
        let response =
            RegionHeartbeatResponse { change_peer: Some(ChangePeer::default()), split_region, ..Default::default() };
        let chosen =
            |merge| command_of(RegionHeartbeatResponse { merge, ..response.clone() }).map(|it| it.1.cmd_type());
        assert_eq!(chosen(None), Some(AdminCmdType::ChangePeer));
        assert_eq!(chosen(Some(Merge { target: Some(Default::default()) })), Some(AdminCmdType::PrepareMerge));
        assert_eq!(chosen(Some(Merge { target: None })), None);
    }
}
