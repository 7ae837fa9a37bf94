//! Regions that are cut with loops and indices.

// lab:begin 3B split::parts_of  hint="all bounds in a row; the part at one place keeps the old ids"
check_split_keys(region, request.requests.iter().map(|new| &new.split_key))?;
check_ids(region, request)?;
let mut bounds = vec![region.start_key.clone()];
for new in &request.requests {
    bounds.push(new.split_key.clone());
}
bounds.push(region.end_key.clone());
let mut epoch = region.region_epoch.unwrap_or_default();
epoch.version += request.requests.len() as u64;
let old = if request.right_derive { request.requests.len() } else { 0 };
let mut parts = Vec::new();
let mut ids = request.requests.iter();
for at in 0..=request.requests.len() {
    let mut part = region.clone();
    part.start_key = bounds[at].clone();
    part.end_key = bounds[at + 1].clone();
    part.region_epoch = Some(epoch);
    if at != old && let Some(new) = ids.next() {
        part.id = new.new_region_id;
        for (peer, id) in part.peers.iter_mut().zip(&new.new_peer_ids) {
            peer.id = *id;
        }
    }
    parts.push(part);
}
Ok(parts)
// lab:end

// lab:begin 3B split::find_split_keys  hint="the whole region is scanned, and judged at the end"
let mut found = Checked::default();
let (mut part, mut part_before) = (Part::default(), Part::default());
scan(reader, region, |before, key, bytes| {
    if part.bytes >= limits.split_bytes || part.keys >= limits.split_keys {
        if let Some(bound) = bound_between(before, key) {
            found.cuts.push(bound);
            part_before = part;
            part = Part::default();
        }
    }
    part.add(bytes, 1);
    found.bytes += bytes;
    found.keys += 1;
    true
})?;
let whole = Part { bytes: found.bytes, keys: found.keys };
if !whole.is_over(limits) {
    found.cuts.clear();
} else if !part_before.with(part).is_over(limits) {
    found.cuts.pop();
}
found.cuts.truncate(limits.max_cuts);
Ok(found)
// lab:end

// lab:begin 3B apply::split  hint="the records first, then the event"
let (mut all, mut skipped) = (Vec::new(), Vec::new());
let before = region.region.clone();
region.split_off.clear();
for part in parts {
    if part.id == before.id {
        put_region(&mut self.batch, &part, PeerState::Normal);
        region.region = part.clone();
    } else {
        if self.has_newer_state(&part)? {
            skipped.push(part.id);
        } else {
            put_first_state(&mut self.batch, &part);
        }
        region.split_off.push(part.clone());
    }
    all.push(part);
}
self.must_sync = true;
let cause = ChangeCause::Split(Split { parts: all, skipped });
region.emit(entry, EventKind::Changed(RegionChange { cause, before, after: region.region.clone() }));
Ok(())
// lab:end

// lab:begin 3B split::wait_for_ids  hint="an event only updates a table of splits; one rule then decides, so a changed epoch ends the wait early"
let (now, table) = (self.ticks.now(), &mut self.splits.ids.wait.table);
match event {
    WaitEvent::Requested { number, keys, waiting } => {
        table.insert(number, Row { keys, waiting, since: now, region: self.region.clone(), result: None });
    }
    WaitEvent::Response { number, ids } => {
        if let Some(row) = table.get_mut(&number) {
            row.result = Some(ids.map_err(|reason| Refusal::ServerIsBusy { reason }));
        }
    }
    WaitEvent::Cancelled(refusal) => table.values_mut().for_each(|row| row.result = Some(Err(refusal.clone()))),
    WaitEvent::Tick => {}
}
for (number, row) in std::mem::take(table) {
    match row.result {
        Some(Err(refusal)) => row.waiting.refuse(refusal),
        _ if row.region.region_epoch != self.region.region_epoch => {
            row.waiting.refuse(Refusal::EpochNotMatch { current: self.current_regions() });
        }
        Some(Ok(ids)) if ids.len() == row.keys.len() => self.propose_admin(self.split_command(row.keys, ids), row.waiting),
        Some(Ok(_)) => row.waiting.refuse(self.admin_refused("wrong number of ids".to_owned())),
        None if now - row.since >= self.context.config.split_wait_ticks => {
            row.waiting.refuse(Refusal::ServerIsBusy { reason: "no ids".to_owned() });
        }
        None => drop(self.splits.ids.wait.table.insert(number, row)),
    }
}
!self.splits.ids.wait.table.is_empty()
// lab:end

// lab:begin FIELDS split::wait_for_ids  hint="the splits, by the number of their request"
table: std::collections::BTreeMap<u64, Row>,
// lab:end

// lab:begin FIELDS split::wait_for_ids::types  hint="a split, and what has happened to it"
struct Row {
    keys: Vec<Bytes>,
    waiting: Waiting,
    since: u64,
    region: std::sync::Arc<proto::metapb::Region>,
    result: Option<Result<Vec<SplitId>, Refusal>>,
}
// lab:end
