//! Locks that only the leader has: they are in the log before somebody else leads.

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use proto::kvrpcpb::{self, Mutation, Op, PessimisticLockRequest};
use raftstore::{RaftStorage, store::Layout};
use storage::{
    Cf, Reader,
    mvcc::Key,
    raw::{Limits, Unlimited},
    txn::TxnStore,
};

use crate::{common::Cluster, transfer::transfer_to};

/// Locks a key for a transaction. The cluster works until that is done.
fn lock(cluster: &mut Cluster, leader: u64, key: &'static str) {
    let (router, header) = (cluster.store(leader).parts.as_ref().unwrap().router.clone(), cluster.header(leader));
    let ctx = kvrpcpb::Context {
        region_id: header.region_id,
        region_epoch: Some(header.epoch),
        peer: Some(header.peer),
        ..Default::default()
    };
    let mutation = Mutation { op: Op::PessimisticLock as i32, key: key.into(), ..Default::default() };
    let request = PessimisticLockRequest {
        mutations: vec![mutation],
        primary_lock: key.into(),
        start_version: 5,
        for_update_ts: 5,
        min_commit_ts: 1,
        ..Default::default()
    };
    let store = TxnStore::new(RaftStorage::new(router), Limits::default());
    let mut locking = pin!(store.run(&ctx, request, &Unlimited));
    let answer = loop {
        match locking.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => break answer,
            Poll::Pending => cluster.settle(),
        }
    };
    assert_eq!((answer.errors, answer.region_error), (Vec::new(), None));
}

fn written(cluster: &mut Cluster, store: u64, key: &str) -> Option<Bytes> {
    let encoded = Key::new(key.as_bytes()).encoded().clone();
    cluster.store(store).engines.kv.get(Cf::Lock, &encoded).unwrap()
}

#[test]
fn the_next_leader_has_the_locks_of_the_one_that_hands_over() {
    let mut cluster = Cluster::new(Layout::default());
    let leader = cluster.elect(None);
    lock(&mut cluster, leader, "a");
    assert_eq!(written(&mut cluster, leader, "a"), None, "it is in memory");
    let next = leader % 3 + 1;
    let answer = cluster.admin(cluster.header(leader), transfer_to(cluster.header(next).peer));
    cluster.settle();
    assert!(answer.given().is_ok());
    assert_eq!(cluster.leader(), Some(next));
    assert!(written(&mut cluster, next, "a").is_some());
}
