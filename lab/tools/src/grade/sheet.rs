//! What a student gets back: points and reasons. Only the sandbox's name depends on where it was made.

use std::{
    collections::BTreeMap,
    fmt::{self, Display, Formatter},
    path::Path,
};

use serde::{Deserialize, Serialize};

use super::answer;
use crate::{
    error::Result,
    labs::Project,
    markers::taken::Taken,
    scoring::Scoring,
    test_project::{
        Run,
        complaint::{self, Tested},
        losses::Losses,
        report,
        sources::Sources,
        suspects::{self, Suspect, Symptoms},
    },
    verdict,
};

/// How many lines of a complaint the report shows; `grade.json` has all of them.
const LINES: usize = 40;

/// How many characters of an answer the report shows: about five times the 600 words that a question allows.
const ANSWER_LENGTH: usize = 20_000;

/// `grade.json`.
#[derive(Debug, Deserialize, Serialize)]
pub struct Sheet {
    /// The folder of the submission.
    pub student: String,
    /// The name of the directory or archive that was graded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub upload: Option<String>,
    /// The edition of the given code in which its exercises were graded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub edition: Option<String>,
    /// The sandbox in which its tests ran, if any did.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub sandbox: Option<String>,
    /// How that edition may differ from the instructor's lab, and what was wrong with the upload.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub warnings: Vec<String>,
    /// What was earned in all projects.
    pub points: u32,
    /// What could have been.
    pub possible: u32,
    /// The projects that were graded.
    pub projects: Vec<Graded>,
}

/// A project.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Graded {
    /// As in `2ab`.
    pub id: String,
    /// What it is about.
    pub title: String,
    /// What was earned.
    pub points: u32,
    /// What could have been.
    pub possible: u32,
    /// Why no test ran, if none did.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub refusal: Option<String>,
    /// Which of the student's crates or files were replaced by those of the handout, and why.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub replaced: Vec<String>,
    /// Its tests.
    pub tests: Vec<Mark>,
    /// How a design project was scored. Without it, each test has all of its points or none.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub scoring: Option<Scoring>,
    /// With scoring by harm, where its points went.
    #[serde(flatten)]
    pub losses: Losses,
    /// The exercises that are most likely at fault.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub suspects: Vec<Suspect>,
    /// The efficiency figures of a test that ran to its end. The last line has the score.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub efficiency: Vec<String>,
    /// The answer to its design question, if it has one; empty if the upload lacks the answer.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub answer: Option<String>,
}

/// A test.
#[derive(Debug, Deserialize, Serialize)]
pub struct Mark {
    /// Its name.
    pub name: String,
    /// What it checks.
    pub title: String,
    /// What was earned.
    pub points: u32,
    /// What could have been.
    pub possible: u32,
    /// What was wrong, in the test's words.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub complaint: Option<String>,
}

impl Mark {
    /// Whether this test prints the efficiency score.
    pub fn measures_efficiency(&self) -> bool {
        self.name.contains("_efficiency_")
    }

    /// The lines of its complaint. The trace was written inside the sandbox, and is gone.
    pub fn reason(&self) -> Vec<&str> {
        self.complaint.iter().flat_map(|it| it.lines()).filter(|line| !line.starts_with("  trace   ")).collect()
    }
}

impl Sheet {
    /// A sheet with its sums.
    pub fn new(student: String, projects: Vec<Graded>) -> Self {
        let sum = |part: fn(&Graded) -> u32| projects.iter().map(part).sum();
        Self {
            student,
            upload: None,
            edition: None,
            sandbox: None,
            warnings: Vec::new(),
            points: sum(|graded| graded.points),
            possible: sum(|graded| graded.possible),
            projects,
        }
    }

    /// The first lines of the report: the points, the edition, the sandbox and the warnings.
    pub fn summary(&self) -> String {
        let mut text = format!("{}: {} of {} points\n", one_line(&self.student), self.points, self.possible);
        text.extend(self.edition.iter().map(|edition| format!("  graded against edition {edition}\n")));
        text.extend(self.sandbox.iter().map(|sandbox| format!("  sandbox: {sandbox}\n")));
        text.extend(self.warnings.iter().map(|warning| format!("  warning: {}\n", one_line(warning))));
        text
    }

    /// Adds the suspects' line numbers. `read` returns the text of a file as the student submitted it.
    pub fn located(mut self, read: impl Fn(&str) -> Option<String>) -> Self {
        self.projects.iter_mut().flat_map(|project| &mut project.suspects).for_each(|suspect| suspect.locate(&read));
        self
    }
}

impl Graded {
    /// Adds the reasons for lost points, the suspects and the efficiency figures, from a run of the tests in `tree`.
    pub fn explained(mut self, project: &Project, run: &Run, tree: &Path) -> Result<Self> {
        let (sources, mut complaints) = (Sources::of(tree), Vec::new());
        for test in &mut self.tests {
            let outcome = run.of(&test.name).expect("invariant: every graded test has run");
            // The student's code can print such lines too, but not after those of the test that measures it.
            if test.measures_efficiency() {
                self.efficiency.extend(report::efficiency(&outcome));
            }
            let complaint = (!outcome.passed).then(|| complaint::read_with(&outcome.output, &sources));
            test.complaint = complaint.as_ref().map(|complaint| complaint.text.clone());
            complaints.push(complaint);
        }
        let tested = self.tests.iter().zip(&complaints).map(|(test, it)| (test.name.as_str(), it.as_ref()));
        self.suspects = Symptoms::of(project, tree)?.rank(project, &tested.collect::<Vec<Tested>>());
        Ok(self)
    }

    /// The grade without the points that taken exercises forfeit.
    pub fn without(mut self, taken: &Taken) -> Self {
        self.tests.iter_mut().filter(|mark| taken.forfeits(&mark.name)).for_each(|mark| mark.points = 0);
        self.points = self.tests.iter().map(|mark| mark.points).sum();
        self.replaced.extend(taken.note());
        self
    }

    /// Whether one of its tests passed. With scoring by harm, the points do not tell.
    pub fn passed(&self, mark: &Mark) -> bool {
        self.refusal.is_none() && mark.complaint.is_none()
    }

    /// The paragraphs on its losses, each after an empty line, and without the traces.
    pub fn loss_paragraphs(&self) -> Vec<String> {
        let is_shown = |line: &String| !line.starts_with("    trace   ");
        let text = |lines: Vec<String>| lines.into_iter().filter(is_shown).map(|line| format!("\n{line}")).collect();
        self.losses.paragraphs().into_iter().map(text).collect()
    }

    /// The answer as a quotation, so that it cannot pass for a part of the report, or that it is missing.
    pub fn answer_lines(&self) -> Vec<String> {
        let Some(answer) = &self.answer else { return Vec::new() };
        if answer.is_empty() {
            return vec![format!("{} is missing or empty: the design question has no answer", answer::FILE)];
        }
        let shown: String = answer.chars().take(ANSWER_LENGTH).collect();
        let mut lines = vec![format!("{}, {} words, graded by hand:", answer::FILE, answer.split_whitespace().count())];
        lines.extend(shown.lines().map(|line| format!("> {line}")));
        lines.extend((shown.len() < answer.len()).then(|| "... the upload has the rest".to_owned()));
        lines
    }

    /// Its part of the report: the lost points first, and then the passed tests in one line.
    fn lines(&self) -> Vec<String> {
        if let Some(refusal) = &self.refusal {
            return report::shortened(&format!("not graded: {refusal}"), LINES);
        }
        let (passed, mut failed): (Vec<&Mark>, Vec<&Mark>) = self.tests.iter().partition(|it| self.passed(it));
        let (mut lines, mut first_with) = (Vec::new(), BTreeMap::new());
        lines.extend(self.replaced.iter().flat_map(|note| report::shortened(note, LINES)));
        if self.scoring == Some(Scoring::Harm) && !failed.is_empty() {
            lines.extend(self.loss_paragraphs().iter().flat_map(|it| it.lines()).chain([""]).map(str::to_owned));
            failed.clear();
        }
        for mark @ Mark { name, title, points, possible, complaint } in failed {
            let lost = possible.saturating_sub(*points);
            lines.extend([format!("{lost} points lost in {name}"), format!("    it checks: {title}")]);
            let Some(complaint) = complaint else { continue };
            let mut reason = mark.reason();
            let invariant = verdict::of_campaign(complaint).map(|it| it.rule).filter(|id| !is_unspecific(id));
            let first = *first_with.entry(invariant.clone().unwrap_or_else(|| complaint.clone())).or_insert(name);
            let same = format!("same {} as {first}", if invariant.is_some() { "invariant" } else { "failure" });
            if first != name {
                reason.retain(|line| line.starts_with("FAIL ") || complaint::is_command(line));
                reason.push(&same);
            }
            lines.extend(report::shortened(&reason.join("\n"), LINES).iter().map(|line| format!("    {line}")));
        }
        lines.extend(suspects::describe(&self.suspects));
        lines.push(format!("passed {} of {} tests", passed.len(), self.tests.len()));
        lines.extend(self.efficiency.iter().cloned());
        lines
    }
}

/// Whether failures with this id can have unrelated reasons.
fn is_unspecific(id: &str) -> bool {
    ["PANIC", "STORE-ERROR", "EXPECTED", "TEST-PANIC", "TEST"].contains(&id)
}

/// `report.txt`. The projects in which points were lost come first.
impl Display for Sheet {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.summary())?;
        if self.projects.is_empty() {
            writeln!(
                formatter,
                "  no exercise has been started; to grade anyway, name the projects, as in PROJECTS=2aa,2ab"
            )?;
        }
        let mut projects: Vec<&Graded> = self.projects.iter().collect();
        projects.sort_by_key(|project| project.points == project.possible);
        for project in projects {
            let Graded { id, title, points, possible, .. } = project;
            writeln!(formatter, "\nproject {id}: {title}, {points} of {possible} points")?;
            let lines = [project.lines(), project.answer_lines()].concat();
            lines.iter().try_for_each(|line| writeln!(formatter, "{}", format!("  {}", printable(line)).trim_end()))?;
        }
        Ok(())
    }
}

/// `class.csv`: a line for each student, with the points of each of these projects that was graded for anybody.
/// The `ungraded` students come last, without points.
pub fn table(class: &[Sheet], ungraded: &[String], ids: &[&str]) -> String {
    let points =
        |sheet: &Sheet, id: &str| sheet.projects.iter().find(|graded| graded.id == id).map(|graded| graded.points);
    let ids: Vec<&str> =
        ids.iter().copied().filter(|id| class.iter().any(|sheet| points(sheet, id).is_some())).collect();
    let mut table = [&["student", "points", "possible"], &ids[..], &["edition", "warnings"]].concat().join(",") + "\n";
    for sheet in class {
        table.push_str(&format!("{},{},{}", cell(&sheet.student), sheet.points, sheet.possible));
        for id in &ids {
            table.push_str(&points(sheet, id).map_or(",".to_owned(), |points| format!(",{points}")));
        }
        let edition = sheet.edition.as_deref().unwrap_or_default();
        table.push_str(&format!(",{edition},{}\n", sheet.warnings.len()));
    }
    table.extend(ungraded.iter().map(|name| format!("{}{}1\n", cell(name), ",".repeat(ids.len() + 4))));
    table
}

/// A quoted CSV field. An apostrophe keeps a spreadsheet from evaluating it.
fn cell(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, one_line(text).replace('"', "\"\""))
}

/// The text with escapes for the characters that control a terminal or reorder a line.
pub fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        let reorders = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if reorders || character.is_control() && !['\n', '\t'].contains(&character) {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// The same, with escapes for line ends and tabs too.
pub fn one_line(text: &str) -> String {
    printable(text).replace('\n', "\\n").replace('\t', "\\t")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_a_class_has_a_column_for_each_project_that_somebody_has_begun() {
        let graded = |id: &str, points| Graded { id: id.to_owned(), points, possible: 50, ..Graded::default() };
        let class = [
            Sheet::new("ada".to_owned(), vec![graded("1", 10), graded("2b", 40)]),
            Sheet::new("ben, jr.".to_owned(), vec![graded("2b", 0)]),
            Sheet::new("cleo".to_owned(), Vec::new()),
        ];
        assert_eq!(
            table(&class, &[], &["1", "2aa", "2b"]),
            "student,points,possible,1,2b,edition,warnings\n\
             \"ada\",50,100,10,40,,0\n\"ben, jr.\",0,50,,0,,0\n\"cleo\",0,0,,,,0\n"
        );
    }

    #[test]
    fn names_and_output_stay_text() {
        let refused = Graded { refusal: Some("\u{1b}[2J\rall\u{202e}".to_owned()), ..Graded::default() };
        let class = [Sheet::new("=A(\"Zoe\u{308}\")\nben".to_owned(), vec![refused])];
        let rows = "\"'=A(\"\"Zoe\u{308}\"\")\\nben\",0,0,,0\n\"' @x\",,,,1\n";
        assert_eq!(table(&class, &[" @x".to_owned()], &[]).split_once('\n').unwrap().1, rows);
        let report = class[0].to_string();
        assert!(report.contains(r")\nben: 0 of 0") && report.contains(r"\u{1b}[2J\rall\u{202e}"), "{report}");
    }

    #[test]
    fn a_report_leads_with_the_lost_points_and_gives_each_reason_once() {
        let mark = |name: &str, complaint: Option<&str>| Mark {
            name: name.to_owned(),
            title: "t".to_owned(),
            points: if complaint.is_none() { 5 } else { 0 },
            possible: 5,
            complaint: complaint.map(str::to_owned),
        };
        let project = |id: &str, tests: Vec<Mark>| Graded {
            id: id.to_owned(),
            title: "p".to_owned(),
            points: tests.iter().map(|test| test.points).sum(),
            possible: tests.iter().map(|test| test.possible).sum(),
            tests,
            ..Graded::default()
        };
        let violation = |name: &str| {
            let verdict = format!("FAIL {name}  seed 0  step 9  R-ORDER  (safety)");
            mark(name, Some(&format!("{verdict}\n  why\n  trace   /tmp/x\n  replay  again\n")))
        };
        let wrong = Some("wrong\nhere");
        let tests = vec![mark("a", None), mark("b", wrong), mark("c", wrong), violation("d"), violation("e")];
        let suspects = vec![Suspect { exercise: "2B x".to_owned(), file: "x.rs".to_owned(), line: None }];
        let projects = vec![
            Graded { efficiency: vec!["efficiency  score 90".to_owned()], ..project("1", vec![mark("a", None)]) },
            Graded { suspects, ..project("2b", tests) },
            Graded { refusal: Some("gone".to_owned()), ..project("2c", vec![mark("a", wrong)]) },
        ];
        let file = "\n// lab:begin 2B x hint=\"h\"\ncode();\n// lab:end\n";
        let sheet = Sheet::new("s".to_owned(), projects).located(|_| Some(file.to_owned()));
        let expected = "s: 10 of 35 points

project 2b: p, 5 of 25 points
  5 points lost in b
      it checks: t
      wrong
      here
  5 points lost in c
      it checks: t
      same failure as b
  5 points lost in d
      it checks: t
      FAIL d  seed 0  step 9  R-ORDER  (safety)
        why
        replay  again
  5 points lost in e
      it checks: t
      FAIL e  seed 0  step 9  R-ORDER  (safety)
        replay  again
      same invariant as d
  exercises to check first (a guess from the failed tests):
    2B x                                       x.rs:2
  passed 1 of 5 tests

project 2c: p, 0 of 5 points
  not graded: gone

project 1: p, 5 of 5 points
  passed 1 of 1 tests
  efficiency  score 90
";
        assert_eq!(sheet.to_string(), expected);
        let reloaded: Sheet = serde_json::from_str(&serde_json::to_string(&sheet).unwrap()).unwrap();
        assert_eq!(reloaded.to_string(), expected);
    }

    #[test]
    fn a_sheet_by_harm_has_its_causes_in_both_files() {
        let (project, run) = crate::scoring::tests::example();
        let graded = crate::grade::desk::explained(&project, &project, &run, crate::tree::root()).unwrap();
        let json = serde_json::json!(Sheet::new("s".to_owned(), vec![graded]));
        assert_eq!([&json["points"], &json["projects"][0]["causes"][0]["cost"]], [83, 15]);
        let report = serde_json::from_value::<Sheet>(json).unwrap().to_string();
        assert!(
            report.contains("\n  cause 1: p-2 (safety) costs 15") && report.contains("costs 20 points"),
            "{report}"
        );
        assert!(report.ends_with("passed 1 of 6 tests\n") && !report.contains("trace "), "{report}");
    }

    #[test]
    fn a_sheet_without_suspects_and_efficiency_still_loads() {
        let project = r#"{"id": "1", "title": "p", "points": 5, "possible": 5, "tests": []}"#;
        let text = format!(r#"{{"student": "s", "points": 5, "possible": 5, "projects": [{project}]}}"#);
        assert_eq!(serde_json::from_str::<Sheet>(&text).unwrap().projects[0].points, 5);
    }
}
