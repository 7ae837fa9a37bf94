//! Compiles a copy of the tree with all mutants in it, and drops the mutants that the compiler rejects.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::{
    Case,
    generate::{Mutant, Switch},
    schemata::{self, Schema},
    sources::Source,
    verdicts::{Verdict, Verdicts},
};
use crate::{
    error::{Error, Result},
    snapshot::Snapshot,
    test_project::{Program, Runner},
};

/// The mutated copy of the tree.
pub struct Workspace<'a> {
    sources: &'a [Source],
    cases: &'a [Case],
    runner: Runner,
    /// Mutants that are compiled as copies of their function, because an error in it could not be attributed.
    isolated: BTreeSet<usize>,
}

/// A line of cargo's JSON output that carries a diagnostic.
#[derive(Deserialize)]
struct Message {
    message: Diagnostic,
}

#[derive(Deserialize)]
struct Diagnostic {
    level: String,
    rendered: String,
    spans: Vec<Span>,
}

#[derive(Deserialize)]
struct Span {
    file_name: String,
    byte_start: usize,
    is_primary: bool,
    expansion: Option<Box<Expansion>>,
}

#[derive(Deserialize)]
struct Expansion {
    span: Span,
}

impl Diagnostic {
    /// The file and offset of the error; for an error inside a macro, those of the outermost call.
    fn location(&self) -> Option<(&str, usize)> {
        let mut span = self.spans.iter().find(|span| span.is_primary)?;
        while let Some(expansion) = &span.expansion {
            span = &expansion.span;
        }
        Some((&span.file_name, span.byte_start))
    }
}

impl<'a> Workspace<'a> {
    /// A workspace in the runner's tree. Nothing is written before the first build.
    pub fn new(runner: Runner, sources: &'a [Source], cases: &'a [Case]) -> Self {
        Self { sources, cases, runner, isolated: BTreeSet::new() }
    }

    /// Compiles the test programs that these arguments of `cargo test` select.
    ///
    /// A failed round stops before code generation, so it costs about as much as `cargo check`, and needs no second
    /// build of the dependencies.
    pub fn build(&mut self, arguments: &[String], verdicts: &mut Verdicts) -> Result<Vec<Program>> {
        loop {
            let schemata = self.write(verdicts)?;
            let errors = self.compile(arguments)?;
            if errors.is_empty() {
                return self.runner.build(arguments);
            }
            let (rejected, suspects) = blame(&errors, &schemata);
            if rejected.is_empty() && suspects.is_subset(&self.isolated) {
                errors.iter().for_each(|error| eprint!("{}", error.rendered));
                return Err(Error::DoesNotCompile { errors: String::new() });
            }
            println!("  {} mutants do not compile; building again", rejected.len());
            rejected.iter().try_for_each(|id| verdicts.set(&self.cases[*id], Verdict::NotCompiling))?;
            self.isolated.extend(suspects);
        }
    }

    /// Writes the copy, and returns the schemata by file name.
    fn write(&self, verdicts: &Verdicts) -> Result<BTreeMap<&'a str, Schema>> {
        let mut schemata = BTreeMap::new();
        for Source { name, text, .. } in self.sources {
            let is_included = |case: &&Case| case.file == *name && verdicts.of(case) != Some(&Verdict::NotCompiling);
            let with_switch = |case: &Case| {
                let switch = if self.isolated.contains(&case.id) { Switch::Function } else { case.mutant.switch };
                (case.id, Mutant { switch, ..case.mutant.clone() })
            };
            let mutants: Vec<_> = self.cases.iter().filter(is_included).map(with_switch).collect();
            if !mutants.is_empty() {
                let mutants: Vec<_> = mutants.iter().map(|(id, mutant)| (*id, mutant)).collect();
                schemata.insert(name.as_str(), schemata::render(text, &mutants));
            }
        }
        let mut files = Snapshot::of_tree()?;
        files.texts.extend(schemata.iter().map(|(name, schema)| (name.to_string(), schema.text.clone())));
        files.write(self.runner.folder())?;
        Ok(schemata)
    }

    /// Runs cargo, and returns the compiler's errors.
    fn compile(&self, arguments: &[String]) -> Result<Vec<Diagnostic>> {
        let mut cargo = self.runner.cargo()?;
        cargo.arg("test").args(arguments).args(["--quiet", "--no-run", "--message-format", "json"]);
        let output = cargo.output().map_err(|error| Error::Cargo(error.to_string()))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let messages = stdout.lines().filter_map(|line| serde_json::from_str::<Message>(line).ok());
        let errors: Vec<_> = messages.map(|line| line.message).filter(|it| it.level == "error").collect();
        if errors.is_empty() && !output.status.success() {
            return Err(Error::Cargo(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        Ok(errors)
    }
}

/// The mutants whose own code has an error, and all mutants of the other functions that have one.
fn blame(errors: &[Diagnostic], schemata: &BTreeMap<&str, Schema>) -> (BTreeSet<usize>, BTreeSet<usize>) {
    let (mut rejected, mut functions) = (BTreeSet::new(), Vec::new());
    for (file, offset) in errors.iter().filter_map(Diagnostic::location) {
        let Some(schema) = schemata.get(file) else { continue };
        rejected.extend(schema.alternatives.iter().filter(|(range, _)| range.contains(&offset)).map(|(_, id)| *id));
        functions.extend(schema.functions.iter().filter(|(range, _)| range.contains(&offset)).map(|(_, ids)| ids));
    }
    functions.retain(|ids| !ids.iter().any(|id| rejected.contains(id)));
    (rejected, functions.into_iter().flatten().copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_rejects_the_mutant_that_contains_it_or_else_isolates_its_function() {
        let schema = Schema {
            text: String::new(),
            alternatives: vec![(10..20, 0), (20..30, 1), (60..70, 2)],
            functions: vec![(0..50, vec![0, 1]), (50..90, vec![2, 3])],
        };
        let error = |byte_start| Diagnostic {
            level: "error".to_owned(),
            rendered: String::new(),
            spans: vec![Span { file_name: "a.rs".to_owned(), byte_start, is_primary: true, expansion: None }],
        };
        let blamed = blame(&[20, 40, 80].map(error), &BTreeMap::from([("a.rs", schema)]));
        assert_eq!(blamed, (BTreeSet::from([1]), BTreeSet::from([2, 3])));
    }
}
