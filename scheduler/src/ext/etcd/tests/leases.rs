//! Leases in time.

use proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest};

use super::*;
use crate::ext::etcd::MAX_TTL;

fn grant(etcd: &mut Etcd<MemEngine>, id: i64, ttl: i64, now_ms: u64) -> Result<i64> {
    etcd.grant(&LeaseGrantRequest { id, ttl }, now_ms).map(|granted| granted.ttl)
}

#[test]
fn a_lease_ends_with_its_keys_when_nobody_renews_it() {
    let mut etcd = new();
    assert_eq!(grant(&mut etcd, 1, 10, 1_000).unwrap(), 10);
    etcd.put(&PutRequest { lease: 1, ..put("k/a", "") }).unwrap();
    etcd.put(&PutRequest { lease: 1, ..put("k/b", "") }).unwrap();
    etcd.put(&put("k/b", "its own now")).unwrap();
    let left = etcd.time_to_live(&LeaseTimeToLiveRequest { id: 1, keys: true }, 5_000);
    assert_eq!((left.ttl, left.granted_ttl, left.keys), (6, 10, vec!["k/a".into()]));

    assert_eq!(etcd.keep_alive(1, 9_000).ttl, 10);
    assert!(etcd.overdue(18_999).is_empty());
    assert_eq!(etcd.overdue(19_000), [1]);
    // Its owner comes back in the last moment.
    etcd.keep_alive(1, 19_000);
    etcd.expire(1, 19_001).unwrap();
    assert_eq!(found(&etcd, &prefix("k/")), ["k/a", "k/b"]);
    etcd.expire(1, 29_000).unwrap();
    assert_eq!(found(&etcd, &prefix("k/")), ["k/b"]);
    assert_eq!(etcd.keep_alive(1, 29_000).ttl, 0);
    assert_eq!(etcd.time_to_live(&LeaseTimeToLiveRequest { id: 1, keys: true }, 0).ttl, -1);
    assert_eq!(refusal(etcd.revoke(1)), Refusal::LeaseNotFound);
}

#[test]
fn who_takes_over_gives_every_lease_its_whole_time() {
    let engine = MemEngine::new();
    let mut etcd = open(&engine);
    grant(&mut etcd, 1, 10, 0).unwrap();
    etcd.put(&PutRequest { lease: 1, ..put("k/a", "") }).unwrap();
    let mut etcd = Etcd::open(engine.crash(0), 9_999).unwrap();
    assert!(etcd.overdue(19_998).is_empty());
    assert_eq!(etcd.overdue(19_999), [1]);
    etcd.expire(1, 19_999).unwrap();
    assert!(found(&etcd, &prefix("k/")).is_empty(), "its keys are known again");
}

#[test]
fn times_and_ids_of_leases_have_limits() {
    let mut etcd = new();
    assert_eq!(grant(&mut etcd, 1, -5, 0).unwrap(), 2, "shorter ones could not be renewed in time");
    assert_eq!(grant(&mut etcd, -7, MAX_TTL, 0).unwrap(), MAX_TTL);
    assert_eq!(refusal(grant(&mut etcd, 2, MAX_TTL + 1, 0)), Refusal::TtlTooLarge);
    assert_eq!(refusal(grant(&mut etcd, 1, 5, 0)), Refusal::LeaseExists);
    assert_eq!(refusal(grant(&mut etcd, 0, 5, 0)), Refusal::LeaseNotFound);
    assert_eq!(etcd.leases().leases.len(), 2);
}

#[test]
fn a_lease_cannot_be_renewed_while_its_expiry_is_committed() {
    let mut etcd = new();
    grant(&mut etcd, 1, 10, 0).unwrap();
    let deadlines = &etcd.leases.deadlines;
    assert!(deadlines.begin_expiry(1, 10_000));
    assert_eq!(deadlines.renew(1, 10_000), None);
    deadlines.cancel_expiry(1);
    assert_eq!(deadlines.renew(1, 10_000), Some(10));
}
