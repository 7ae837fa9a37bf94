//! Makes a part of the tree stand on its own, for a handout: nothing in it may refer to a file that was left out.

use std::{collections::BTreeMap, path::Path};

pub use crate::tree::must_be_empty;
use crate::{
    error::{Error, Result, at},
    tree,
};

/// The manual's index, and the table of contents that is generated from it.
const INDEXES: [&str; 2] = ["docs/README.md", "docs/SUMMARY.md"];

/// Whether `list` names the file: by the end of its path, or by a directory at any depth, which ends in a slash.
pub fn is_listed(list: &[String], name: &str) -> bool {
    let name = format!("/{name}");
    list.iter().map(|part| format!("/{part}")).any(|part| match part.ends_with('/') {
        true => name.contains(&part),
        false => name.ends_with(&part),
    })
}

/// Removes the packages that the copy in `out` does not use from its `Cargo.lock`. The others keep their versions.
pub fn prune_lock_file(out: &Path) -> Result<()> {
    let output = tree::cargo().current_dir(out).args(["update", "--workspace", "--quiet"]).output().map_err(at(out))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(Error::Usage(format!("cargo rejects the handout: {}", String::from_utf8_lossy(&output.stderr)))),
    }
}

/// Formats the copy in `out`, from which code was cut.
pub fn format(out: &Path) -> Result<()> {
    match tree::cargo().current_dir(out).args(["fmt", "--all"]).status().map_err(at(out))?.success() {
        true => Ok(()),
        false => Err(Error::Usage("cannot format the handout; `rustup component add rustfmt` installs rustfmt".into())),
    }
}

/// The Rust file `name` without the `#[cfg]` modules whose files are missing, which would make `cargo fmt` fail.
pub fn without_missing_modules(name: &str, code: &str, exists: impl Fn(&str) -> bool) -> String {
    let (directory, file) = name.rsplit_once('/').unwrap_or(("", name));
    let is_root = ["lib.rs", "main.rs", "mod.rs"].contains(&file);
    let directory = if is_root { directory } else { name.trim_end_matches(".rs") };
    let mut kept: Vec<&str> = Vec::new();
    for line in code.split_inclusive('\n') {
        let module =
            line.trim_start_matches("pub ").strip_prefix("mod ").and_then(|rest| rest.trim_end().strip_suffix(';'));
        let is_missing = |module| [".rs", "/mod.rs"].iter().all(|end| !exists(&format!("{directory}/{module}{end}")));
        if kept.last().is_some_and(|line| line.starts_with("#[cfg(")) && module.is_some_and(is_missing) {
            kept.pop();
        } else {
            kept.push(line);
        }
    }
    kept.concat().trim_end().to_owned() + "\n"
}

/// The Markdown page `name`, in which each link to a missing file is replaced by its text.
pub fn without_dead_links(name: &str, page: &str, exists: impl Fn(&str) -> bool) -> String {
    let (mut done, mut rest) = (String::new(), page);
    while let Some((before, after)) = rest.split_once("](") {
        done.push_str(before);
        let (target, beyond) = after.split_once(')').unwrap_or_default();
        let file = target.split('#').next().unwrap_or_default();
        let is_dead = !file.is_empty() && !file.contains([':', ' ']) && !exists(&resolve(name, file));
        match done.rfind('[').filter(|_| is_dead) {
            // mdBook accepts only links in the index, and takes an empty one for a draft chapter.
            Some(open) if INDEXES.contains(&name) && done[..open].ends_with("- ") => {
                done.push_str("]()");
                rest = beyond;
            }
            Some(open) => {
                done.replace_range(open - usize::from(done[..open].ends_with('!'))..=open, "");
                rest = beyond;
            }
            None => {
                done.push_str("](");
                rest = after;
            }
        }
    }
    done + rest
}

/// The paths, from the top of the tree, that the page `name` links to.
pub(crate) fn links(name: &str, page: &str) -> impl Iterator<Item = String> {
    page.split("](").skip(1).filter_map(|link| link.split([')', '#']).next()).map(move |file| resolve(name, file))
}

/// Adds links to the READMEs of a handout's crates to its own README.
pub(crate) fn link_crates(texts: &mut BTreeMap<String, String>) {
    let crates = texts.keys().filter_map(|name| name.strip_suffix("/Cargo.toml"));
    let described = crates.filter(|path| texts.contains_key(&format!("{path}/README.md")));
    let links: String = described.map(|path| format!("- [{path}]({path}/README.md)\n")).collect();
    if let Some(readme) = texts.get_mut("README.md").filter(|_| !links.is_empty()) {
        *readme += &format!("\n## Introductions to the crates\n\n{links}");
    }
}

/// The path, from the top of the tree, of a file that the page `name` links to.
pub fn resolve(name: &str, file: &str) -> String {
    let mut parts: Vec<&str> = name.split('/').collect();
    parts.pop();
    for part in file.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." | "" => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_named_by_their_last_parts_and_directories_at_any_depth() {
        let list = ["bugs/".to_owned(), "a/b.rs".to_owned()];
        for listed in ["bugs/x.patch", "c/bugs/d/x", "a/b.rs", "c/a/b.rs"] {
            assert!(is_listed(&list, listed), "{listed}");
        }
        for other in ["debugs/x", "b.rs", "a/b.rs.txt", "ca/b.rs"] {
            assert!(!is_listed(&list, other), "{other}");
        }
    }

    #[test]
    fn only_the_conditional_modules_that_are_missing_go() {
        let code = "#[cfg(test)]\nmod here;\n#[cfg(test)]\nmod gone;\nmod plain;\n";
        let kept = without_missing_modules("a/lib.rs", code, |name| name == "a/here/mod.rs");
        assert_eq!(kept, "#[cfg(test)]\nmod here;\nmod plain;\n");
    }

    #[test]
    fn only_links_to_missing_files_become_text() {
        let page = "[a](../a.md#x), [b](b.md), ![c](c.png), [d](#d), [e](https://e.org)";
        let kept = without_dead_links("docs/lab/page.md", page, |name| name == "docs/a.md");
        assert_eq!(kept, "[a](../a.md#x), b, c, [d](#d), [e](https://e.org)");
        assert_eq!(without_dead_links(INDEXES[1], "- [a](a.md): [b](b.md)", |_| false), "- [a](): b");
    }
}
