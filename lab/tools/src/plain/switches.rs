//! One build that holds both solutions, every mistake and every stub. Variables select among them when a test runs,
//! so trying one costs no compilation. Without the variables, the build is the second solution.

use super::{Pieces, mistakes::Mistakes};
use crate::test_project::Program;

/// The `what` of a mistake.
pub const MISTAKE: &str = "MISTAKE";
/// If not empty, selects the tree's solution.
pub const REFERENCE: &str = "REFERENCE";
/// The exercises that are stubs, as in `2AB log::maybe_append`, separated by commas.
pub const STUBS: &str = "STUBS";

/// Each exercise as a switch between its versions.
pub fn pieces(reference: &Pieces, second: &Pieces, mistakes: &Mistakes) -> Pieces {
    let read = |variable: &str| format!("std::env::var({variable:?}).unwrap_or_default()");
    let switch = |key @ (tag, name): &(String, String)| {
        let is_stub = format!("{}.split(',').any(|it| it == \"{tag} {name}\")", read(STUBS));
        let mut versions = vec![(is_stub, format!("todo!(\"{tag}: {name}\")"))];
        for mistake in mistakes.all().filter(|mistake| mistake.key() == *key) {
            versions.push((format!("{} == {:?}", read(MISTAKE), mistake.what), mistake.code.clone()));
        }
        if reference[key] != second[key] {
            versions.push((format!("!{}.is_empty()", read(REFERENCE)), reference[key].clone()));
        }
        let conditions: String = versions.iter().map(|(condition, _)| format!("{condition}, ")).collect();
        let arm = |(number, (_, code)): (usize, &(String, String))| format!("Some({number}) => {{\n{code}\n}}\n");
        let arms: String = versions.iter().enumerate().map(arm).collect();
        format!(
            "static VERSION: std::sync::OnceLock<Option<usize>> = std::sync::OnceLock::new();\n\
             match VERSION.get_or_init(|| [{conditions}].iter().position(|it| *it)) {{\n{arms}_ => {{\n{}\n}}\n}}",
            second[key]
        )
    };
    second.keys().map(|key| (key.clone(), switch(key))).collect()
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
