//! Checks that no test is left out of every tier. The part `ci` runs this check before its tests.
//!
//! The compiled programs list their tests. The sources are read too, to find a test that no program contains: one behind
//! a feature, in a file that no module declares, or in another workspace.

use std::{collections::BTreeSet, fs};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{
    listing::{COMMAND, Label, Test},
    manifest::{CI, Part, Tiers},
};
use crate::{
    error::{Error, Result, at},
    tree,
};

/// What the tree contains.
#[derive(Default)]
struct Found {
    /// The compiled tests.
    compiled: Vec<Label>,
    /// File and function name of the tests that no program contains.
    not_compiled: Vec<(String, String)>,
}

/// Checks the manifest against all tests of the workspace.
pub fn check(tiers: &Tiers, tests: &[Test]) -> Result<()> {
    let problems = problems(tiers, &find(tests)?);
    if problems.is_empty() { Ok(()) } else { Err(Error::Tiers { problems }) }
}

fn find(tests: &[Test]) -> Result<Found> {
    let mut found = Found::default();
    let mut functions = BTreeSet::new();
    for Test { program, path, label } in tests {
        functions.insert((program.package.clone(), path.rsplit("::").next().unwrap_or_default().to_owned()));
        found.compiled.push(label.clone());
    }
    for file in tree::files()?.iter().filter(|file| file.ends_with(".rs")) {
        let path = tree::root().join(file);
        let package = path.ancestors().find(|directory| directory.join("Cargo.toml").is_file()).unwrap_or(tree::root());
        let text = fs::read_to_string(&path).map_err(at(&path))?;
        let names = test_functions(&text).into_iter();
        let missing = names.filter(|name| !functions.contains(&(package.to_owned(), name.clone())));
        found.not_compiled.extend(missing.map(|name| (file.clone(), name)));
    }
    Ok(found)
}

fn problems(tiers: &Tiers, found: &Found) -> Vec<String> {
    let mut problems = Vec::new();
    for test in &found.compiled {
        if test.part.as_ref().is_some_and(|part| part != CI) && !tiers.parts.iter().any(|part| part.selects(test)) {
            problems.push(format!(
                "{} belongs to no tier: its #[ignore] must end in \"{COMMAND}{CI}\", or name a part that selects it",
                test.id
            ));
        }
    }
    let is_covered = |file: &str| tiers.parts.iter().flat_map(|part| &part.sources).any(|path| file.starts_with(path));
    for (file, name) in found.not_compiled.iter().filter(|(file, _)| !is_covered(file)) {
        problems.push(format!(
            "{file}: {name} belongs to no tier, because no test program contains it: declare its module, enable its \
             feature in `workspace`, or add it to the `sources` of the part that runs it"
        ));
    }
    for selector in tiers.parts.iter().flat_map(Part::selectors) {
        if !found.compiled.iter().any(|test| test.id.starts_with(selector)) {
            problems.push(format!("\"{selector}\" matches no test: correct or remove it"));
        }
    }
    problems
}

/// Names of the functions marked `#[test]` or `#[tokio::test]`, except those that a macro names.
fn test_functions(source: &str) -> Vec<String> {
    let mut names = Vec::new();
    // Most files have no tests, and need not be tokenised.
    if let Some(tokens) = source.contains("test").then(|| source.parse().ok()).flatten() {
        collect(tokens, &mut names);
    }
    names
}

fn collect(tokens: TokenStream, names: &mut Vec<String>) {
    let (mut is_test, mut tokens) = (false, tokens.into_iter().peekable());
    while let Some(token) = tokens.next() {
        match (token, tokens.peek()) {
            (TokenTree::Punct(mark), Some(TokenTree::Group(attribute)))
                if mark.as_char() == '#' && attribute.delimiter() == Delimiter::Bracket =>
            {
                let path = attribute.stream().into_iter().take_while(|part| !matches!(part, TokenTree::Group(_)));
                is_test |= path.last().is_some_and(|last| last.to_string() == "test");
            }
            (TokenTree::Ident(word), next) if word == "fn" => {
                if let (true, Some(TokenTree::Ident(name))) = (std::mem::take(&mut is_test), next) {
                    names.push(name.to_string());
                }
            }
            (TokenTree::Group(group), _) => collect(group.stream(), names),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = r#"
        workspace = []
        test = {}
        [[part]]
        name = "long"
        suite = "sim"
        about = ""
        sources = ["other/"]
        tests = { cargo = [], only = ["a/slow::kept"] }
    "#;

    /// An ignored test is written `ID@PART`.
    fn problems_of(compiled: &[&str], rest: Found) -> Vec<String> {
        let label = |test: &&str| {
            let mut words = test.split('@').map(str::to_owned);
            Label { id: words.next().unwrap(), part: words.next() }
        };
        let compiled = compiled.iter().map(label).collect();
        problems(&toml::from_str(MANIFEST).unwrap(), &Found { compiled, ..rest })
    }

    fn assert_only_problem(problems: &[String], start: &str) {
        assert!(matches!(problems, [problem] if problem.starts_with(start)), "{problems:?}");
    }

    #[test]
    fn a_test_that_no_tier_selects_is_reported() {
        assert_eq!(problems_of(&["a/lib::one", "a/lib::two@ci", "a/slow::kept@long"], Found::default()), [""; 0]);
        for (id, part) in [("a/slow::forgotten", "long"), ("a/slow::kept_too", "misspelt"), ("a/slow::kept_too", "")] {
            let problems = problems_of(&["a/slow::kept", &format!("{id}@{part}")], Found::default());
            assert_only_problem(&problems, &format!("{id} belongs to no tier"));
        }
    }

    #[test]
    fn an_uncompiled_test_is_reported() {
        let not_compiled = ["a/orphan.rs", "other/x.rs"].map(|file| (file.to_owned(), "lost".to_owned())).to_vec();
        let problems = problems_of(&["a/slow::kept"], Found { not_compiled, ..Found::default() });
        assert_only_problem(&problems, "a/orphan.rs: lost belongs to no tier");
    }

    #[test]
    fn a_selector_that_matches_nothing_is_reported() {
        let problems = problems_of(&["a/lib::one"], Found::default());
        assert_only_problem(&problems, "\"a/slow::kept\" matches no test");
    }

    #[test]
    fn test_functions_are_found_in_modules_and_macros_but_not_in_text() {
        let source = r##"
            #[cfg(test)] mod tests { fn helper() {} #[test] #[should_panic] fn one() {} }
            #[tokio::test(flavor = "multi_thread")] async fn two() {}
            proptest! { #[test] fn three(x: u8) {} }
            macro_rules! m { ($name:ident) => { #[test] fn $name() {} fn other() {} } }
            // #[test] fn comment() {}
            const TEXT: &str = "#[test] fn text() {}";
        "##;
        assert_eq!(test_functions(source), ["one", "two", "three"]);
    }
}
