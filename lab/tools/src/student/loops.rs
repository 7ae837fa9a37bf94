//! Finds the loop in which a stopped test was spinning, without a debugger.
//!
//! The test runs again in a copy whose loops count their iterations. Invariant: that run affects no result.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{Lab, build};
use crate::{
    error::{Error, Result},
    labs::Project,
    markers::imports::is,
    test_project::{self, single},
    tree::Scratch,
};

/// No loop of a graded test needs this many iterations.
const LIMIT: u32 = 100_000;
/// Surrounds the location in the panic of a loop at its limit.
const MARK: &str = "<endless loop>";

/// Prints where the test `name` spins, if that is in a file that the student has edited.
pub fn report(lab: &Lab, project: &Project, name: &str) -> Result<()> {
    eprintln!("{name} was stopped. Running it again, with a counter in each of your loops.");
    let edited = lab.graded_files().into_iter().filter(|(name, text)| lab.given.get(name) != Some(text));
    let counted = edited.map(|(name, text)| (name.clone(), with_counters(&name, &text))).collect();
    let scratch = Scratch::claim(build::COPY)?;
    let tests = match test_project::find_named(&build::write(lab, &[counted], &scratch)?.silenced(), project, name) {
        Err(Error::DoesNotCompile { .. } | Error::TestsDiffer { .. }) => Vec::new(),
        tests => tests?,
    };
    let outcome = tests.first().map(|(program, path)| single::run(program, path, project.limit())).transpose()?;
    match outcome.as_ref().map(|it| it.output.split(MARK).nth(1)) {
        Some(Some(place)) => println!("The loop at {place} has not ended after {LIMIT} iterations.\n"),
        Some(None) => {
            println!(
                "None of them reached {LIMIT} iterations. Look for a deadlock, or for a loop that is slow or allocates.\n"
            )
        }
        None => println!("That copy cannot be built. Add a `dbg!` to each loop instead.\n"),
    }
    Ok(())
}

/// The code, in which each loop panics at the limit. All lines keep their numbers.
fn with_counters(file: &str, code: &str) -> String {
    let (mut counted, mut insertions) = (code.to_owned(), Vec::new());
    plan(file, code.parse().unwrap_or_default(), &mut insertions);
    insertions.into_iter().rev().for_each(|(offset, text)| counted.insert_str(offset, &text));
    counted
}

/// Collects the text to insert, sorted by its byte offset.
fn plan(file: &str, tokens: TokenStream, insertions: &mut Vec<(usize, String)>) {
    let tokens = Vec::from_iter(tokens);
    for (index, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            plan(file, group.stream(), insertions);
        } else if let Some(body) = body_of_loop(&tokens[index..]).map(|it| it.span().byte_range()) {
            let label = index.checked_sub(3).filter(|at| is(&tokens[*at], "'") && is(&tokens[at + 2], ":"));
            let message = format!("{MARK}{file}:{}{MARK}", token.span().start().line);
            insertions.extend([
                (tokens[label.unwrap_or(index)].span().byte_range().start, "{ let mut __count = 0_u32; ".to_owned()),
                (body.start + 1, format!(" __count += 1; assert!(__count <= {LIMIT}, {message:?});")),
                (body.end, " }".to_owned()),
            ]);
            insertions.sort_by_key(|(offset, _)| *offset);
        }
    }
}

/// The block of the loop with which the tokens start, if they start with one.
fn body_of_loop(tokens: &[TokenTree]) -> Option<&TokenTree> {
    let is_block = |token: &TokenTree| matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Brace);
    let keyword = ["loop", "while", "for"].into_iter().find(|it| is(&tokens[0], it))?;
    let is_pattern = |at: usize| tokens.get(at + 1).is_some_and(|next| ["=", "|", "in"].iter().any(|it| is(next, it)));
    let at = (1..tokens.len()).find(|at| is_block(&tokens[*at]) && !is_pattern(*at))?;
    // `impl Trait for Type` is no loop.
    (keyword != "for" || tokens[..at].iter().any(|it| is(it, "in"))).then_some(&tokens[at])
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_endless_loop_is_named_and_not_those_around_or_inside_it() {
        let code = "struct S { é: u8 } impl Drop for S { fn drop(&mut self) {} } // loop {}
            fn main() { for S { é } in [S { é: loop { break 1 } }] { let it = S { é };
                'spin: while let S { é: 1 } = it {
                    for n in 0.. {if n > 3 { continue 'spin }}
                }}}";
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.rs"), with_counters("a.rs", code)).unwrap();
        let run =
            Command::new("sh").current_dir(&directory).args(["-c", "rustc -Awarnings a.rs && ./a"]).output().unwrap();
        let printed = String::from_utf8_lossy(&run.stderr);
        assert_eq!((run.status.code(), printed.split(MARK).nth(1)), (Some(101), Some("a.rs:3")), "{printed}");
    }
}
