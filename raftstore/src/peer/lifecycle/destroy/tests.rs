//! The verdicts on messages.

use super::*;
use crate::fixture::{Fixture, envelope, region};

#[test]
fn a_message_is_judged_by_its_peer_ids_and_its_conf_ver_3b() {
    // The sender, the addressee, the sender's conf_ver and is_tombstone; the verdicts with and without a region.
    for (from, to, conf_ver, is_tombstone, expected) in [
        (12, 31, 7, false, ["Destroy", "Destroy"]),
        (14, 31, 7, false, ["CheckMembership", "Destroy"]),
        (12, 11, 5, false, ["Drop", "Drop"]),
        (12, 11, 6, true, ["Drop", "Drop"]),
        (12, 21, 6, true, ["Destroy", "Destroy"]),
        (14, 21, 6, true, ["CheckMembership", "Destroy"]),
        (12, 21, 5, true, ["Drop", "Drop"]),
        (12, 21, 4, true, ["Drop", "Drop"]),
        (14, 21, 4, false, ["NotifySender", "Handle"]),
        (12, 21, 4, false, ["Handle", "Handle"]),
        (14, 21, 0, false, ["Handle", "Handle"]),
        (14, 21, 6, false, ["Handle", "Handle"]),
    ] {
        let sent = RaftMessage { is_tombstone, ..envelope(MessageType::MsgHeartbeat, from, to, conf_ver) };
        let mut uninitialized = Fixture::new().uninitialized(21);
        uninitialized.membership.seen_conf_ver = 5;
        let peers = [
            ("with the members 21, 12, 13", Fixture::new().load(&region(&[21, 12, 13]))),
            ("uninitialised", uninitialized),
        ];
        for ((state, peer), expected) in peers.into_iter().zip(expected) {
            let actual = match peer.verdict(&sent) {
                Verdict::Handle => "Handle",
                Verdict::Drop(_) => "Drop",
                Verdict::Destroy(_) => "Destroy",
                Verdict::CheckMembership => "CheckMembership",
                Verdict::NotifySender => "NotifySender",
            };
            assert_eq!(
                actual, expected,
                "wrong verdict of peer 21 ({state}, conf_ver 5) on a message from peer {from} to peer {to} with \
                 conf_ver {conf_ver} and is_tombstone {is_tombstone}"
            );
        }
    }
}
