//! A project's `rules.toml`, which names the graded test of each rule, and the static check of its rules.
//!
//! Invariant: if [`problems`] finds none, every requirement of the specification has an id, and every id has one class,
//! and a test and a mistake in each of its phases.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use serde::Deserialize;

use super::{
    spec,
    variant::{Variant, Variants, reference, texts_of},
};
use crate::{
    design::DIRECTORY,
    error::{Error, Result, at},
    labs::Project,
    scoring::Class,
    tree,
};

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a test's name, or a table of test names by phase")]
enum Entry {
    Test(String),
    Phases(BTreeMap<String, String>),
}

/// The graded test for each rule, such as `raft-1`, or for each of its phases, such as `raft-2/candidate`.
pub struct Rules(BTreeMap<String, String>);

impl Rules {
    /// Reads the rules of the project in the directory `name`, such as `raft`.
    pub fn load(name: &str) -> Result<Self> {
        let file = format!("{DIRECTORY}{name}/rules.toml");
        if !tree::root().join(&file).exists() {
            return Err(Error::Usage(format!("{file} is missing; create it, with the graded test of each rule id")));
        }
        tree::read_toml(&file).map(Self::new)
    }

    fn new(entries: BTreeMap<String, Entry>) -> Self {
        let tests = entries.into_iter().flat_map(|(id, entry)| match entry {
            Entry::Test(test) => vec![(id, test)],
            Entry::Phases(phases) => phases.into_iter().map(|(phase, test)| (format!("{id}/{phase}"), test)).collect(),
        });
        Self(tests.collect())
    }

    /// The test for an element of a mistake's `breaks`.
    pub fn test_of(&self, rule: &str) -> Result<&str> {
        self.0.get(rule).map(String::as_str).ok_or_else(|| {
            Error::Usage(match self.phases(id_of(rule))[..] {
                [] => format!("unknown rule `{rule}`; add it to rules.toml, or correct `breaks`"),
                ref phases => format!("`{rule}` has an unknown or missing phase; use {}", phases.join(" or ")),
            })
        })
    }

    fn phases(&self, id: &str) -> Vec<&str> {
        self.0.keys().map(String::as_str).filter(|rule| id_of(rule) == id).collect()
    }

    /// Compares the rules with the ids of the specification, the graded tests and the mistakes.
    fn gaps(&self, specified: &BTreeSet<String>, tests: &[&str], mistakes: &[Variant]) -> Vec<String> {
        let untested = specified.iter().filter(|id| self.phases(id).is_empty());
        let mut gaps: Vec<String> = untested.map(|id| format!("{id} has no test; name one in rules.toml")).collect();
        for (rule, test) in &self.0 {
            if !specified.contains(id_of(rule)) {
                gaps.push(format!("{rule} is not in the specification; cite it there, or remove it from rules.toml"));
            }
            if !tests.contains(&test.as_str()) {
                gaps.push(format!("{rule} names the unknown test {test}; use one of project.toml"));
            }
            if !mistakes.iter().any(|mistake| mistake.expected.breaks.contains(rule)) {
                gaps.push(format!("{rule} has no mistake; add one that `breaks` it to mistakes.toml"));
            }
        }
        for mistake in mistakes {
            let errors = mistake.expected.breaks.iter().filter_map(|rule| self.test_of(rule).err());
            gaps.extend(errors.map(|error| format!("{}: {error}", mistake.what)));
        }
        gaps
    }
}

fn id_of(rule: &str) -> &str {
    rule.split_once('/').map_or(rule, |(id, _)| id)
}

/// Whether the project has a specification of its own, and does not only test the crate of another further.
pub fn apply_to(project: &Project) -> bool {
    project.solution.as_ref().is_none_or(|package| package.starts_with(&format!("{DIRECTORY}{}/", project.suffix())))
}

/// The names and texts of the pages of a project's specification.
fn pages(project: &Project) -> Result<Vec<(String, String)>> {
    let prefix = format!("docs/{DIRECTORY}{}-spec", project.suffix());
    let names = tree::files()?.into_iter().filter(|name| name.starts_with(&prefix) && name.ends_with(".md"));
    names.map(|name| fs::read_to_string(tree::root().join(&name)).map_err(at(&name)).map(|it| (name, it))).collect()
}

/// The class tags of a project's specification.
pub struct Classes(Vec<(String, Class)>);

impl Classes {
    pub fn load(project: &Project) -> Result<Self> {
        let text = String::from_iter(pages(project)?.into_iter().map(|(_, page)| page));
        Ok(Self(spec::classes(&text).map(|(id, class)| (id.to_owned(), class)).collect()))
    }

    /// The `harm` of a mistake, or else the worst class of the rules that it breaks.
    pub fn harm_of(&self, mistake: &Variant) -> Result<Class> {
        let worst = mistake.expected.breaks.iter().flat_map(|rule| self.of(id_of(rule))).min();
        let unknown = "it breaks no rule with a class; set `harm` to safety, liveness or none";
        mistake.expected.harm.or(worst).ok_or_else(|| Error::Usage(unknown.to_owned()))
    }

    fn of(&self, id: &str) -> Vec<Class> {
        self.0.iter().filter(|(tagged, _)| tagged == id).map(|(_, class)| *class).collect()
    }

    /// The rules without exactly one class, and the mistakes without a harm.
    fn gaps(&self, specified: &BTreeSet<String>, mistakes: &[Variant]) -> Vec<String> {
        let counts = specified.iter().map(|id| (id, self.of(id).len())).filter(|(_, count)| *count != 1);
        let rules = counts.map(|(id, count)| format!("{id} has {count} class tags; give it one, as in [{id}, safety]"));
        rules
            .chain(mistakes.iter().filter_map(|it| Some(format!("{}: {}", it.what, self.harm_of(it).err()?))))
            .collect()
    }
}

/// What can be found wrong with a project's rules, mistakes and alternatives without compiling them.
pub fn problems(project: &Project) -> Result<Vec<String>> {
    let (mut problems, mut specified) = (Vec::new(), BTreeSet::new());
    if !apply_to(project) {
        return Ok(problems);
    }
    for (name, page) in pages(project)? {
        problems
            .extend(spec::untagged(&page).iter().map(|(line, text)| format!("{name}:{line}: add a rule id: {text}")));
        for id in spec::ids(&page) {
            let (owner, _) = id.split_once('-').expect("invariant: an id starts with its project");
            if owner == project.suffix() {
                specified.insert(id.to_owned());
            } else if !Rules::load(owner).is_ok_and(|rules| !rules.phases(id).is_empty()) {
                problems.push(format!("{name}: no project has the rule {id}; correct the id"));
            }
        }
    }
    if specified.is_empty() {
        problems.push("the specification has no rule ids; give each requirement one".to_owned());
    }
    let (Variants { mistakes, alternatives }, reference) = (Variants::load(project)?, texts_of(&reference(project)?));
    let tests: Vec<&str> = project.tests.iter().map(|test| test.name.as_str()).collect();
    match Rules::load(project.suffix()) {
        Ok(rules) => problems.extend(rules.gaps(&specified, &tests, &mistakes)),
        Err(error) => problems.push(error.to_string()),
    }
    problems.extend(Classes::load(project)?.gaps(&specified, &mistakes));
    for variant in mistakes.iter().chain(&alternatives) {
        problems.extend(variant.apply(&reference).err().map(|error| error.to_string()));
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_has_one_class_and_a_mistake_has_the_worst_unless_it_names_its_harm() {
        let tags = [("rpc-1", Class::Liveness), ("rpc-2", Class::Safety), ("rpc-2", Class::Safety)];
        let classes = Classes(tags.map(|(id, class)| (id.to_owned(), class)).into());
        let mistake = |keys| toml::from_str(&format!("what = 'w'\nfile = ''\nright = ''\nwrong = ''\n{keys}")).unwrap();
        assert_eq!(classes.harm_of(&mistake("breaks = ['rpc-1', 'rpc-2/up']")).unwrap(), Class::Safety);
        assert_eq!(classes.harm_of(&mistake("breaks = ['rpc-1']\nharm = 'none'")).unwrap(), Class::Conformance);
        let gaps = classes.gaps(&["rpc-1", "rpc-2", "rpc-3"].map(String::from).into(), &[mistake("")]);
        assert_eq!(Vec::from_iter(gaps.iter().map(|it| &it[..11])), ["rpc-2 has 2", "rpc-3 has 0", "w: it break"]);
    }

    #[test]
    fn every_rule_and_phase_needs_a_citation_a_test_and_a_mistake() {
        let rules = Rules::new(toml::from_str("rpc-1 = 'a'\nrpc-2 = { up = 'a', down = 'b' }").unwrap());
        let gaps = |specified: &[&str], tests: &[&str], breaks: &[&str]| {
            let mistake = format!("what = 'w'\nfile = ''\nright = ''\nwrong = ''\nbreaks = {breaks:?}");
            let specified = specified.iter().map(|id| id.to_string()).collect();
            rules.gaps(&specified, tests, &[toml::from_str(&mistake).unwrap()]).join("\n")
        };
        let (ids, tests, breaks) = (["rpc-1", "rpc-2"], ["a", "b"], ["rpc-1", "rpc-2/up", "rpc-2/down"]);
        assert_eq!(gaps(&ids, &tests, &breaks), "");
        assert!(gaps(&["rpc-1", "rpc-2", "rpc-3"], &tests, &breaks).starts_with("rpc-3 has no test"));
        assert!(gaps(&["rpc-2"], &tests, &breaks).starts_with("rpc-1 is not in the specification"));
        assert!(gaps(&ids, &["a"], &breaks).starts_with("rpc-2/down names the unknown test b"));
        assert!(gaps(&ids, &tests, &breaks[..2]).starts_with("rpc-2/down has no mistake"));
        assert!(gaps(&ids, &tests, &["rpc-2"]).ends_with("use rpc-2/down or rpc-2/up"));
        assert!(gaps(&ids, &tests, &["rpc-9"]).contains("unknown rule `rpc-9`"));
    }
}
