//! A standalone store whose writers exclude each other.

// lab:begin 1 raw::scan_region  hint="the key and the value are charged to the quota separately"
let (lower, upper) = scan.bounds();
let Some((lower, upper)) = region.clamp(lower, upper) else { return Ok(Vec::new()) };
let upper = if upper.is_empty() { None } else { Some(upper) };
let mut cursor = region.reader.cursor(cf, Some(lower), upper)?;
if scan.reverse { cursor.seek_to_last() } else { cursor.seek_to_first() }
let mut pairs = Vec::new();
while cursor.valid() && pairs.len() < scan.limit {
    let (value, expiry) = value::decode(cursor.value())?;
    if !value::is_expired(expiry, now) {
        let value = if scan.key_only { Bytes::new() } else { Bytes::copy_from_slice(value) };
        quota.take(cursor.key().len())?;
        quota.take(value.len())?;
        pairs.push((Bytes::copy_from_slice(cursor.key()), value));
    }
    if scan.reverse { cursor.prev() } else { cursor.next() }
}
cursor.status()?;
Ok(pairs)
// lab:end

// lab:begin 1 standalone::write_now  hint="a writer is alone, whatever it writes"
let _exclusive = self.writes.write().expect("invariant: no writer panics while it holds the lock");
let mut batch = WriteBatch::new();
for change in modifies {
    batch.push(change);
}
self.engine.write(batch, Durability::Sync)
// lab:end
