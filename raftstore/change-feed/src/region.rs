//! What a region is asked for. Its peer answers on the thread that also gives out its events, so an answer has its place among them.

use proto::{cdcpb::Error, flashback, keyspace, metapb::RegionEpoch};
use raftstore::{ReadCommand, RegionSnapshot, RequestHeader, Router, event::Interest};
use storage::Engine;

use crate::errors::refused;

/// Has a region followed, and then read. Both go through the mailbox of its peer, in this order: so the snapshot has every entry that is not told. `then` must not wait
/// for anything.
pub fn open<E: Engine>(
    router: &Router<E>,
    region_id: u64,
    epoch: RegionEpoch,
    then: impl FnOnce(Result<RegionSnapshot<E::Snapshot>, Error>) + Send + 'static,
) {
    if let Err(refusal) = router.follow(region_id, Interest::Writes) {
        return then(Err(refused(&refusal)));
    }
    read(router, region_id, epoch, flashback::ANY, then);
}

/// Calls `then` when all events have come that were in the log of the region when this was called; never if this store does not lead it.
/// Nor while a flashback has closed the region: its commit timestamp may already be taken, and no lock shows that.
pub fn confirm<E: Engine>(router: &Router<E>, region_id: u64, then: impl FnOnce() + Send + 'static) {
    let epoch = router.meta().lock().region(region_id).and_then(|region| region.region_epoch);
    read(router, region_id, epoch.unwrap_or_default(), 0, |read| {
        if read.is_ok() {
            then();
        }
    });
}

/// A lease would allow to read at once, and past the peer.
fn read<E: Engine>(
    router: &Router<E>,
    region_id: u64,
    epoch: RegionEpoch,
    flashback: u64,
    then: impl FnOnce(Result<RegionSnapshot<E::Snapshot>, Error>) + Send + 'static,
) {
    let header = RequestHeader { region_id, epoch, flashback, ..RequestHeader::default() };
    let callback = Box::new(move |read: Result<_, _>| then(read.map_err(|refusal| confine(refused(&refusal), epoch))));
    router.read_index(ReadCommand { header, callback });
}

/// Removes the regions outside a subscription's keyspace from its error. Their boundaries are user keys.
fn confine(mut error: Error, epoch: RegionEpoch) -> Error {
    if let (Some(mismatch), Some(id)) = (&mut error.epoch_not_match, keyspace::of_epoch(Some(epoch))) {
        storage::ext::keyspace::retain_regions_of(id, &mut mismatch.current_regions);
    }
    error
}
