//! Formats regions, epochs and peers for log lines and error messages.

use bytes::Bytes;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch};

/// `version 2, conf_ver 3`.
pub(crate) fn epoch(epoch: Option<RegionEpoch>) -> String {
    let epoch = epoch.unwrap_or_default();
    format!("version {}, conf_ver {}", epoch.version, epoch.conf_ver)
}

/// `peer 5 on store 1`, followed by the role unless the peer is a plain voter.
pub fn peer(peer: Option<&Peer>) -> String {
    let Some(peer) = peer else { return "none".to_owned() };
    let role = match peer.role() {
        PeerRole::Voter => "",
        PeerRole::Learner => " (learner)",
        PeerRole::IncomingVoter => " (incoming voter)",
        PeerRole::DemotingVoter => " (demoting voter)",
    };
    format!("peer {} on store {}{role}", peer.id, peer.store_id)
}

/// A list of [`peer`]s.
pub(crate) fn peers(peers: &[Peer]) -> String {
    peers.iter().map(Some).map(peer).collect::<Vec<_>>().join(", ")
}

/// `["a", "b")`. An empty end key is unbounded.
fn range(start: &[u8], end: &[u8]) -> String {
    format!("[\"{}\", \"{}\")", start.escape_ascii(), end.escape_ascii())
}

/// A list of key ranges.
pub(crate) fn ranges(ranges: &[(Bytes, Bytes)]) -> String {
    ranges.iter().map(|(start, end)| range(start, end)).collect::<Vec<_>>().join(", ")
}

/// `region 4 ["a", "b") (version 2, conf_ver 3)`.
pub(crate) fn region(region: &Region) -> String {
    format!("region {} {} ({})", region.id, range(&region.start_key, &region.end_key), epoch(region.region_epoch))
}

/// A list of [`region`]s.
pub(crate) fn regions(regions: &[Region]) -> String {
    regions.iter().map(region).collect::<Vec<_>>().join(", ")
}
