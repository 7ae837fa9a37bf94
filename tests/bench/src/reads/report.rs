//! The table on the terminal.

use comfy_table::{CellAlignment, Table, presets};

use super::Measured;
use super::work::Work;

/// The results of a run.
#[derive(Default)]
pub struct Report {
    phases: Vec<(usize, Work, Measured)>,
}

impl Report {
    pub fn push(&mut self, clients: usize, work: Work, measured: Measured) {
        self.phases.push((clients, work, measured));
    }

    /// The phase of median throughput.
    fn median(&self, clients: usize, work: Work) -> Option<&Measured> {
        let phases = self.phases.iter().filter(|(with, of, _)| (*with, *of) == (clients, work));
        let mut phases: Vec<&Measured> = phases.map(|(_, _, measured)| measured).collect();
        phases.sort_by(|a, b| a.phase.operations_per_second.total_cmp(&b.phase.operations_per_second));
        phases.get(phases.len() / 2).copied()
    }

    /// One line for each kind of work; what it is compared with is the empty call with as many clients.
    pub fn table(&self) -> Table {
        let mut table = Table::new();
        table.load_style(presets::UTF8_FULL_CONDENSED);
        let header =
            ["clients", "workload", "ops/s", "vs empty", "p50 µs", "vs empty", "p99 µs", "server µs/op", "errors"];
        table.set_header(header);
        let mut counts: Vec<usize> = self.phases.iter().map(|(clients, ..)| *clients).collect();
        counts.dedup();
        for (clients, work) in counts.into_iter().flat_map(|clients| Work::ALL.map(|work| (clients, work))) {
            let (Some(measured), Some(empty)) = (self.median(clients, work), self.median(clients, Work::Empty)) else {
                continue;
            };
            let (phase, empty) = (&measured.phase, &empty.phase);
            table.add_row([
                clients.to_string(),
                work.name().to_owned(),
                format!("{:.0}", phase.operations_per_second),
                format!("{:.2}", phase.operations_per_second / empty.operations_per_second),
                phase.p50_micros.to_string(),
                format!("{:.2}", phase.p50_micros as f64 / empty.p50_micros.max(1) as f64),
                phase.p99_micros.to_string(),
                format!("{:.1}", measured.server_micros),
                phase.errors.to_string(),
            ]);
        }
        for column in 2..9 {
            if let Some(column) = table.column_mut(column) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        table
    }
}
