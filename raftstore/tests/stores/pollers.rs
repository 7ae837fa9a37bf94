//! Pollers that write the log for themselves, and how they flush the transport.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use proto::metapb::Region;
use proto::raft_serverpb::{RaftMessage, StoreIdent};
use raftstore::{
    Config, Engines, StoreParts, Transport, Write, WriteCommand,
    poller::Round,
    snapshot::{MemDir, SnapshotStore},
    store::{Layout, bootstrap},
};
use storage::MemEngine;

use crate::common::{Reports, logger, put};
use crate::split::header_of;

type Interruption = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// Lets something happen when a poller has handled its peers, and not written anything yet.
#[derive(Clone, Default)]
struct Interrupted(Interruption);

impl Transport for Interrupted {
    fn send(&mut self, _: RaftMessage) {}

    fn flush(&mut self) {
        let interruption = self.0.lock().unwrap().take();
        if let Some(interruption) = interruption {
            interruption();
        }
    }
}

/// Records that a batch was flushed.
#[derive(Clone, Default)]
struct BatchedFlush(Arc<AtomicBool>);

impl Transport for BatchedFlush {
    fn send(&mut self, _: RaftMessage) {}

    fn flush(&mut self) {}

    fn flush_batched(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn start<T: Transport>(engines: &Engines<MemEngine>, transport: T) -> StoreParts<MemEngine, T> {
    let layout = Layout { pollers: 2, log_writer: false, ..Layout::default() };
    let snapshots = SnapshotStore::new(Arc::new(MemDir::new()), engines.kv.clone());
    let reports = Arc::new(Reports::default());
    raftstore::build(Config::default(), layout, engines.clone(), snapshots, transport, reports, &logger()).unwrap()
}

/// The disk of a store that is the only member of a region.
fn bootstrapped() -> (Engines<MemEngine>, Region) {
    let region = bootstrap::initial_regions(&[1], &mut (10..)).unwrap().remove(0);
    let engines = Engines { kv: MemEngine::new(), raft: MemEngine::new() };
    bootstrap::write_ident(&engines, &StoreIdent { cluster_id: 1, store_id: 1, ..Default::default() }).unwrap();
    bootstrap::create_initial_peer(&engines, 1, &region).unwrap();
    (engines, region)
}

#[test]
fn a_round_for_several_clients_flushes_as_a_batch() {
    let ((engines, region), transport) = (bootstrapped(), BatchedFlush::default());
    let mut parts = start(&engines, transport.clone());
    let mut is_batched_with = |clients| {
        for _ in 0..100 {
            parts.router.tick();
            while parts.pollers[0].round(usize::MAX).unwrap() != Round::Handled(0) {
                parts.apply_workers[0].round().unwrap();
            }
        }
        transport.0.store(false, Relaxed);
        for _ in 0..clients {
            let write = Write::Changes(vec![put("k", "v")]);
            let callback = Box::new(|result: raftstore::Result<_, raftstore::Refusal>| drop(result.unwrap()));
            parts.router.write(WriteCommand { header: header_of(&region, 1), write, callback });
        }
        parts.pollers[0].round(usize::MAX).unwrap();
        transport.0.load(Relaxed)
    };
    assert_eq!([1, 2, 1].map(&mut is_batched_with), [false, true, false]);
}

/// The second poller works on while the first one is about to write, and then the power fails.
#[test]
fn no_poller_answers_for_what_another_one_has_not_written() {
    let (engines, region) = bootstrapped();
    let transport = Interrupted::default();
    let mut parts = start(&engines, transport.clone());
    let (mut second, mut first) = (parts.pollers.pop().unwrap(), parts.pollers.pop().unwrap());
    let mut apply = parts.apply_workers.pop().unwrap();
    for _ in 0..100 {
        parts.router.tick();
        while first.round(usize::MAX).unwrap() != Round::Handled(0) {
            apply.round().unwrap();
        }
    }
    let answers: Arc<Mutex<Vec<&str>>> = Arc::default();
    let write = {
        let (router, answers) = (parts.router.clone(), answers.clone());
        move |key: &'static str| {
            let (header, answers) = (header_of(&region, 1), answers.clone());
            let callback = Box::new(move |result: raftstore::Result<_, raftstore::Refusal>| {
                result.expect("accepted");
                answers.lock().unwrap().push(key);
            });
            router.write(WriteCommand { header, write: Write::Changes(vec![put(key, "v")]), callback });
        }
    };
    write("first");
    let found = Arc::new(Mutex::new(None));
    *transport.0.lock().unwrap() = Some(Box::new({
        let (write, answers, found, engines) = (write.clone(), answers.clone(), found.clone(), engines.clone());
        move || {
            write("second");
            for _ in 0..5 {
                second.round(usize::MAX).unwrap();
                apply.round().unwrap();
            }
            assert_eq!(*answers.lock().unwrap(), [""; 0], "acknowledged, and not on the disk");
            let image = Engines { kv: engines.kv.crash_image(0), raft: engines.raft.crash_image(0) };
            *found.lock().unwrap() = Some(image);
        }
    }));
    first.round(usize::MAX).unwrap();
    let found = found.lock().unwrap().take().expect("the power has failed in between");
    start(&found, Interrupted::default());
}
