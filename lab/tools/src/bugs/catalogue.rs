//! Reads a catalogue of bugs, which is a TOML file with a list of tables, and applies a bug to source code.
//!
//! Every bug has `what`, one [`Edit`], and optionally `name` and further edits in `also`. Its other keys belong to the
//! catalogue, and say what must detect it.
//!
//! Invariant: the bugs of a catalogue have distinct names.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, de::DeserializeOwned};

use super::{Edit, Texts};
use crate::{
    error::{Error, Result},
    tree,
};

/// The directory of the catalogues of `make mutants`.
const MUTANTS: &str = "tests/mutants/";

/// One bug. `T` holds the keys of its catalogue.
#[derive(Deserialize)]
#[serde(try_from = "Listed", bound = "T: DeserializeOwned")]
#[non_exhaustive]
pub struct Bug<T> {
    /// What selects it in a switched build. The default is `what`.
    pub name: String,
    /// What goes wrong.
    pub what: String,
    /// At least one. Each applies to the result of those before it.
    pub edits: Vec<Edit>,
    /// What must detect it.
    pub expected: T,
}

/// A bug as its file has it.
#[derive(Deserialize)]
struct Listed {
    name: Option<String>,
    what: String,
    #[serde(alias = "piece")]
    file: String,
    right: String,
    wrong: String,
    #[serde(default)]
    also: Vec<Edit>,
    #[serde(flatten)]
    expected: toml::Table,
}

impl<T: DeserializeOwned> TryFrom<Listed> for Bug<T> {
    type Error = String;

    fn try_from(
        Listed { name, what, file, right, wrong, also, expected }: Listed,
    ) -> std::result::Result<Self, String> {
        let name = name.unwrap_or_else(|| what.clone());
        let expected = expected.try_into().map_err(|error| format!("{name}: {error}"))?;
        Ok(Self { name, what, edits: [vec![Edit { file, right, wrong }], also].concat(), expected })
    }
}

impl<T> Bug<T> {
    /// The files that it changes, with its edits.
    pub fn apply(&self, correct: &Texts) -> Result<Texts> {
        let mut changed = Texts::new();
        for Edit { file, right, wrong } in &self.edits {
            let misfit = |reason: String| Error::Usage(format!("{}: {reason}", self.name));
            let code = changed.get(file).or(correct.get(file));
            let code = code.ok_or_else(|| misfit(format!("there is no file or exercise {file}; correct its name")))?;
            let count = code.matches(right).count();
            if count != 1 {
                return Err(misfit(format!(
                    "{file} must contain `right` once, not {count} times; update it:\n{right}"
                )));
            }
            changed.insert(file.clone(), code.replace(right, wrong));
        }
        Ok(changed)
    }
}

/// The bugs of the catalogue `file`, whose tables are called `table`.
pub fn load<T: DeserializeOwned>(file: &str, table: &str) -> Result<Vec<Bug<T>>> {
    let mut tables: BTreeMap<String, Vec<Listed>> = tree::read_toml(file)?;
    let bugs = tables.remove(table).filter(|_| tables.is_empty());
    let bugs = bugs.ok_or_else(|| Error::Usage(format!("{file}: every entry must start with [[{table}]]")))?;
    // After parsing, because the parser would blame the first entry's line.
    let bugs = bugs.into_iter().map(|bug| bug.try_into().map_err(|error| Error::Usage(format!("{file}: {error}"))));
    let (bugs, mut names) = (bugs.collect::<Result<Vec<Bug<T>>>>()?, BTreeSet::new());
    match bugs.iter().find(|bug| !names.insert(&bug.name)) {
        Some(bug) => Err(Error::Usage(format!("{file}: two entries are called `{}`; rename one", bug.name))),
        None => Ok(bugs),
    }
}

/// The bugs of `make mutants`, by the crate after which their catalogue is named.
pub fn mutant_catalogues<T: DeserializeOwned>() -> Result<BTreeMap<String, Vec<Bug<T>>>> {
    let mut catalogues = BTreeMap::new();
    for file in tree::files()? {
        let is_of_an_editor = |name: &&str| name.starts_with(['.', '#']) || name.ends_with('~');
        let Some(name) = file.strip_prefix(MUTANTS).filter(|name| !is_of_an_editor(name)) else { continue };
        let remedy = "move its bug into the crate's TOML file, as docs/contribute/maintaining.md describes";
        let package =
            name.strip_suffix(".toml").ok_or_else(|| Error::Usage(format!("{file} is no catalogue; {remedy}")))?;
        catalogues.insert(package.to_owned(), load(&file, "bug")?);
    }
    Ok(catalogues)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Expected {
        test: String,
    }

    const FIRST: &str = "what = 'w'\nfile = 'a.rs'\nright = 'x'\nwrong = 'z'\ntest = 't'\n";

    #[test]
    fn each_edit_changes_one_place_in_the_result_of_the_one_before() {
        let correct = Texts::from(["a.rs", "b.rs", "c.rs"].map(|file| (file.to_owned(), "x y y".to_owned())));
        let apply = |file: &str, right: &str| {
            let text = format!("{FIRST}also = [{{ file = '{file}', right = '{right}', wrong = '2' }}]");
            let changed = toml::from_str::<Bug<Expected>>(&text).unwrap().apply(&correct);
            changed.map(|it| Vec::from_iter(it.into_values())).map_err(|error| error.to_string())
        };
        assert_eq!(apply("b.rs", "x").unwrap(), ["z y y", "2 y y"]);
        assert_eq!(apply("a.rs", "z").unwrap(), ["2 y y"]);
        assert!(apply("a.rs", "x").unwrap_err().contains("not 0 times"));
        assert!(apply("b.rs", "y").unwrap_err().starts_with("w: b.rs must contain `right` once, not 2 times"));
        assert!(apply("d.rs", "x").unwrap_err().contains("no file or exercise d.rs"));
    }

    #[test]
    fn a_catalogue_rejects_unknown_keys_unknown_tables_and_a_repeated_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("bugs.toml");
        let read = |text: String| {
            tree::write(&file, &text).unwrap();
            let bugs = load::<Expected>(file.to_str().unwrap(), "bug").map_err(|error| error.to_string())?;
            Ok::<_, String>(Vec::from_iter(bugs.iter().map(|bug| format!("{} {}", bug.name, bug.expected.test))))
        };
        assert_eq!(read(format!("[[bug]]\n{FIRST}[[bug]]\nname = 'n'\n{FIRST}")).unwrap(), ["w t", "n t"]);
        assert!(read(format!("[[bug]]\n{FIRST}tets = 't'")).unwrap_err().contains("w: unknown field `tets`"));
        assert!(read(format!("[[bug]]\n{FIRST}[[bugs]]\n{FIRST}")).unwrap_err().contains("must start with [[bug]]"));
        assert!(read(format!("[[bug]]\n{FIRST}[[bug]]\n{FIRST}")).unwrap_err().contains("two entries are called `w`"));
    }
}
