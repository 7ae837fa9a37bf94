//! A read costs no more after a longer history, and the scanner's shortcuts change no result.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proto::kvrpcpb::{Op, ScanRequest};
use storage::{Cf, Durability, Engine, Modify, mvcc::Key};

use super::read_matrix::{HISTORIES, Protocol, Table, may_grow, reads_after, row, run, steps};

#[test]
#[ignore = "slow: make test-all PARTS=ci"]
fn engine_steps_do_not_grow_with_the_history() {
    let mut grown = Vec::new();
    for history @ (name, _) in HISTORIES {
        let tables = [110, 150].map(|length| Table::after(history, length));
        for place in ["memtable", "flushed"] {
            for (read, work) in reads_after(name).filter(|(read, _)| !may_grow(name, read)) {
                let [short, long] = tables.each_ref().map(|table| steps(|| work(table)));
                if long > short || (short == 0 && place == "memtable") {
                    grown.push(format!("{read} after {name}, {place}: {short} and {long} steps"));
                }
            }
            tables.iter().for_each(|table| table.engine.flush().unwrap());
        }
    }
    assert!(grown.is_empty(), "{grown:#?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_scan_finds_every_lock_among_tombstones(
        states in prop::collection::vec(0..40_u8, 200),
        scans in prop::collection::vec((0..200_u64, 0..200_u64, 1..200_u32), 60),
    ) {
        let (table, mut is_locked) = (Table::empty(300), BTreeMap::new());
        for (key, state) in (0..).map(row).zip(states) {
            // States 0 and 1 are locks without versions, and 2 is a lock over one.
            if (2..22).contains(&state) {
                (0..=state % 2).for_each(|_| table.transact(Protocol::TwoPhase, Op::Put, vec![key.clone()]));
                is_locked.insert(key.clone(), false);
            } else if state < 26 {
                (0..state / 11).for_each(|_| table.transact(Protocol::RolledBack, Op::Put, vec![key.clone()]));
            } else {
                let key = Key::new(&key);
                let garbage = (1..9).map(|ts| (Cf::Write, key.at(ts))).chain([(Cf::Lock, key.encoded().clone())]);
                let deletes = garbage.map(|(cf, key)| Modify::Delete { cf, key });
                table.engine.write(deletes.collect(), Durability::Buffered).unwrap();
            }
            if state <= 2 {
                run(&table.store, table.prewrite(Op::Put, std::slice::from_ref(&key)));
                is_locked.insert(key, true);
            }
        }
        for (number, (start, end, limit)) in scans.into_iter().enumerate() {
            if number == 30 {
                table.engine.flush().unwrap();
            }
            let mut expected = Vec::from_iter(is_locked.range(row(start.min(end))..row(start.max(end))).map(|(key, it)| (key, *it)));
            let (start_key, end_key, reverse, version) = (row(start), row(end), start > end, table.ts());
            if reverse {
                expected.reverse();
            }
            expected.truncate(limit as usize);
            let found = run(&table.store, ScanRequest { start_key, end_key, limit, reverse, version, ..Default::default() });
            prop_assert_eq!(Vec::from_iter(found.pairs.iter().map(|pair| (&pair.key, pair.error.is_some()))), expected);
        }
    }
}
