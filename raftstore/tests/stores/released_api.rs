//! Uses the crate as a program written for release 97be2a8 does.

#![allow(deprecated)]

use std::any::TypeId;

use raftstore::message::{self, PeerMessage};
use raftstore::{Error, Refusal, batch, log_writer, snapshot, store, worker};
use storage::MemEngine;

use crate::common::Network;
use crate::split::cluster;

#[test]
fn report_reaches_only_a_region_of_the_store() {
    let (mut cluster, leader) = cluster();
    let region_id = cluster.regions[0].id;
    let parts: &store::StoreParts<MemEngine, Network> = cluster.store(leader).parts.as_ref().unwrap();
    let status = || PeerMessage::SnapshotStatus { to_peer: 999, ok: true };
    parts.router.report(region_id, status()).unwrap();
    assert!(matches!(parts.router.report(999, status()), Err(Refusal::RegionNotFound { region_id: 999 })));
}

#[test]
fn a_store_error_is_not_a_region_error() {
    let error = Error::Corrupted("bad record".to_owned());
    assert!(!error.is_retryable() && !error.is_deterministic());
    assert_eq!(error.to_region_error(), None);
}

#[test]
fn former_paths_name_the_moved_types() {
    assert_eq!(TypeId::of::<batch::Ready<MemEngine>>(), TypeId::of::<batch::ReadyMailbox<MemEngine>>());
    assert_eq!(TypeId::of::<log_writer::PersistTask>(), TypeId::of::<message::PersistTask>());
    assert_eq!(TypeId::of::<worker::GenerateTask<()>>(), TypeId::of::<message::GenerateTask<()>>());
    assert_eq!(TypeId::of::<worker::LogGcTask>(), TypeId::of::<message::LogGcTask>());
    assert_eq!(TypeId::of::<worker::SplitCheckTask>(), TypeId::of::<message::SplitCheckTask>());
    assert_eq!(TypeId::of::<worker::RestoreTask>(), TypeId::of::<snapshot::RestoreTask>());
    assert_eq!(TypeId::of::<worker::Ticket>(), TypeId::of::<snapshot::Ticket>());
}
