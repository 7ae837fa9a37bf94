//! Quarantines data that belongs to no region, or that a replica gives up although it may be the last copy.
//!
//! A crash during a restore that shrinks a region leaves harmless orphans. Other orphans may be irreplaceable, for
//! example after a restored scheduler has reused ids. Startup cannot tell them apart, so it moves all of them to SST
//! files named `aside-1`, `aside-2` and so on, which only an operator deletes.
//!
//! SST files are written without buffering, and can be [ingested](Engine::ingest) again. Records in the engine would be
//! compacted and cached for ever.
//!
//! Owner: startup, or the stage that is about to delete the data. Invariant: the files are durable before the deletion.
//! After a crash in between, the next start quarantines the data again under a new name.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::metapb::Region;
use slog::{Logger, warn};
use storage::{Cf, Cursor, Durability, Engine, TableWriter, WriteBatch};

use crate::{error::Result, metrics::Metrics};

const PREFIX: &str = "aside-";

/// No two threads take the same name.
static TURN: Mutex<()> = Mutex::new(());

/// The number in a name of ours.
fn number(name: &str) -> Option<u64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// The names of the quarantined data sets, oldest first.
///
/// # Errors
/// Those of the engine.
pub fn names<E: Engine>(kv: &E) -> Result<Vec<String>> {
    Ok(sorted(kv.table_names()?))
}

/// Those of an engine's table names that are ours, the oldest first.
pub fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| number(name).is_some());
    names.sort_by_key(|name| number(name));
    names
}

/// Moves the data in these ranges to quarantine. They are disjoint and in key order; an empty end is unbounded.
pub(crate) fn move_ranges<E: Engine>(
    kv: &E,
    ranges: &[(Bytes, Bytes)],
    metrics: &Metrics,
    logger: &Logger,
) -> Result<()> {
    let removal = copy_ranges(kv, ranges, metrics, logger)?;
    match removal.is_empty() {
        true => Ok(()),
        false => Ok(kv.write(removal, Durability::Sync)?),
    }
}

/// Copies the data in these ranges to quarantine. Returns the batch that would delete it.
pub(crate) fn copy_ranges<E: Engine>(
    kv: &E,
    ranges: &[(Bytes, Bytes)],
    metrics: &Metrics,
    logger: &Logger,
) -> Result<WriteBatch> {
    let (mut removal, mut pairs) = (WriteBatch::new(), 0);
    if ranges.is_empty() {
        return Ok(removal);
    }
    let _turn = TURN.lock().expect("invariant: the lock is not poisoned");
    let last = names(kv)?.last().and_then(|name| number(name)).unwrap_or_default();
    let name = format!("{PREFIX}{}", last + 1);
    for cf in Cf::DATA {
        pairs += copy(kv, cf, ranges, &name, &mut removal)?;
    }
    if !removal.is_empty() {
        metrics.sets_aside.inc();
        metrics.pairs_set_aside.add(pairs);
        warn!(logger, "quarantined data that may have no other copy; print it with `tinykv-ctl quarantine show` on this store's data directory";
            "name" => name, "keys" => pairs, "ranges" => crate::display::ranges(ranges));
    }
    Ok(removal)
}

/// Writes the pairs of a column family into tables, and their removal into a batch. Returns how many there are.
fn copy<E: Engine>(kv: &E, cf: Cf, ranges: &[(Bytes, Bytes)], name: &str, removal: &mut WriteBatch) -> Result<u64> {
    let (mut writer, mut pairs) = (None, 0);
    for (start, end) in ranges {
        let mut cursor = kv.passing_cursor(cf, Some(start), (!end.is_empty()).then_some(&end[..]))?;
        cursor.seek_to_first();
        if cursor.valid() {
            removal.delete_range(cf, start.clone(), end.clone());
        }
        while cursor.valid() {
            let tables = match &mut writer {
                Some(tables) => tables,
                None => writer.insert(kv.table_writer(name, cf)?),
            };
            tables.put(cursor.key(), cursor.value())?;
            pairs += 1;
            cursor.next();
        }
        cursor.status()?;
    }
    writer.map_or(Ok(()), TableWriter::finish)?;
    Ok(pairs)
}

/// The ranges that no region has. An empty end is unbounded. An unavailable replica may overlap others.
pub(crate) fn gaps(mut regions: Vec<Arc<Region>>) -> Vec<(Bytes, Bytes)> {
    regions.sort_by(|a, b| a.start_key.cmp(&b.start_key));
    let (mut gaps, mut from) = (Vec::new(), Some(Bytes::new()));
    for region in regions {
        let Some(start) = from.take() else { break };
        if start < region.start_key {
            gaps.push((start.clone(), region.start_key.clone()));
        }
        from = (!region.end_key.is_empty()).then(|| start.max(region.end_key.clone()));
    }
    gaps.extend(from.map(|start| (start, Bytes::new())));
    gaps
}

#[cfg(test)]
mod tests {
    use slog::{Discard, o};
    use storage::{MemEngine, Reader};

    use super::*;

    fn put(kv: &MemEngine, pairs: &[(Cf, &'static str)]) {
        let mut batch = WriteBatch::new();
        pairs.iter().for_each(|(cf, key)| batch.put(*cf, *key, *key));
        kv.write(batch, Durability::Sync).unwrap();
    }

    #[test]
    fn what_is_set_aside_is_out_of_the_way_and_can_be_taken_in_again() {
        let (kv, metrics, logger) = (MemEngine::new(), Metrics::default(), Logger::root(Discard, o!()));
        let ranges = [(Bytes::new(), "c".into()), ("m".into(), Bytes::new())];
        move_ranges(&kv, &ranges, &metrics, &logger).unwrap();
        assert!(names(&kv).unwrap().is_empty(), "nothing was there");

        put(&kv, &[(Cf::Raw, "a"), (Cf::Raw, "d"), (Cf::Raw, "x"), (Cf::Lock, "m")]);
        move_ranges(&kv, &ranges, &metrics, &logger).unwrap();
        let found = |cf, key: &str| kv.get(cf, key.as_bytes()).unwrap().is_some();
        assert!(found(Cf::Raw, "d") && !found(Cf::Raw, "a") && !found(Cf::Raw, "x") && !found(Cf::Lock, "m"));
        put(&kv, &[(Cf::Raw, "b")]);
        move_ranges(&kv, &ranges, &metrics, &logger).unwrap();
        assert_eq!(names(&kv).unwrap(), ["aside-1", "aside-2"]);
        assert_eq!((metrics.sets_aside.get(), metrics.pairs_set_aside.get()), (2, 4));

        kv.ingest("aside-1", &[Cf::Lock, Cf::Raw]).unwrap();
        assert!(found(Cf::Raw, "a") && found(Cf::Raw, "x") && found(Cf::Lock, "m") && !found(Cf::Raw, "b"));
    }

    #[test]
    fn a_crash_in_between_loses_nothing() {
        let (kv, metrics, logger) = (MemEngine::new(), Metrics::default(), Logger::root(Discard, o!()));
        put(&kv, &[(Cf::Raw, "a")]);
        let ranges = [("a".into(), "b".into())];
        // The tables have room, what removes the pairs has not.
        kv.faults().set_free_bytes(Some(3));
        move_ranges(&kv, &ranges, &metrics, &logger).unwrap_err();
        let kv = kv.crash(0);
        kv.faults().clear();
        assert!(kv.get(Cf::Raw, b"a").unwrap().is_some());
        move_ranges(&kv, &ranges, &metrics, &logger).unwrap();
        assert!(kv.get(Cf::Raw, b"a").unwrap().is_none());
        kv.check_tables(names(&kv).unwrap().last().unwrap(), Cf::Raw).unwrap();
    }

    #[test]
    fn gaps_are_what_is_left_between_regions() {
        let found = |bounds: &[(&'static str, &'static str)]| {
            let region = |(start, end): &(&'static str, &'static str)| {
                Arc::new(Region {
                    start_key: Bytes::from_static(start.as_bytes()),
                    end_key: Bytes::from_static(end.as_bytes()),
                    ..Default::default()
                })
            };
            let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
            gaps(bounds.iter().map(region).collect())
                .into_iter()
                .map(|(a, b)| format!("{}-{}", text(a), text(b)))
                .collect::<Vec<_>>()
        };
        assert_eq!(found(&[]), ["-"]);
        assert_eq!(found(&[("", "")]), [""; 0]);
        assert_eq!(found(&[("m", ""), ("b", "g")]), ["-b", "g-m"]);
        assert_eq!(found(&[("", "g"), ("g", "m")]), ["m-"]);
        assert_eq!(found(&[("", "z"), ("g", "m")]), ["z-"], "a merged region covers its unavailable source");
    }
}
