//! Finds copies of the solutions in a handout.
//!
//! A copy has three long lines in a row in common with a solution, or one long run of code. The second finds a copy
//! whose lines are short, or differ at their ends. Comments and indentation do not count.

use std::collections::BTreeMap;

use crate::{markers::Markers, snapshot::Snapshot};

/// Shorter lines reveal nothing: many functions have them.
const LONG_LINE: usize = 24;
/// The characters in a long run of code, without white space.
const LONG_RUN: usize = 160;

/// Three consecutive lines.
type Three = [String; 3];

/// Where `files` have a copy of an exercise's solution, and of which.
pub(super) fn find(files: &Snapshot, solution: &Markers) -> Vec<String> {
    let mut secrets = BTreeMap::new();
    for file in solution.files() {
        for region in &file.regions {
            secrets.extend(excerpts_of(&file.piece(region)).map(|(_, excerpt)| (excerpt, region)));
        }
    }
    let mut places = Vec::new();
    for (name, text) in &files.texts {
        let found = excerpts_of(text).filter_map(|(line, excerpt)| Some((line, secrets.get(&excerpt)?)));
        places.extend(found.map(|(line, region)| format!("{name}:{line}: {} {}", region.tag, region.name)));
    }
    places.dedup();
    places
}

/// The excerpts of both kinds, each with the number of its first line.
fn excerpts_of(text: &str) -> impl Iterator<Item = (usize, String)> + use<> {
    threes_of(text).into_iter().map(|(line, three)| (line, three.join("\n"))).chain(runs_of(text))
}

/// Each three long lines in a row, with the number of the first.
pub fn threes_of(text: &str) -> Vec<(usize, Three)> {
    let lines = code_lines(text);
    let long = lines.windows(3).filter(|lines| lines.iter().all(|(_, line)| line.chars().count() >= LONG_LINE));
    long.map(|lines| (lines[0].0, [0, 1, 2].map(|at| lines[at].1.to_owned()))).collect()
}

/// The long run of code that begins at each line.
fn runs_of(text: &str) -> Vec<(usize, String)> {
    let (mut code, mut starts) = (String::new(), Vec::new());
    for (number, line) in code_lines(text).into_iter().filter(|(_, line)| !line.is_empty()) {
        starts.push((number, code.len()));
        code.extend(line.split_ascii_whitespace());
    }
    starts.into_iter().filter_map(|(number, at)| Some((number, code.get(at..at + LONG_RUN)?.to_owned()))).collect()
}

/// The lines that are not comments, with their numbers. In a patch, each begins with a sign.
fn code_lines(text: &str) -> Vec<(usize, &str)> {
    let lines = text.lines().map(|line| line.trim_start_matches(['+', '-', ' ']).trim_end());
    (1..).zip(lines).filter(|(_, line)| !line.starts_with("//")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_found_although_no_three_long_lines_are_equal() {
        let solution = "match store.reserve(first_argument) {
            Ok((index, term)) => {
                self.context.statistics.reservations.add(count);
                self.context.statistics.granted_requests.increment();
                self.reservations.pending.push_back(Reservation { index, term, owner: Owner::new(callbacks) });
            }";
        let copy = solution.replace("first_argument", "other").replace(": Owner::new(callbacks)", "");
        let shares = |other: &str| excerpts_of(other).any(|(_, it)| excerpts_of(solution).any(|(_, own)| own == it));
        assert!(threes_of(&copy).iter().all(|three| !threes_of(solution).contains(three)));
        assert!(shares(&copy));
        assert!(!shares(&copy.replace("granted", "denied")));
    }
}
