//! Adapts the manual's pages on RPC and Raft to a handout in another language.
//!
//! The pages hold for every language, except for the sections whose heading ends in "in Rust".

use super::{Language, handed_out_as};
use crate::subset;

const DIRECTORY: &str = "docs/lab/design/";

/// The page that describes the language's interface.
pub fn page_of(language: &Language) -> String {
    format!("{DIRECTORY}{}.md", language.name)
}

/// Whether this file of the tree is a page of the language's handout.
pub fn is_handed_out(name: &str, language: &Language) -> bool {
    let is_shared = |page: &str| ["rpc", "raft", "protocol", "scoring"].iter().any(|prefix| page.starts_with(prefix));
    name.strip_prefix(DIRECTORY).is_some_and(is_shared) || name == page_of(language)
}

/// The page `name` without its sections on Rust and its comments, and with links to the handout's own files.
pub fn adapted(name: &str, page: &str, language: &Language) -> String {
    let is_on_rust = |section: &str| section.lines().next().is_some_and(|heading| heading.ends_with(" in Rust"));
    let page = page.split("\n## ").filter(|section| !is_on_rust(section)).collect::<Vec<_>>().join("\n## ");
    let page = page.split("\n\n").filter(|paragraph| !paragraph.starts_with("<!--")).collect::<Vec<_>>().join("\n\n");
    let mut parts = page.split("](");
    let mut adapted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (file, rest) = part.split_at(part.find([')', '#']).unwrap_or(0));
        adapted += &match counterpart(&subset::resolve(name, file), language) {
            Some(path) => format!("](../../../{path}{rest}"),
            None => format!("]({part}"),
        };
    }
    adapted
}

/// The file of the handout that takes the place of this file of the tree, if that is another path.
fn counterpart(path: &str, language: &Language) -> Option<String> {
    if path.ends_with("/interface/src/lib.rs") {
        Some(page_of(language))
    } else if path.strip_prefix(DIRECTORY) == Some("README.md") {
        Some("README.md".to_owned())
    } else {
        handed_out_as(path.strip_prefix(&language.directory())?, language).map(str::to_owned)
    }
}
