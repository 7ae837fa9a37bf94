//! Writes the files of a snapshot, from an engine snapshot that the apply worker has taken.

use bytes::Bytes;
use prost::Message;
use proto::{
    Extended,
    eraftpb::{Snapshot, SnapshotMetadata},
    metapb::Region,
    raft_serverpb::{RaftSnapshotData, SnapshotMeta},
};
use slog::{info, warn};
use storage::{Cf, Cursor, Engine, Reader};

use super::Worker;
use crate::{
    error::{Error, Result},
    ext::{self, hooks},
    membership::conf_state,
    message::{GenerateTask, PeerMessage},
    snapshot::SnapshotId,
};

/// The number of key-value pairs between two checks for cancellation.
const PAIRS_PER_CANCEL_CHECK: u64 = 256;

impl<E: Engine> Worker<E> {
    /// Generates a snapshot and notifies the peer. A failure is not fatal, because Raft asks again.
    pub(super) fn generate(&self, task: GenerateTask<E::Snapshot>) {
        let region_id = task.region.id;
        let id = SnapshotId { region_id, term: task.term, index: task.index };
        let ticket = task.ticket.clone();
        let snapshot = match self.write_snapshot(id, task) {
            Ok(snapshot) => {
                info!(self.logger, "generated a snapshot"; "region" => region_id, "index" => id.index);
                self.router.metrics().snapshots_generated.inc();
                Some(Box::new(snapshot))
            }
            Err(error) => {
                self.router.metrics().snapshots_cancelled.inc();
                warn!(self.logger, "did not generate a snapshot"; "region" => region_id, "index" => id.index, "error" => %error);
                let _not_fatal = ext::recovery::on_scan_error(&self.router, region_id, error);
                None
            }
        };
        // Delivery fails only if the peer is gone, which is harmless.
        let _ = self.router.deliver(region_id, PeerMessage::SnapshotGenerated { ticket, snapshot });
    }

    fn write_snapshot(&self, id: SnapshotId, task: GenerateTask<E::Snapshot>) -> Result<Snapshot> {
        let meta = match self.snapshots.offered(id) {
            // The files already exist for another follower.
            Some(meta) => meta,
            None => self.write_files(id, &task)?,
        };
        let file_size = meta.cf_files.iter().map(|file| file.size).sum();
        let metadata =
            SnapshotMetadata { conf_state: Some(conf_state(&task.region)), index: task.index, term: task.term };
        let extra = hooks::snapshot_extra(&task.snapshot, &task.region)?;
        let base =
            RaftSnapshotData { region: Some(task.region), file_size, meta: Some(meta), ..RaftSnapshotData::default() };
        Ok(Snapshot { data: Extended { base, extra }.encode_to_vec().into(), metadata: Some(metadata) })
    }

    fn write_files(&self, id: SnapshotId, task: &GenerateTask<E::Snapshot>) -> Result<SnapshotMeta> {
        // lab:begin 2C worker::write_files  hint="the files hold every pair of the region in the task's engine snapshot, by column family and in key order; a read error or a cancelled ticket is an error"
        let mut builder = self.snapshots.build(id);
        let (start, end) = bounds(&task.region);
        let mut pairs = 0;
        for cf in Cf::DATA {
            let mut cursor = task.snapshot.passing_cursor(cf, Some(start), end)?;
            cursor.seek_to_first();
            while cursor.valid() {
                if pairs % PAIRS_PER_CANCEL_CHECK == 0 && task.ticket.is_cancelled() {
                    return Err(Error::Snapshot(format!("{id} was cancelled")));
                }
                pairs += 1;
                builder.add(cf, cursor.key(), cursor.value())?;
                cursor.next();
            }
            cursor.status()?;
        }
        builder.finish()
        // lab:end
    }
}

fn bounds(region: &Region) -> (&Bytes, Option<&[u8]>) {
    (&region.start_key, (!region.end_key.is_empty()).then_some(&region.end_key[..]))
}
