//! MVCC reads over several SST files: bloom filters and the cursor over long values save work, and change no result.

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
