//! Writes all mutants of a file into one source text, in which an environment variable selects one at run time.
//!
//! Without the variable the text behaves like the original. The original code always comes first, so that the compiler
//! reports a type mismatch inside the mutant that causes it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map},
    iter::Peekable,
    ops::Range,
};

use super::generate::{Mutant, Switch};

/// The module that every mutated file gets.
const RUNTIME: &str = include_str!("switch.rs");

/// A file with its mutants. The ranges are byte offsets in `text`.
#[derive(Default)]
pub struct Schema {
    /// The source text.
    pub text: String,
    /// The code that belongs to one mutant alone, with that mutant's id.
    pub alternatives: Vec<(Range<usize>, usize)>,
    /// The function bodies, with the ids of all mutants in each.
    pub functions: Vec<(Range<usize>, Vec<usize>)>,
}

/// A range of the original text at which mutants are switched.
#[derive(Default)]
struct Site<'a> {
    mutants: Vec<(usize, &'a Mutant)>,
    /// If the site is a function body, the ids of all mutants in it.
    contained: Vec<usize>,
}

/// The start and the end of a site. An outer site sorts before the sites inside it.
type Position = (usize, Reverse<usize>);

/// The schema of `original` with these mutants, each with its id.
pub fn render(original: &str, mutants: &[(usize, &Mutant)]) -> Schema {
    let position = |range: &Range<usize>| (range.start, Reverse(range.end));
    let mut sites: BTreeMap<Position, Site> = BTreeMap::new();
    for &(id, mutant) in mutants {
        let scope = match mutant.switch {
            Switch::Function => mutant.function.clone(),
            Switch::FailLet => mutant.range.end..mutant.range.end,
            _ => mutant.range.clone(),
        };
        sites.entry(position(&scope)).or_default().mutants.push((id, mutant));
        sites.entry(position(&mutant.function)).or_default().contained.push(id);
    }
    let mut writer = Writer { original, sites: sites.into_iter().peekable(), schema: Schema::default() };
    writer.push("#![allow(warnings)]\n");
    writer.copy(0..original.len());
    writer.push(&format!("\nmod mutation_switch {{\n{RUNTIME}}}\n"));
    writer.schema
}

struct Writer<'a> {
    original: &'a str,
    sites: Peekable<btree_map::IntoIter<Position, Site<'a>>>,
    schema: Schema,
}

impl Writer<'_> {
    fn push(&mut self, code: &str) {
        self.schema.text.push_str(code);
    }

    /// Copies a range of the original, with the switches of all sites in it.
    fn copy(&mut self, range: Range<usize>) {
        let mut next = range.start;
        while let Some(((start, Reverse(end)), site)) = self.sites.next_if(|((start, _), _)| *start < range.end) {
            self.push(&self.original[next..start]);
            let begin = self.schema.text.len();
            self.switch(start..end, &site.mutants);
            if !site.contained.is_empty() {
                self.schema.functions.push((begin..self.schema.text.len(), site.contained));
            }
            next = end;
        }
        self.push(&self.original[next..range.end]);
    }

    fn switch(&mut self, scope: Range<usize>, mutants: &[(usize, &Mutant)]) {
        let (forced, alternatives): (Vec<_>, Vec<_>) =
            mutants.iter().copied().partition(|(_, it)| matches!(it.switch, Switch::Force(_) | Switch::FailLet));
        let Some((_, first)) = alternatives.first() else { return self.force(scope, &forced) };
        let (open, close) = if first.switch == Switch::Expression { ("(", ")") } else { ("{", "}") };
        let ids: Vec<usize> = alternatives.iter().map(|(id, _)| *id).collect();
        self.push(&format!("{open}if mutation_switch::none_of(&{ids:?}) {{ "));
        self.force(scope.clone(), &forced);
        self.push(" }");
        for (id, mutant) in &alternatives {
            self.push(" else ");
            let begin = self.schema.text.len();
            if Some(id) != ids.last() {
                self.push(&format!("if mutation_switch::is({id}) "));
            }
            let (before, after) =
                (&self.original[scope.start..mutant.range.start], &self.original[mutant.range.end..scope.end]);
            self.push(&format!("{{ {before}{}{after} }}", mutant.replacement));
            self.schema.alternatives.push((begin..self.schema.text.len(), *id));
        }
        self.push(close);
    }

    fn force(&mut self, scope: Range<usize>, mutants: &[(usize, &Mutant)]) {
        for (id, mutant) in mutants {
            self.push(&match mutant.switch {
                Switch::Force(value) => format!("mutation_switch::force({id}, {value}, "),
                _ => format!(" && mutation_switch::force({id}, false, true"),
            });
        }
        self.copy(scope);
        self.push(&")".repeat(mutants.len()));
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, process::Command};

    use super::{super::generate::tests::exercise, *};

    #[test]
    fn the_variable_selects_one_mutant_and_an_unmutated_run_records_those_that_it_reaches() {
        let code =
            "let mut n = 6;\nif let Some(m) = Some(2) { n -= m; }\nif given() { n = n.max(1); }\nprint!(\"{n}\");";
        let (text, mutants) = exercise("fn main()", code);
        let schema = render(&text, &(1..).zip(&mutants).collect::<Vec<_>>());
        let directory = tempfile::tempdir().unwrap();
        let [source, program, reached] = ["main.rs", "main", "reached"].map(|name| directory.path().join(name));
        fs::write(&source, &schema.text).unwrap();
        let compiled = Command::new("rustc").arg("--edition=2024").arg(&source).arg("-o").arg(&program).status();
        assert!(compiled.unwrap().success(), "{}", schema.text);

        let output = |command: &mut Command| String::from_utf8(command.output().unwrap().stdout).unwrap();
        assert_eq!(output(Command::new(&program).env("MUTANTS_REACHED", &reached)), "4");
        let reached = fs::read_to_string(reached).unwrap();
        let results = (1..).zip(&mutants).map(|(id, mutant): (usize, _)| {
            let result = output(Command::new(&program).env("MUTANT", id.to_string()));
            let is_reached = reached.lines().any(|line| line == id.to_string());
            format!("{}: {result} {is_reached}", mutant.change)
        });
        let expected = [
            "force `let Some(m) = Some(2)` to false: 6 true",
            "delete `n -= m;`: 6 true",
            "replace -= with += in `n -= m`: 8 true",
            "replace -= with /= in `n -= m`: 3 true",
            "force `given()` to true: 4 false",
            "force `given()` to false: 4 true",
            "delete `n = n.max(1);`: 4 true",
            "replace max with min in `n.max(1)`: 1 true",
        ];
        assert_eq!(results.collect::<Vec<_>>(), expected);
    }
}
