//! The mutants that no test may kill, each with a reason: `lab/plain/equivalent/PROJECT.toml`, or `equivalent.toml` in the
//! directory of a design project.

use std::{collections::BTreeMap, fs, io::ErrorKind};

use serde::Deserialize;

use super::Case;
use crate::{
    design,
    error::{Error, Result, at},
    labs::Project,
    markers::tag_of,
    plain, tree,
};

/// Why a mutant does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// No client, peer or disk can observe a difference.
    Equivalent,
    /// The difference is observable, but it is another correct design, which the tests must accept.
    Design,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    mutants: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    /// The exercise's name, without the project's tag.
    #[serde(alias = "function")]
    exercise: String,
    /// The changes, as the report prints them.
    changes: Vec<String>,
    kind: Kind,
    reason: String,
}

/// The name of a project's list, relative to the root of the tree.
pub fn file_of(project: &Project) -> String {
    if project.is_design() {
        return format!("{}{}/equivalent.toml", design::DIRECTORY, project.suffix());
    }
    format!("{}equivalent/{}.toml", plain::FOLDER, project.id)
}

/// The listed mutants of a project, by id. A project without a file has none.
pub fn load(project: &Project, cases: &[Case]) -> Result<BTreeMap<usize, Kind>> {
    let name = file_of(project);
    let text = match fs::read_to_string(tree::root().join(&name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        other => other.map_err(at(&name))?,
    };
    parse(&text, &tag_of(project), cases).map_err(|problems| Error::TestsFailed(format!("{name}:\n  {problems}")))
}

fn parse(text: &str, tag: &str, cases: &[Case]) -> std::result::Result<BTreeMap<usize, Kind>, String> {
    let file: File = toml::from_str(text).map_err(|error| error.to_string())?;
    let (mut listed, mut problems) = (BTreeMap::new(), Vec::new());
    for entry in &file.mutants {
        let exercise = format!("{tag} {}", entry.exercise);
        for change in &entry.changes {
            let problem = match cases.iter().find(|case| case.exercise == exercise && case.mutant.change == *change) {
                None => "no such mutant exists; update or remove the entry",
                Some(_) if entry.reason.trim().is_empty() => "the reason is empty; say why no test may kill it",
                Some(case) if listed.insert(case.id, entry.kind).is_some() => "it is listed twice; remove one entry",
                Some(_) => continue,
            };
            problems.push(format!("{exercise}: {change}: {problem}"));
        }
    }
    if problems.is_empty() { Ok(listed) } else { Err(problems.join("\n  ")) }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::cases, *};

    #[test]
    fn a_stale_repeated_or_unexplained_entry_is_an_error() {
        let parse = |changes: &str, reason: &str| {
            let entry =
                format!("[[mutants]]\nexercise = 'f'\nchanges = [{changes}]\nkind = 'design'\nreason = '{reason}'");
            parse(&entry, "1", &cases("a();\nb();"))
        };
        assert_eq!(parse("'delete `b();`'", "why"), Ok(BTreeMap::from([(1, Kind::Design)])));
        assert!(parse("'delete `c();`'", "why").unwrap_err().contains("no such mutant"));
        assert!(parse("'delete `b();`', 'delete `b();`'", "why").unwrap_err().contains("twice"));
        assert!(parse("'delete `b();`'", " ").unwrap_err().contains("reason is empty"));
    }
}
