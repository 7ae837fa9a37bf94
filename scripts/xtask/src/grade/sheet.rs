//! What a student gets back: points and reasons. Nothing in it depends on when or where it was made.

use std::{
    collections::BTreeSet,
    fmt::{self, Display, Formatter},
};

use serde::{Deserialize, Serialize};

/// `grade.json`.
#[derive(Debug, Deserialize, Serialize)]
pub struct Sheet {
    /// The folder of the submission.
    pub student: String,
    /// What was earned in all projects.
    pub points: u32,
    /// What could have been.
    pub possible: u32,
    /// The projects that were graded.
    pub projects: Vec<Graded>,
}

/// A project.
#[derive(Debug, Deserialize, Serialize)]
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
    /// Its tests.
    pub tests: Vec<Mark>,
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

impl Sheet {
    /// A sheet with its sums.
    pub fn new(student: String, projects: Vec<Graded>) -> Self {
        let sum = |part: fn(&Graded) -> u32| projects.iter().map(part).sum();
        Self { student, points: sum(|graded| graded.points), possible: sum(|graded| graded.possible), projects }
    }
}

/// `report.txt`: the same to read. What several tests of a project complain of is told once.
impl Display for Sheet {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}: {} of {} points", self.student, self.points, self.possible)?;
        if self.projects.is_empty() {
            writeln!(
                formatter,
                "  no exercise has been started; to grade anyway, name the projects, as in PROJECTS=2aa,2ab"
            )?;
        }
        for project in &self.projects {
            let Graded { id, title, points, possible, .. } = project;
            writeln!(formatter, "\nproject {id}: {title}, {points} of {possible} points")?;
            if let Some(refusal) = &project.refusal {
                write!(formatter, "  not graded: ")?;
                refusal.lines().take(LINES).try_for_each(|line| writeln!(formatter, "{line}"))?;
                continue;
            }
            let mut told = BTreeSet::new();
            for test in &project.tests {
                writeln!(formatter, "  {:>3} of {:<3}  {}: {}", test.points, test.possible, test.name, test.title)?;
                let Some(complaint) = &test.complaint else { continue };
                let lines = if told.insert(complaint) { complaint.as_str() } else { "same failure as an earlier test" };
                lines.lines().take(LINES).try_for_each(|line| writeln!(formatter, "              {line}"))?;
            }
        }
        Ok(())
    }
}

/// Lines of a complaint in the report; `grade.json` has all of them.
const LINES: usize = 12;

/// `class.csv`: a line for each student, with the points of each of these projects that was graded for anybody.
pub fn table(class: &[Sheet], ids: &[&str]) -> String {
    let points =
        |sheet: &Sheet, id: &str| sheet.projects.iter().find(|graded| graded.id == id).map(|graded| graded.points);
    let ids: Vec<&str> =
        ids.iter().copied().filter(|id| class.iter().any(|sheet| points(sheet, id).is_some())).collect();
    let mut table = ["student", "points", "possible"].iter().chain(&ids).copied().collect::<Vec<_>>().join(",") + "\n";
    for sheet in class {
        table.push_str(&format!("{:?},{},{}", sheet.student, sheet.points, sheet.possible));
        for id in &ids {
            table.push_str(&points(sheet, id).map_or(",".to_owned(), |points| format!(",{points}")));
        }
        table.push('\n');
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_a_class_has_a_column_for_each_project_that_somebody_has_begun() {
        let graded = |id: &str, points| Graded {
            id: id.to_owned(),
            title: String::new(),
            points,
            possible: 50,
            refusal: None,
            tests: Vec::new(),
        };
        let class = [
            Sheet::new("ada".to_owned(), vec![graded("1", 10), graded("2b", 40)]),
            Sheet::new("ben, jr.".to_owned(), vec![graded("2b", 0)]),
            Sheet::new("cleo".to_owned(), Vec::new()),
        ];
        assert_eq!(
            table(&class, &["1", "2aa", "2b"]),
            "student,points,possible,1,2b\n\"ada\",50,100,10,40\n\"ben, jr.\",0,50,,0\n\"cleo\",0,0,,\n"
        );
    }

    #[test]
    fn a_report_tells_each_complaint_once_and_a_refusal_instead_of_tests() {
        let mark = |name: &str, complaint: Option<&str>| Mark {
            name: name.to_owned(),
            title: "t".to_owned(),
            points: if complaint.is_none() { 5 } else { 0 },
            possible: 5,
            complaint: complaint.map(str::to_owned),
        };
        let project = |refusal: Option<&str>| Graded {
            id: "2b".to_owned(),
            title: "p".to_owned(),
            points: 5,
            possible: 15,
            refusal: refusal.map(str::to_owned),
            tests: vec![mark("a", None), mark("b", Some("wrong\nhere")), mark("c", Some("wrong\nhere"))],
        };
        let sheet = Sheet::new("s".to_owned(), vec![project(None), project(Some("gone"))]);
        assert_eq!((sheet.points, sheet.possible), (10, 30));
        let text = sheet.to_string();
        assert_eq!(
            (text.matches("wrong").count(), text.matches("same failure as an earlier test").count()),
            (1, 1),
            "{text}"
        );
        assert!(text.ends_with("points\n  not graded: gone\n"), "{text}");
    }
}
