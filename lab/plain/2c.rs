//! Snapshots for whoever asks, and logs that are cut whenever they can be.

// lab:begin 2C snapshot::send_snapshot  hint="also to a member that may be gone; if there is no snapshot yet, the next append asks again"
let Ok(snapshot) = self.log.snapshot(progress.requested_snapshot, to) else {
    return false;
};
progress.become_snapshot(snapshot.metadata.as_ref().map_or(0, |metadata| metadata.index));
let mut message = self.message(MessageType::MsgSnapshot, to);
message.snapshot = Some(Box::new(snapshot));
self.msgs.push(message);
true
// lab:end

// lab:begin 2C log_gc::compact_to  hint="all that nobody needs goes at once, and of a log that is too long all that is applied"
if bounds.last + 1 - bounds.first <= ENTRIES_KEPT {
    return None;
}
let is_too_long = bounds.applied >= bounds.first + config.log_gc_count_limit || bounds.bytes >= config.log_gc_size_limit;
let mut to = bounds.applied.min(bounds.needed_after);
if !is_too_long {
    to = to.min(bounds.replicated);
}
if to >= bounds.first { Some(to) } else { None }
// lab:end

// lab:begin 2C worker::delete_logs  hint="each region for itself"
for LogGcTask { region_id, entries } in tasks {
    self.engines.kv.sync()?;
    let mut batch = WriteBatch::new();
    batch.delete_range(Cf::Default, keys::raft_log(region_id, entries.start), keys::raft_log(region_id, entries.end));
    self.engines.raft.write(batch, Durability::Sync)?;
    let _ = self.router.deliver(region_id, PeerMessage::LogDeleted { to: entries.end });
}
Ok(())
// lab:end

// lab:begin 2C worker::write_files  hint="a look before each column family"
let (start, end) = bounds(&task.region);
let mut builder = self.snapshots.build(id);
for cf in Cf::DATA {
    if task.ticket.is_cancelled() {
        return Err(Error::Snapshot(format!("{id} was cancelled")));
    }
    let mut cursor = task.snapshot.cursor(cf, Some(start), end)?;
    cursor.seek_to_first();
    while cursor.valid() {
        builder.add(cf, cursor.key(), cursor.value())?;
        cursor.next();
    }
    cursor.status()?;
}
builder.finish()
// lab:end

// lab:begin 2C peer::accept  hint="one condition, and no reason for the log"
let Ok((region, _)) = decode_data(snapshot) else { return false };
let is_member = region.id == self.region.id && region.peers.iter().any(|peer| peer.id == self.peer.id);
let theirs = region.region_epoch.unwrap_or_default();
let ours = self.region.region_epoch.unwrap_or_default();
if !is_member || !conf_state_matches(snapshot, &region) || theirs.version < ours.version || theirs.conf_ver < ours.conf_ver {
    return false;
}
self.context.meta.lock().reserve(Arc::new(region)).is_ok()
// lab:end

// lab:begin 2C snapshot::restore_data  hint="both ranges are removed, whether there is anything in them or not"
let RestoreTask { id, region, old_range, tables } = task;
let mut batch = WriteBatch::new();
for cf in Cf::DATA {
    batch.delete_range(cf, region.start_key.clone(), region.end_key.clone());
    if let Some((start, end)) = old_range {
        batch.delete_range(cf, start.clone(), end.clone());
    }
}
kv.write(batch, Durability::Sync)?;
ingest(kv, tables)?;
let mut batch = WriteBatch::new();
put_region(&mut batch, region, PeerState::Normal);
batch.delete(Cf::Raft, keys::snapshot_raft_state(id.region_id));
kv.write(batch, Durability::Sync)?;
Ok(())
// lab:end
