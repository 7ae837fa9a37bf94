//! Tests of the adapters that convert values.

use storage::MemEngine;

use super::{Duty, Recovered, recover};
use crate::state::tests::{CLUSTER_ID, led, open, peer, region};
use crate::state::{Admission, RegionInfo, RegionTree};

#[test]
fn each_duty_finds_its_replica() {
    let info = RegionInfo { pending_peers: [peer(1, 3)].into(), ..led(region(1, ("", ""), (1, 1), &[1, 2, 3])) };
    let mut tree = RegionTree::default();
    tree.put(info.clone(), &Admission::default());
    for (store_id, duty) in [(1, Duty::Leads), (2, Duty::Follows), (3, Duty::Lags)] {
        assert_eq!(info.duty_of(&peer(1, store_id)), duty);
        assert_eq!(tree.on_store(store_id, duty, 0).count(), 1);
    }
}

#[test]
fn a_recovery_without_gc_state_discards_no_history() {
    let (engine, regions) = (MemEngine::new(), vec![region(1, ("", "m"), (1, 1), &[1])]);
    let found = Recovered { cluster_id: CLUSTER_ID, regions, timestamp_ms: 7_000, ..Recovered::default() };
    recover(engine.clone(), found.clone(), false).expect_err("there is a gap");
    assert_eq!(recover(engine.clone(), found.clone(), true).unwrap(), found.regions);
    assert_eq!(open(&engine).txn_safe_point(None, 1).unwrap(), 0);
}
