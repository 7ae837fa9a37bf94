//! MVCC reads over several SST files: bloom filters, preloading and the cursor over long values save work, and
//! change no result.

use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use storage::mvcc::{Key, MvccTxn, Scanner, View, Write, WriteKind};
use storage::{Cf, Cursor, Durability, Engine, Reader, RocksEngine, WriteBatch};

const KEYS: u8 = 30;

/// Key `n` has the versions 1 to `n % 7`. Version `v` starts at `10 * v`, and is in file `n % 3`.
fn filled(directory: &tempfile::TempDir) -> RocksEngine {
    let engine = super::open(directory.path());
    for file in 0..3 {
        let mut batch = WriteBatch::new();
        for number in (file..KEYS).step_by(3) {
            for version in 1..=number % 7 {
                let (key, start_ts) = (Key::new(&[number]), 10 * u64::from(version));
                let record = prost::Message::encode_to_vec(&Write::new(WriteKind::Put, start_ts));
                batch.put(Cf::Write, key.at(start_ts + 1), record);
                batch.put(Cf::Default, key.at(start_ts), vec![number, version]);
            }
        }
        engine.write(batch, Durability::Buffered).unwrap();
        engine.flush().unwrap();
    }
    engine
}

#[test]
fn gets_and_scans_find_every_version() {
    let directory = tempfile::tempdir().unwrap();
    let snapshot = filled(&directory).snapshot();
    for newest in 1..7 {
        let view = View::new(10 * u64::from(newest) + 5);
        // The first key has no version, so no file's filter has it.
        let mut scanner = Scanner::new(&snapshot, &view, (&Key::new(&[0]).at(9), b""), false, false).unwrap();
        for number in 0..KEYS {
            let expected = (number % 7 > 0).then(|| vec![number, newest.min(number % 7)]);
            let found = MvccTxn::new(&snapshot, view.ts).value(&Key::new(&[number])).unwrap();
            assert_eq!(found.map(Vec::from), expected);
            if let Some(expected) = expected {
                assert_eq!(scanner.next_row().unwrap().unwrap().found.unwrap().1, expected);
            }
        }
        assert_eq!(scanner.next_row().unwrap(), None);
    }
}

#[test]
fn only_a_lookup_of_one_key_skips_the_files_that_lack_it() {
    let directory = tempfile::tempdir().unwrap();
    let snapshot = filled(&directory).snapshot();
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    assert!(MvccTxn::new(&snapshot, 99).newest_write(&Key::new(&[15])).unwrap().is_some());
    assert_eq!(counters.metric(PerfMetric::BloomSstMissCount), 2);

    let mut cursor = snapshot.cursor(Cf::Write, None, None).unwrap();
    cursor.seek(&Key::new(&[14]).at(99));
    assert_eq!(cursor.key(), Key::new(&[15]).at(11));
}

#[test]
fn a_preload_changes_no_result_wherever_it_ends() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, key) = (filled(&directory), |number: u8| Key::new(&[number]));
    let mut batch = WriteBatch::new();
    (0..KEYS).step_by(2).for_each(|number| batch.put(Cf::Lock, key(number).at(0), vec![number]));
    // A pass gives up among these tombstones.
    (1..50).for_each(|ts| [Cf::Lock, Cf::Write].into_iter().for_each(|cf| batch.delete(cf, key(21).at(100 + ts))));
    engine.write(batch, Durability::Buffered).unwrap();

    let results = |snapshot: &<RocksEngine as Engine>::Snapshot| {
        let of_key = |key: Key| {
            let newest = MvccTxn::new(snapshot, 99).newest_write(&key).unwrap();
            (snapshot.get(Cf::Lock, &key.at(0)).unwrap(), snapshot.get(Cf::Write, &key.at(11)).unwrap(), newest)
        };
        (0..KEYS).map(key).map(of_key).collect::<Vec<_>>()
    };
    let expected = results(&engine.snapshot());
    for (first, end) in (0..KEYS).flat_map(|first| (first..=KEYS).step_by(3).map(move |end| (first, end))) {
        for max_pairs in [0, 1, 2, 5, 200] {
            let mut snapshot = engine.snapshot();
            for cf in [Cf::Lock, Cf::Write] {
                snapshot.preload(cf, &key(first).at(u64::MAX), &key(end).at(11), max_pairs);
            }
            assert_eq!(results(&snapshot), expected, "{max_pairs} pairs of {first}..{end}");
        }
    }
}

#[test]
fn lookups_in_a_preloaded_range_do_not_reach_rocksdb() {
    let directory = tempfile::tempdir().unwrap();
    let (mut snapshot, new) = (filled(&directory).snapshot(), Key::new(&[7]));
    snapshot.preload(Cf::Write, &Key::new(&[6]).at(99), &Key::new(&[9]).at(99), 10);
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    assert_eq!(MvccTxn::new(&snapshot, 99).newest_write(&new).unwrap(), None);
    assert!(snapshot.get(Cf::Write, &Key::new(&[8]).at(11)).unwrap().is_some());
    assert_eq!(counters.metric(PerfMetric::BloomSstMissCount) + counters.metric(PerfMetric::BloomSstHitCount), 0);
}
