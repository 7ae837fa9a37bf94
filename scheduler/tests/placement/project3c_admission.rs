//! Project 3C, first part: heartbeats that contradict the region map, and what an accepted heartbeat writes to disk.
//!
//! The map has regions 1, 2 and 3, divided at the keys `000001` and `000002`, all at version 2.

use proto::pdpb::RegionHeartbeatRequest;
use scheduler::state::{Admission, Error, RegionInfo};

use crate::obedient::{Park, region, report};

fn park() -> Park {
    Park::new(1, 1, &vec![vec![1]; 3])
}

/// A heartbeat of region `id` with this range and version.
fn heartbeat(id: u64, range: (&str, &str), version: u64) -> RegionHeartbeatRequest {
    let mut meta = region(id, range, &[1]);
    meta.region_epoch.as_mut().unwrap().version = version;
    report(&meta, 10)
}

fn admit(park: &Park, heartbeat: RegionHeartbeatRequest) -> Result<Admission, Error> {
    park.cluster.regions().admit(&RegionInfo::from_heartbeat(heartbeat).unwrap())
}

#[test]
fn region_with_unknown_term_3c() {
    let mut park = park();
    let in_term = |term| RegionHeartbeatRequest { term, ..heartbeat(1, ("", "000001"), 2) };
    park.cluster.region_heartbeat(in_term(5)).expect("a heartbeat with a higher term must be accepted");
    let result = admit(&park, in_term(0));
    assert!(result.is_ok(), "term 0 means unknown, so the heartbeat must be accepted, but the result is {result:?}");
}

#[test]
fn region_moved_3c() {
    let result = admit(&park(), heartbeat(1, ("000002", ""), 3));
    assert!(
        matches!(result, Err(Error::Moved { region_id: 1, .. })),
        "a range that shares no key with the region's known range must give Error::Moved, not {result:?}"
    );
    let result = admit(&park(), heartbeat(1, ("000002", ""), 1));
    assert!(matches!(result, Err(Error::StaleRegion { .. })), "a lower version is stale in any range, not {result:?}");
}

#[test]
fn region_overlap_3c() {
    let with_version = |version| admit(&park(), heartbeat(9, ("000001", "000002"), version));
    let (older, same) = (with_version(1), with_version(2));
    assert!(
        matches!(older, Err(Error::StaleRegion { .. })),
        "overlapping a region with a higher version must give Error::StaleRegion, not {older:?}"
    );
    assert!(
        matches!(same, Err(Error::Overlap { region_id: 9, known_id: 2, version: 2 })),
        "region 9 overlaps region 2 at the same version 2, which must give Error::Overlap, not {same:?}"
    );

    let mut park = park();
    let mut second = RegionHeartbeatRequest { term: 9, ..heartbeat(2, ("000001", "000002"), 4) };
    second.region.as_mut().unwrap().region_epoch.as_mut().unwrap().conf_ver = 9;
    park.cluster.region_heartbeat(second).expect("a newer heartbeat must be accepted");
    let merged = |version| admit(&park, RegionHeartbeatRequest { term: 1, ..heartbeat(1, ("", "000002"), version) });
    let (older, newer) = (merged(3), merged(5));
    assert!(
        matches!(older, Err(Error::StaleRegion { .. })),
        "a known region of version 3 that overlaps one of version 4 must give Error::StaleRegion, not {older:?}"
    );
    assert!(newer.is_ok(), "another region's conf_ver and term must not be compared, but the result is {newer:?}");
}

#[test]
fn region_meta_changed_3c() {
    for (heartbeat, displaced, meta_changed, case) in [
        (heartbeat(1, ("", "000001"), 2), vec![], false, "an unchanged region needs no disk write"),
        (heartbeat(1, ("", "000001"), 3), vec![], true, "a new epoch must be written to disk"),
        (heartbeat(1, ("", "0"), 2), vec![], true, "any change of the metadata must be written to disk"),
        (heartbeat(1, ("", "000002"), 3), vec![2], true, "a merge displaces its source, and must be written to disk"),
        (
            heartbeat(9, ("000002", "5"), 3),
            vec![3],
            true,
            "a new region displaces its parent, and must be written to disk",
        ),
    ] {
        let (admission, expected) = (admit(&park(), heartbeat), Admission { displaced, meta_changed });
        assert!(admission.as_ref().ok() == Some(&expected), "{case}: expected {expected:?}, but got {admission:?}");
    }
    let mut displaced = admit(&park(), heartbeat(2, ("", ""), 4)).expect("its version is the highest").displaced;
    displaced.sort_unstable();
    assert_eq!(displaced, [1, 3], "region 2 now has all keys, so it displaces both other regions");
}
