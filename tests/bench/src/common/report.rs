//! The output of every benchmark: statistics, tables, and JSON files in the directory `OUT`.

use std::fmt;

use comfy_table::{CellAlignment, Table, presets};
use serde_json::{Value, json};

use super::settings;

/// What a figure should be.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    /// No more than this.
    AtMost(f64),
    /// No less than this.
    AtLeast(f64),
    /// A figure to know.
    None,
}

impl Goal {
    fn verdict(self, value: f64) -> &'static str {
        match self {
            Goal::AtMost(most) if value <= most => "met",
            Goal::AtLeast(least) if value >= least => "met",
            Goal::None => "",
            _ => "MISSED",
        }
    }

    fn text(self) -> String {
        match self {
            Goal::AtMost(most) => format!("at most {most}"),
            Goal::AtLeast(least) => format!("at least {least}"),
            Goal::None => String::new(),
        }
    }
}

/// Single figures, each with its goal.
#[derive(Default)]
pub struct Report {
    rows: Vec<Vec<String>>,
    entries: Vec<Value>,
}

impl Report {
    /// Adds a figure, and shows it as progress.
    pub fn push(&mut self, name: &str, value: f64, unit: &str, goal: Goal) {
        let (goal, verdict) = (goal.text(), goal.verdict(value));
        eprintln!("{name}: {value:.2} {unit} {verdict}");
        self.rows.push([name, &format!("{value:.2}"), unit, &goal, verdict].map(str::to_owned).to_vec());
        self.entries.push(json!({ "name": name, "value": value, "unit": unit, "goal": goal, "verdict": verdict }));
    }

    /// Prints the table, and writes `NAME.json`.
    pub fn finish(self, name: &str) {
        print_table(&["measurement", "value", "unit", "goal", ""], self.rows);
        write_json(name, &self.entries);
    }
}

/// Prints a table without its empty columns.
pub fn print_table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    let (rows, mut table) = (Vec::from_iter(rows), Table::new());
    let columns = Vec::from_iter((0..header.len()).filter(|at| rows.iter().any(|row| !row[*at].is_empty())));
    table.load_style(presets::UTF8_FULL_CONDENSED).set_header(columns.iter().map(|at| header[*at]));
    table.add_rows(rows.iter().map(|row| columns.iter().map(move |at| &row[*at])));
    table.column_iter_mut().skip(1).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    if !rows.is_empty() {
        println!("{table}");
    }
}

/// Writes `NAME.json`, if `OUT` is set.
pub fn write_json(name: &str, entries: &[Value]) {
    let Some(path) = settings::out_folder().map(|out| out.join(format!("{name}.json"))) else { return };
    let text = format!("{:#}\n", json!(entries));
    std::fs::write(&path, text).unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    println!("wrote {}", path.display());
}

/// The value that `share` of the values precede: 0 gives the minimum, and 1 the maximum. NaN if there are none.
pub fn quantile(values: impl IntoIterator<Item = f64>, share: f64) -> f64 {
    let mut values = Vec::from_iter(values);
    let Some(last) = values.len().checked_sub(1) else { return f64::NAN };
    let rank = last.min((values.len() as f64 * share) as usize);
    *values.select_nth_unstable_by(rank, f64::total_cmp).1
}

pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    quantile(values, 0.5)
}

/// The ratios of two sides that took turns. Each is within one repeat, so that the machine's drift cancels out.
pub struct Ratio(Vec<f64>);

impl Ratio {
    pub fn of<T>(ours: &[T], theirs: &[T], figure: impl Fn(&T) -> f64) -> Self {
        Self(ours.iter().zip(theirs).map(|(ours, theirs)| figure(ours) / figure(theirs)).collect())
    }

    pub fn quantile(&self, share: f64) -> f64 {
        quantile(self.0.iter().copied(), share)
    }
}

/// The median and its confidence interval of about 95 %, which is the whole range for up to seven repeats.
impl fmt::Display for Ratio {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reach = (self.0.len() as f64).sqrt().recip().min(0.5);
        let [low, median, high] = [0.5 - reach, 0.5, 0.5 + reach].map(|share| self.quantile(share));
        write!(formatter, "{median:.2} ({low:.2} to {high:.2})")
    }
}
