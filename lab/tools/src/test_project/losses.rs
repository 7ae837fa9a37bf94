//! Explains the lost points of a project that is scored by harm, for the terminal and for the grader's reports.
//!
//! Invariant: the points that it names add up to the points lost.

use serde::{Deserialize, Serialize};

use super::{Run, complaint, report::shortened, settings};
use crate::scoring::{Cause, Charge, Class, Score};

/// How many causes with a cost are shown in full. Harmful ones always are.
const IN_FULL: usize = 3;
/// The lines of a full and of a short report, besides the node's last inputs and the commands.
const FULL: usize = 30;
const SHORT: usize = 4;
/// How many tests a list names.
const NAMED: usize = 4;

/// Where the points of a project went.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Losses {
    /// The distinct causes, the most harmful first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Charge>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub uncredited: Vec<Uncredited>,
}

/// Tests that earn nothing, for one reason.
#[derive(Debug, Deserialize, Serialize)]
pub struct Uncredited {
    /// Their milestone, if the reason is the failure of its basic run.
    milestone: Option<String>,
    reason: String,
    cost: u32,
    tests: Vec<String>,
}

impl Losses {
    /// `score` is that of tests in `run`.
    pub fn new(score: &Score, run: &Run) -> Self {
        let mut uncredited = Vec::<Uncredited>::new();
        for entry in score.entries.iter().filter(|it| !it.is_credited()) {
            let (name, cost) = (entry.test.name.clone(), entry.test.points);
            let (milestone, reason) = match entry.basic_failure() {
                Some(failure) => (entry.test.milestone.clone(), failure.to_owned()),
                None => (None, complaint::read(&run.of(&name).map(|it| it.output).unwrap_or_default()).text),
            };
            match uncredited.iter_mut().find(|it| it.milestone == milestone && it.reason == reason) {
                Some(known) => {
                    known.cost += cost;
                    known.tests.push(name);
                }
                None => uncredited.push(Uncredited { milestone, reason, cost, tests: vec![name] }),
            }
        }
        Self { causes: score.charges.clone(), uncredited }
    }

    /// A paragraph for each cause, and then for each group of tests that earn nothing.
    pub fn paragraphs(&self) -> Vec<Vec<String>> {
        // The student works on this test next. The other causes without a cost mostly come from unwritten milestones.
        let next = self.uncredited.first().and_then(|it| it.tests.first());
        let (mut paragraphs, mut charged) = (Vec::new(), 0);
        for (number, charge) in (1..).zip(&self.causes) {
            charged += usize::from(charge.cost > 0);
            let is_full = charge.cost > 0 && (charged <= IN_FULL || charge.cause.class != Class::Conformance)
                || charge.tests.first() == next;
            paragraphs.push(describe(number, charge, is_full));
        }
        paragraphs.extend(self.uncredited.iter().enumerate().map(|(at, it)| it.describe(at == 0)));
        paragraphs
    }
}

fn describe(number: usize, Charge { cause, cost, tests }: &Charge, is_full: bool) -> Vec<String> {
    let Cause { rule, class, sentence, report, .. } = cause;
    let cost = if *cost == 0 { "nothing more".to_owned() } else { points(*cost) };
    let mut lines = vec![format!("cause {number}: {rule} ({}) costs {cost}", class.name())];
    lines.extend(sentence.iter().map(|sentence| format!("  rule: {sentence}")));
    lines.push(format!("  shown by: {}", list(tests)));
    let report = complaint::read(report).text;
    let mut report = Vec::from_iter(report.lines());
    report.retain(|line| sentence.is_none() || !line.starts_with("  must hold: "));
    [lines, quoted(&report.join("\n"), is_full)].concat()
}

impl Uncredited {
    fn describe(&self, is_full: bool) -> Vec<String> {
        let (cost, mut lines) = (points(self.cost), quoted(&self.reason, is_full));
        let heading = match &self.milestone {
            Some(milestone) => format!("{milestone} does not work, which costs {cost}. Its basic run fails:"),
            None => format!("{cost} lost in {}:", list(&self.tests)),
        };
        if self.milestone.is_none() && !self.reason.contains("make replay-test") {
            lines.extend(self.tests.first().map(|name| settings::rerun_line(name)));
        }
        [vec![heading], lines].concat()
    }
}

fn quoted(report: &str, is_full: bool) -> Vec<String> {
    let mut lines = shortened(report, if is_full { FULL } else { SHORT });
    lines.retain(|line| is_full || !complaint::is_command(line) || line.starts_with("  replay  "));
    lines.iter().map(|line| format!("  {line}")).collect()
}

fn points(count: u32) -> String {
    format!("{count} point{}", if count == 1 { "" } else { "s" })
}

fn list(tests: &[String]) -> String {
    match tests.split_at_checked(NAMED) {
        Some((named, rest)) if rest.len() > 1 => format!("{} and {} more tests", named.join(", "), rest.len()),
        _ => tests.join(", "),
    }
}
