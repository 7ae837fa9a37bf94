//! The rules with which a handout's Makefile responds to the targets of later releases, without compiling anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::release;

/// The targets that a Makefile's help lists, except patterns.
pub fn targets(makefile: &str) -> impl Iterator<Item = &str> {
    let names = makefile.lines().filter(|line| line.contains(" ## ")).filter_map(|line| Some(line.split_once(':')?.0));
    names.filter(|name| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-'))
}

/// The Makefile with a rule for each target in `later` that it lacks. A target comes with the argument of
/// `make upgrade` that selects its release, and its first mention counts.
pub fn with_rules(makefile: &str, later: &[(String, String)]) -> String {
    let mut defined: BTreeSet<&str> = targets(makefile).collect();
    let mut releases: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (target, argument) in later.iter().filter(|(target, _)| defined.insert(target)) {
        releases.entry(argument).or_default().push(target);
    }
    if releases.is_empty() {
        return makefile.to_owned();
    }
    let instructions = release::instructions("$(call quoted,$(CURDIR))", "$(1)");
    let mut text = format!("{makefile}\n# The targets of later releases.\ndefine to_continue\n{instructions}\nendef\n");
    for (argument, targets) in releases {
        let targets = targets.join(" ");
        text += &format!("\n.PHONY: {targets}\n{targets}:\n\t$(info $(call to_continue,{argument}))\n");
        text += "\t$(error `make $@` comes with a later release)\n";
    }
    text
}
