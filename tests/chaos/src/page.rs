//! A report as one HTML page, without scripts or external files.
//!
//! Invariant: all text from the cluster or the caller is escaped.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::time::Duration;

use crate::report::{Report, Status};
use crate::timeline::{Sample, seconds};

/// The chart's geometry, in SVG units.
const LEFT: f64 = 130.0;
const TOP: f64 = 70.0;
const WIDTH: f64 = 1000.0;
const LANE_HEIGHT: f64 = 110.0;
const DECADE_HEIGHT: f64 = 18.0;
/// The requests that end within one column are drawn together.
const COLUMN_WIDTH: f64 = 2.0;

impl Report {
    /// The page: the verdict, latency over time with the faults as bands, and the gaps in service.
    pub fn to_html(&self) -> String {
        let mut page = String::new();
        self.write_page(&mut page).expect("invariant: writing to a string cannot fail");
        page
    }

    fn write_page(&self, page: &mut String) -> fmt::Result {
        let (verdict, status) = (self.verdict(), if self.has_passed() { Status::Passed } else { Status::Failed });
        writeln!(page, "<!doctype html><html lang=en><meta charset=utf-8><title>Chaos test {verdict}</title>")?;
        writeln!(page, "<style>{}</style>", include_str!("page.css"))?;
        writeln!(page, "<h1 data-status='{}'>Chaos test {verdict}</h1><table>", status.label())?;
        for check in &self.checks {
            let (status, name, text) = (check.status.label(), escape(&check.name), escape(&check.text));
            writeln!(page, "<tr><td data-status='{status}'>{status}<th>{name}<td><pre>{text}</pre>")?;
        }
        page.push_str("</table><h2>Latency</h2><p>Dark dots are medians, and light bars reach the maximum. Red marks ");
        page.push_str("are errors, including write conflicts. Bands are faults.");
        if self.workloads().contains(&"feed") {
            page.push_str(" The feed shows the time between batches.");
        }
        self.write_chart(page)?;
        self.write_faults(page)?;
        page.push_str("<h2>Requests</h2><table><tr><th>Workload<th>Succeeded<th>Errors<th>Last error");
        for series in &self.series {
            let (ok, error) = (series.successes().count(), escape(series.last_error.as_deref().unwrap_or("")));
            writeln!(page, "<tr><th>{}<td>{ok}<td>{}<td>{error}", escape(&series.name), series.samples.len() - ok)?;
        }
        writeln!(page, "</table>")
    }

    fn write_faults(&self, page: &mut String) -> fmt::Result {
        page.push_str("<h2>Faults</h2><p>The longest time without a success, in seconds. For reads and writes, ");
        page.push_str("it is that of the worst register.<table><tr><th>From<th>To<th>Fault");
        let workloads = self.workloads();
        writeln!(page, "<th>{}<th>Details", workloads.join("<th>"))?;
        for fault in &self.faults {
            let (from, to) = (fault.span.start.as_secs(), fault.span.end.as_secs());
            write!(page, "<tr><td>{from}<td>{to}<th>{}", escape(&fault.kind))?;
            for workload in &workloads {
                write!(page, "<td>{:.1}", self.longest_gap(workload, &fault.span))?;
            }
            writeln!(page, "<td>{}", escape(&fault.detail))?;
        }
        writeln!(page, "</table>")
    }

    fn write_chart(&self, page: &mut String) -> fmt::Result {
        let workloads = self.workloads();
        let height = LANE_HEIGHT * workloads.len() as f64;
        let (right, bottom) = (LEFT + WIDTH + 50.0, TOP + height + 20.0);
        writeln!(page, "<svg role=img aria-label='Latency over time' viewBox='0 0 {right} {bottom}'>")?;
        for fault in &self.faults {
            let (x, kind, detail) = (self.x(fault.span.start), escape(&fault.kind), escape(&fault.detail));
            let width = (self.x(fault.span.end) - x).max(1.0);
            write!(page, "<rect x='{x:.1}' y='{TOP}' width='{width:.1}' height='{height}'>")?;
            write!(page, "<title>{kind}: {detail}</title></rect>")?;
            writeln!(page, "<text transform='translate({:.1} {}) rotate(-60)'>{kind}</text>", x + 6.0, TOP - 3.0)?;
        }
        for (workload, lane) in workloads.into_iter().zip(1..) {
            self.write_lane(page, workload, TOP + LANE_HEIGHT * f64::from(lane) - 10.0)?;
        }
        for second in (0..=self.end.as_secs()).step_by((self.end.as_secs() as usize / 100 + 1) * 10) {
            let x = self.x(Duration::from_secs(second));
            writeln!(page, "<text x='{x:.1}' y='{}' text-anchor='middle'>{second} s</text>", bottom - 4.0)?;
        }
        writeln!(page, "</svg>")
    }

    /// Draws a workload's latencies on a logarithmic scale, upwards from `base`.
    fn write_lane(&self, page: &mut String, workload: &str, base: f64) -> fmt::Result {
        let y = |seconds: f64| base - (seconds * 1000.0).log10().clamp(0.0, 5.0) * DECADE_HEIGHT;
        writeln!(page, "<text class=workload y='{}'>{workload}</text>", y(0.1))?;
        for (y, label) in [(y(0.001), "1 ms"), (y(0.1), "100 ms"), (y(10.0), "10 s")] {
            write!(page, "<path class=grid d='M{LEFT} {y}h{WIDTH}'/>")?;
            writeln!(page, "<text x='{}' y='{}' text-anchor='end'>{label}</text>", LEFT - 6.0, y + 4.0)?;
        }
        let mut columns = BTreeMap::<u32, Vec<&Sample>>::new();
        for sample in self.series.iter().filter(|series| series.workload == workload).flat_map(|series| &series.samples)
        {
            columns.entry((self.x(sample.span.end) / COLUMN_WIDTH) as u32).or_default().push(sample);
        }
        let (mut maxima, mut medians, mut errors) = (String::new(), String::new(), String::new());
        for (column, mut samples) in columns {
            samples.sort_by_key(|sample| sample.span.end - sample.span.start);
            let x = f64::from(column) * COLUMN_WIDTH;
            let [median, maximum] = [samples.len() / 2, samples.len() - 1].map(|at| y(seconds(&samples[at].span)));
            write!(maxima, "M{x} {median:.1}V{maximum:.1}")?;
            write!(medians, "M{x} {:.1}v2", median - 1.0)?;
            if samples.iter().any(|sample| !sample.is_ok) {
                write!(errors, "M{x} {}v5", base + 2.0)?;
            }
        }
        writeln!(page, "<path class=maxima d='{maxima}'/><path class=medians d='{medians}'/>")?;
        writeln!(page, "<path class=errors d='{errors}'/>")
    }

    fn x(&self, time: Duration) -> f64 {
        LEFT + WIDTH * time.div_duration_f64(self.end).min(1.0)
    }
}

/// Escapes the content of an element.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
