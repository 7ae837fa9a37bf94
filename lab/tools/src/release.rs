//! The releases that follow a handout, and the command that upgrades to one of them.

use std::{collections::BTreeMap, fs, path::Path};

use serde::de::DeserializeOwned;

use crate::{design, tree};

/// The value of `THROUGH` for the guided track's last release.
pub(crate) const FULL: &str = "full";

/// The chapters that consist of several projects. Every other project is a chapter of its own.
const GROUPS: [&str; 2] = ["2a", "4"];

/// The projects that a handout does not have yet.
enum Later {
    /// Their ids in order. The full handout follows them.
    Guided(Vec<String>),
    /// The number of each one's release.
    Design(BTreeMap<String, usize>),
}

impl Later {
    /// `None` for the repository and the full handout. `Labs::load` reports invalid files.
    fn read(root: &Path) -> Option<Self> {
        fn later_in<T: DeserializeOwned>(file: &Path) -> Option<T> {
            fs::read_to_string(file).ok()?.parse::<toml::Table>().ok()?.remove("later")?.try_into().ok()
        }
        let design = later_in(&root.join(design::DIRECTORY).join("track.toml")).map(Self::Design);
        design.or_else(|| later_in(&root.join("labs.toml")).map(Self::Guided))
    }

    /// The argument of `make upgrade` for the next release.
    fn next(&self) -> Option<String> {
        match self {
            Self::Guided(ids) => Some(guided_argument(ids.first().map_or(FULL, String::as_str))),
            Self::Design(releases) => releases.values().min().copied().map(design_argument),
        }
    }

    /// The argument of `make upgrade` for the release with this project, or with all of a group such as `3`.
    fn reaching(&self, project: &str) -> Option<String> {
        let project = project.to_lowercase();
        match self {
            Self::Guided(_) if project.is_empty() => None,
            Self::Guided(ids) => ids.iter().rfind(|id| id.starts_with(&project)).map(|id| guided_argument(id)),
            Self::Design(releases) => releases.get(&project).copied().map(design_argument),
        }
    }
}

/// A few lines with the command that upgrades this handout to the release with `project`, or else to the next one.
/// `None` if no release follows, or if this tree is not a handout.
pub(crate) fn how_to_continue(project: Option<&str>) -> Option<String> {
    let later = Later::read(tree::root())?;
    let argument = project.and_then(|id| later.reaching(id)).or_else(|| later.next())?;
    Some(instructions(&quoted(tree::root()), &argument))
}

/// Whether a later release of this handout adds the project, or a part of the group.
pub(crate) fn is_later(project: &str) -> bool {
    Later::read(tree::root()).is_some_and(|later| later.reaching(project).is_some())
}

/// How to upgrade the tree `work`, a shell word, to the release that `argument` selects.
pub(crate) fn instructions(work: &str, argument: &str) -> String {
    format!(
        "To continue on your own, run this in the tinykv-rs repository:\n    make upgrade WORK={work} {argument}\n\
         In a course, run this in the new release from your instructor:\n    make upgrade WORK={work}"
    )
}

/// The chapter of a guided project, as a value of `THROUGH`.
pub(crate) fn chapter_of(project: &str) -> &str {
    GROUPS.into_iter().find(|group| project.starts_with(group)).unwrap_or(project)
}

/// The argument of `make upgrade` for the chapter of a guided project, or for [`FULL`].
pub(crate) fn guided_argument(project: &str) -> String {
    format!("THROUGH={}", chapter_of(project))
}

/// The argument of `make upgrade` for a release of the design track.
pub(crate) fn design_argument(release: usize) -> String {
    format!("RELEASE={release}")
}

/// A path as one word for the shell.
pub(crate) fn quoted(path: &Path) -> String {
    let path = path.to_string_lossy();
    let is_plain = path.chars().all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it));
    if is_plain { path.into_owned() } else { single_quoted(&path) }
}

pub(crate) fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn later(file: &str, text: &str) -> Option<Later> {
        let root = tempfile::tempdir().unwrap();
        tree::write(&root.path().join(file), text).unwrap();
        Later::read(root.path())
    }

    #[test]
    fn the_guided_track_continues_by_chapters_up_to_the_full_handout() {
        let partial = later("labs.toml", "later = ['2ab', '2ac', '3a', '3b', '4a', '4b']").unwrap();
        assert_eq!(partial.next().unwrap(), "THROUGH=2a");
        assert_eq!(
            ["3A", "3", "4a"].map(|id| partial.reaching(id).unwrap()),
            ["THROUGH=3a", "THROUGH=3b", "THROUGH=4"]
        );
        assert_eq!(["2aa", "3x", ""].map(|id| partial.reaching(id)), [None, None, None]);
        assert_eq!(later("labs.toml", "later = []").unwrap().next().unwrap(), "THROUGH=full");
        assert!(later("labs.toml", "project = []").is_none());
    }

    #[test]
    fn the_design_track_continues_by_releases() {
        let first = later("lab/design/track.toml", "later = { design-stack = 3, design-store = 2 }").unwrap();
        assert_eq!([first.next().unwrap(), first.reaching("design-stack").unwrap()], ["RELEASE=2", "RELEASE=3"]);
        assert_eq!(first.reaching("design-st"), None);
        assert_eq!(later("lab/design/track.toml", "[later]").unwrap().next(), None);
    }

    #[test]
    fn a_path_is_quoted_only_if_the_shell_needs_it() {
        assert_eq!(["../my-lab", "Ada's lab"].map(|it| quoted(Path::new(it))), ["../my-lab", r"'Ada'\''s lab'"]);
    }
}
