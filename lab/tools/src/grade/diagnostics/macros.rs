//! Keeps the reference solution from calling a student's macro, which could print its arguments with `stringify!`.
//!
//! A student may define or import any name. Only `extern crate`, which is rejected, can change an absolute path.

use proc_macro2::{TokenStream, TokenTree};

use crate::markers::{Marked, Region, imports, pieces_of};

/// The macros of the standard prelude that take code.
const STANDARD: &str = "assert assert_eq assert_ne dbg debug_assert debug_assert_eq debug_assert_ne eprint eprintln \
                        format format_args matches panic print println todo unimplemented unreachable vec write \
                        writeln";

/// Our solution of an exercise with `::std::vec!` for `vec!`, and so on; `None` if that changes nothing.
pub fn with_absolute_macros(file: &Marked, region: &Region) -> Option<String> {
    let (_, code) =
        pieces_of(&file.text).into_iter().find(|((tag, name), _)| *tag == region.tag && *name == region.name)?;
    Some(qualified(&code, &file.text)).filter(|it| *it != code)
}

fn qualified(code: &str, file: &str) -> String {
    let mut code = code.to_owned();
    for name in calls(code.parse().unwrap_or_default()).iter().rev() {
        let (bytes, name) = (name.span().byte_range(), name.to_string());
        if STANDARD.split(' ').any(|it| it == name) {
            code.insert_str(bytes.start, "::std::");
        } else if let Some(import) = imports::of(file).iter().find(|it| it.name() == name) {
            let is_anchored = ["::", "crate::", "self::", "super::"].iter().any(|it| import.path.starts_with(it));
            code.replace_range(bytes, &format!("{}{}", if is_anchored { "" } else { "::" }, import.path));
        }
    }
    code
}

/// The names of the macros that are called without a path, in order.
fn calls(tokens: TokenStream) -> Vec<TokenTree> {
    let (tokens, mut names) = (Vec::from_iter(tokens), Vec::new());
    for index in 0..tokens.len() {
        match tokens.split_at(index) {
            (_, [TokenTree::Group(group), ..]) => names.extend(calls(group.stream())),
            ([.., first, second], _) if imports::is(first, ":") && imports::is(second, ":") => {}
            (_, [name @ TokenTree::Ident(_), mark, TokenTree::Group(_), ..]) if imports::is(mark, "!") => {
                names.push(name.clone())
            }
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::{labs::Labs, markers::Markers};

    #[test]
    fn a_helper_macro_expands_only_in_the_students_code() {
        let output = |hidden: &str| {
            let directory = tempfile::tempdir().unwrap();
            let helpers = "macro_rules! show { ($all:expr) => { print!(stringify!($all)) } } use show as vec;";
            let code = format!("fn main() {{ {hidden} vec![own]; }} {helpers}");
            std::fs::write(directory.path().join("a.rs"), code).unwrap();
            Command::new("rustc").current_dir(&directory).args(["--edition=2024", "a.rs"]).output().unwrap();
            Command::new(directory.path().join("a")).output().unwrap().stdout
        };
        let hidden = "let secret = 'ö'; if !(secret != 'ö') { vec![secret]; }";
        assert_eq!(output(hidden), b"secretown");
        assert_eq!(output(&qualified(hidden, "")), b"own");
    }

    #[test]
    fn the_solution_calls_every_macro_by_its_path() {
        for file in Markers::load(&Labs::load().unwrap()).unwrap().files() {
            for (key, code) in pieces_of(&file.with(|region| with_absolute_macros(file, region))) {
                let names = calls(code.parse().unwrap());
                // `if !(a)` looks like a call.
                let is_keyword = |name: &TokenTree| syn::parse_str::<syn::Ident>(&name.to_string()).is_err();
                assert!(names.iter().all(is_keyword), "{key:?}: {names:?}");
            }
        }
    }
}
