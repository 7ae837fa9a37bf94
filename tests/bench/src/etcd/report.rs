//! The table on the terminal and `etcd.json`.

use std::collections::BTreeMap;
use std::path::Path;

use comfy_table::{CellAlignment, Table, presets};

use crate::common::comparison::{self, Ratio};
use crate::common::load::{Phase, median};

/// A system, and the client through which it is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Go,
    EtcdGo,
    Official,
    Etcd,
    Thin,
    Own,
}

impl Side {
    pub const RUST: [Side; 4] = [Side::Official, Side::Etcd, Side::Thin, Side::Own];

    fn name(self) -> &'static str {
        match self {
            Side::Go => "tinykv, client-go",
            Side::EtcdGo => "etcd, Go client",
            Side::Official => "tinykv, tikv-client",
            Side::Etcd => "etcd, thin client",
            Side::Thin => "tinykv, thin client",
            Side::Own => "tinykv, own client",
        }
    }

    /// For a side of ours: its client's name in `etcd.json`, and the side of etcd in the same language.
    fn compared(self) -> Option<(&'static str, Side)> {
        match self {
            Side::Go => Some(("go", Side::EtcdGo)),
            Side::Official => Some(("rust", Side::Etcd)),
            Side::Thin => Some(("thin", Side::Etcd)),
            Side::Own => Some(("own", Side::Etcd)),
            Side::EtcdGo | Side::Etcd => None,
        }
    }
}

/// The repeats of one side.
#[derive(Default)]
pub struct Repeats {
    pub phases: Vec<Phase>,
    /// For each phase: the CPU time of all servers, in microseconds per operation.
    pub server_micros: Vec<f64>,
}

/// All phases of one operation and one number of clients.
pub struct Row {
    pub operation: &'static str,
    pub clients: usize,
    pub sides: BTreeMap<Side, Repeats>,
}

/// The table for people: one line for each side.
pub fn table(rows: &[Row]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    let ratio = "to etcd (range)";
    table.set_header(["operation", "clients", "system", "ops/s", "p50 ms", "p99 ms", ratio, "server µs/op", "errors"]);
    for row in rows {
        for (side, Repeats { phases, server_micros }) in &row.sides {
            let (middle, mut server_micros) = (median(phases), server_micros.clone());
            server_micros.sort_by(f64::total_cmp);
            let ratio = side.compared().map(|(_, etcd)| Ratio::of(phases, &row.sides[&etcd].phases).to_string());
            table.add_row([
                row.operation.to_owned(),
                row.clients.to_string(),
                side.name().to_owned(),
                format!("{:.0}", middle.operations_per_second),
                millis(middle.p50_micros),
                millis(middle.p99_micros),
                ratio.unwrap_or_default(),
                format!("{:.0}", server_micros[server_micros.len() / 2]),
                phases.iter().map(|phase| phase.errors).sum::<u64>().to_string(),
            ]);
        }
    }
    table.column_iter_mut().skip(3).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    table
}

pub fn write_json(rows: &[Row], directory: &Path) {
    let mut entries = Vec::new();
    for Row { operation, clients, sides } in rows {
        for (side, ours) in sides {
            if let Some((client, etcd)) = side.compared() {
                entries.push(comparison::entry(operation, *clients, client, &ours.phases, &sides[&etcd].phases));
            }
        }
    }
    comparison::write_json(&directory.join("etcd.json"), &entries);
}

fn millis(micros: u64) -> String {
    format!("{:.2}", micros as f64 / 1000.0)
}
