//! The parts that run commands on one thread, directly on RocksDB.

#[path = "../../../../storage/tests/support/read_matrix.rs"]
mod read_matrix;

use std::hint::black_box;

use proto::kvrpcpb::{Op, ScanRequest};
use read_matrix::{HISTORIES, Protocol, Table, may_grow, reads_after, row, steps};
use rustix::time::{ClockId, clock_gettime};
use storage::mvcc::{Scanner, View};
use storage::{Cf, Cursor, Engine, Reader};

use crate::common::report::{Goal, Report, print_table};
use crate::common::settings;

/// The least CPU time of each kind of work, in µs. The kinds alternate, so that they share the machine's noise.
fn cpu_micros<const N: usize>(rounds: u32, repeats: u32, kinds: [impl Fn(); N]) -> [f64; N] {
    let now = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
    };
    let mut best = [f64::MAX; N];
    for _ in 0..rounds {
        for (work, best) in kinds.iter().zip(&mut best) {
            let start = now();
            (0..repeats).for_each(|_| work());
            *best = best.min((now() - start) / f64::from(repeats));
        }
    }
    best
}

pub fn matrix(report: &mut Report) {
    let length: u64 = settings::variable("LENGTH", 1000);
    let (mut rows, mut growing, mut locked_get, mut one_row) = (Vec::new(), 0, 0.0_f64, 0.0_f64);
    for history @ &(name, _) in HISTORIES {
        let tables = [0, length, 10 * length].map(|length| Table::after(history, length));
        for place in ["memtable", "flushed"] {
            for &(read, work) in reads_after(name) {
                let reads = tables.each_ref().map(|table| move || work(table));
                let counts = reads.map(steps);
                let micros = cpu_micros(5, if counts[2] > 1000 { 1 } else { 10 }, reads);
                let (ratio, grows) = (micros[2] / micros[0], counts[2] > counts[1]);
                growing += u32::from(grows && !may_grow(name, read));
                if read == "get" && name.starts_with("locks") {
                    locked_get = locked_get.max(ratio);
                }
                if read.ends_with(" 1") || (read.ends_with("get") && !read.contains("batch")) {
                    one_row = one_row.max(ratio);
                }
                let figures = [format!("{counts:?}"), format!("{micros:.1?}"), format!("{ratio:.1}")];
                let names = [name, place, read, if grows { "grows" } else { "" }].map(String::from);
                rows.push(names.into_iter().chain(figures).collect());
            }
            tables.iter().for_each(|table| table.engine.flush().expect("flush"));
        }
    }
    println!("Each list is for histories of 0, {length} and {} steps.", 10 * length);
    print_table(&["history", "data", "read", "", "engine steps", "CPU, µs", "CPU to fresh"], rows);
    report.push("growing cells that the manual does not list", growing.into(), "", Goal::AtMost(0.0));
    report.push("storage alone: get after locks, to fresh data", locked_get, "times", Goal::None);
    report.push("storage alone: worst one-row read, to fresh data", one_row, "times", Goal::None);
}

pub fn scans(report: &mut Report) {
    scan(report, Protocol::OnePhase, "compacted", Goal::AtLeast(0.5));
    scan(report, Protocol::TwoPhase, "a lock tombstone for each row", Goal::None);
}

fn scan(report: &mut Report, protocol: Protocol, data: &str, goal: Goal) {
    const ROWS: u64 = 100_000;
    const PAGE: u64 = 1000;
    let (table, pages) = (Table::empty(100), || (0..ROWS).step_by(PAGE as usize));
    pages().for_each(|first| table.transact(protocol, Op::Put, (first..first + PAGE).map(row).collect()));
    table.engine.flush().and_then(|()| table.engine.compact(Cf::Write)).expect("compact");
    let (snapshot, view) = (table.engine.snapshot(), View::new(table.ts()));
    let iterate = || {
        let mut cursor = snapshot.cursor(Cf::Write, None, None).expect("a cursor");
        cursor.seek_to_first();
        for _ in 0..ROWS {
            black_box((cursor.key(), cursor.value()));
            cursor.next();
        }
    };
    let scanner = || {
        let mut scanner = Scanner::new(&snapshot, &view, (b"", b""), false, false).expect("a scanner");
        (0..ROWS).for_each(|_| assert!(black_box(&scanner.next_row()).as_ref().is_ok_and(Option::is_some)));
    };
    let requests = || {
        for start_key in pages().map(row) {
            let request = ScanRequest { start_key, limit: PAGE as u32, version: view.ts, ..Default::default() };
            assert_eq!(read_matrix::run(&table.store, request).pairs.len() as u64, PAGE);
        }
    };
    let [iterate, scanner, requests] = cpu_micros(20, 1, [&iterate as &dyn Fn(), &scanner, &requests]);
    report.push(&format!("{data}: RocksDB's iteration"), ROWS as f64 / iterate, "M rows/s", Goal::None);
    report.push(&format!("{data}: MVCC scanner, to that"), iterate / scanner, "times", goal);
    report.push(&format!("{data}: scan requests, to that"), iterate / requests, "times", goal);
}
