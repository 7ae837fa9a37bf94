//! The page of the book that says which test notices which mistake. It has a section for each project.

use std::fs;

use crate::{
    error::{Result, at},
    labs::Project,
    tree,
};

/// The page.
const PAGE: &str = "docs/lab/mistakes.md";

/// Writes the rows of a project's table, in the place of those that were there.
pub fn write(project: &Project, rows: &[String]) -> Result<()> {
    let path = tree::root().join(PAGE);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    fs::write(&path, with_section(&text, project, rows)).map_err(at(&path))
}

fn with_section(text: &str, project: &Project, rows: &[String]) -> String {
    let heading = format!("## Project {}\n", project.id.to_uppercase());
    let points = project.points();
    let head = format!("| Mistake | Points lost, of {points} | Failing test |\n|---|---|---|");
    let section = format!("{heading}\n{head}\n{}\n", rows.join("\n"));
    let (before, after) = text.split_once(&heading).unwrap_or((text, ""));
    let after = after.find("\n## ").map_or("", |at| &after[at..]);
    let gap = if before.ends_with("\n\n") { "" } else { "\n" };
    format!("{before}{gap}{section}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labs::Labs;

    #[test]
    fn a_section_takes_the_place_of_the_one_before() {
        let labs = Labs::load().unwrap();
        let [one, other] = ["2aa", "2ab"].map(|id| labs.project(id).unwrap());
        let rows = |row: &str| [row.to_owned()];
        let text = with_section(&with_section("# Title\n", one, &rows("| a |")), other, &rows("| b |"));
        assert_eq!(text.matches("\n\n## Project").count(), 2, "{text}");
        assert_eq!(with_section(&text, one, &rows("| a |")), text);
        let changed = with_section(&text, one, &rows("| c |"));
        assert_eq!(changed, text.replace("| a |", "| c |"));
    }
}
