//! One build that holds both solutions, every mistake and every stub. Variables select among them when a test runs,
//! so trying one costs no compilation. Without the variables, the build is the second solution.

use super::{Pieces, key, mistakes::Mistake};
use crate::{
    bugs::switch::{Version, select, value_of},
    error::Result,
    handout::additions::Addition,
    markers::{Marked, Markers, Region},
    snapshot::Snapshot,
    test_project::{Program, Runner},
};

/// If not empty, selects the tree's solution.
const REFERENCE: &str = "REFERENCE";
/// The unwritten steps, as in `2AB log::maybe_append` or `2C +peer::persist`, separated by commas.
pub const STUBS: &str = "STUBS";

/// Writes the runner's copy of the tree, with each exercise as a switch between its versions.
pub fn write(
    runner: &Runner,
    markers: &Markers,
    [reference, second]: [&Pieces; 2],
    mistakes: &[&Mistake],
    additions: &[Addition],
) -> Result<()> {
    let is_unwritten = |step: &str| format!("{}.split(',').any(|it| it == \"{step}\")", value_of(STUBS));
    let switch = |region @ Region { tag, name, .. }: &Region| {
        let (key, stub) = (&key(region), format!("todo!(\"{tag}: {name}\")"));
        let mut versions = vec![Version { condition: is_unwritten(&format!("{tag} {name}")), code: stub }];
        let added = additions.iter().filter(|it| it.extends(region));
        versions.extend(added.map(|it| Version { condition: is_unwritten(&it.step()), code: it.before.clone() }));
        versions.extend(mistakes.iter().filter_map(|it| Some(Version::of_bug(&it.bug.name, it.edited.get(key)?))));
        if reference[key] != second[key] {
            let condition = format!("!{}.is_empty()", value_of(REFERENCE));
            versions.push(Version { condition, code: reference[key].clone() });
        }
        select(&versions, &second[key])
    };
    // A design exercise gets the fields and types of both solutions, so their names must differ.
    let piece = |file: &Marked, region: &Region| {
        let code = second.get(&key(region))?;
        Some(if region.is_exercise() { switch(region) } else { format!("{}\n{code}", file.piece(region)) })
    };
    Snapshot::of_tree()?.filled(markers, |_| "", piece).write(runner.folder())
}

/// The variable and the value that make these exercises stubs.
pub fn stubs<'a>(exercises: impl Iterator<Item = &'a Region>) -> (&'static str, String) {
    (STUBS, Vec::from_iter(exercises.map(|it| format!("{} {}", it.tag, it.name))).join(","))
}

/// These tests with these variables, on the tree's solution or on the second.
pub fn set<'a>(
    tests: impl Iterator<Item = &'a (Program, String)>,
    variables: &[(&str, &str)],
    is_reference: bool,
) -> Vec<(Program, String)> {
    let all = variables.iter().copied().chain([(REFERENCE, if is_reference { "1" } else { "" })]);
    let variables = Vec::from_iter(all.map(|(name, value)| (name.to_owned(), value.to_owned())));
    tests.map(|(program, path)| (Program { variables: variables.clone(), ..program.clone() }, path.clone())).collect()
}
