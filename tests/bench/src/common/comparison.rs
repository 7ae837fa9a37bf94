//! The ratio of two throughputs that were measured in turn, and the JSON from which `make bench-chart` draws.

use std::fmt;
use std::path::Path;

use serde_json::{Value, json};

use super::load::{Phase, median};

/// The median and the range of the ratios of all repeats. Each ratio is of two phases of the same repeat, so that the
/// machine's drift cancels out.
#[derive(Clone, Copy, Debug)]
pub struct Ratio {
    median: f64,
    lowest: f64,
    highest: f64,
}

impl Ratio {
    pub fn of(ours: &[Phase], theirs: &[Phase]) -> Self {
        let ratio = |(ours, theirs): (&Phase, &Phase)| ours.operations_per_second / theirs.operations_per_second;
        let mut ratios: Vec<f64> = ours.iter().zip(theirs).map(ratio).collect();
        ratios.sort_by(f64::total_cmp);
        Self { median: ratios[ratios.len() / 2], lowest: ratios[0], highest: ratios[ratios.len() - 1] }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:.2} ({:.2} to {:.2})", self.median, self.lowest, self.highest)
    }
}

/// The sides in the order of a repeat. Every other repeat is reversed, so that no side always follows the same one.
pub fn in_turn<T>(repeat: usize, sides: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut sides = Vec::from_iter(sides);
    if repeat % 2 == 1 {
        sides.reverse();
    }
    sides
}

/// One comparison with etcd, for [`write_json`]. `client` is `go`, `rust`, `thin` or `own`.
pub fn entry(operation: &str, clients: usize, client: &str, ours: &[Phase], theirs: &[Phase]) -> Value {
    let Ratio { median: ratio, lowest, highest } = Ratio::of(ours, theirs);
    let [ratio, lowest, highest] = [ratio, lowest, highest].map(|ratio| (ratio * 1000.0).round() / 1000.0);
    let suffix = if client == "rust" { String::new() } else { format!(", {client} client") };
    json!({
        "name": format!("{operation}, {clients} clients{suffix}"),
        "operation": operation,
        "clients": clients,
        "client": client,
        "ours": median(ours).operations_per_second.round(),
        "theirs": median(theirs).operations_per_second.round(),
        "ratio": ratio,
        "lowest": lowest,
        "highest": highest,
    })
}

pub fn write_json(path: &Path, entries: &[Value]) {
    let text = serde_json::to_string_pretty(entries).expect("invariant: a list of numbers and names is JSON");
    std::fs::write(path, text + "\n").unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    println!("wrote {}", path.display());
}
