//! The hunts: each has a bug as edits of the given code, three hints and an explanation.
//!
//! The repository lists them in `lab/hunts.toml`, and takes the edits from the bugs of `make mutants`. A handout has
//! them compressed, so that a search for a function's name does not spoil one.
//!
//! Invariant: an edit's text is outside all exercises, so it fits every solution and reveals none.

use std::path::Path;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    bugs::Edit,
    error::{Error, Result},
    grade::{given::Texts, submission::decode},
    labs::{Labs, Project, is_in_group},
    markers::regions_in,
    tree,
};

/// The hunts of a handout.
pub const PACK: &str = "lab/hunts.pack";

/// The hunts that share a workload.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    /// A project or a group of projects, all of which must be solved.
    pub project: String,
    /// The arguments of `cargo test` that compile the workload.
    pub cargo: Vec<String>,
    /// How many seeds must pass.
    pub seeds: u64,
    /// From easy to hard.
    pub hunt: Vec<Hunt>,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Hunt {
    /// Its name in `tests/mutants`.
    pub bug: String,
    pub hints: Vec<String>,
    pub explanation: String,
    /// A public report of the same kind of bug.
    pub incident: Option<String>,
    #[serde(default)]
    pub edits: Vec<Edit>,
}

impl Group {
    pub fn runs_clusters(&self) -> bool {
        self.cargo.iter().any(|it| it == "test-raftstore")
    }

    /// The projects that it needs, if `released` has all of them.
    pub fn projects<'a>(&self, labs: &'a Labs, released: &[Project]) -> Option<Vec<&'a Project>> {
        let own = Vec::from_iter(labs.projects.iter().filter(|it| is_in_group(&it.id, &self.project)));
        own.iter().all(|it| released.iter().any(|other| other.id == it.id)).then_some(own)
    }
}

impl Hunt {
    /// The files that the bug changes in the tree at `root`, or `None` if their given code differs.
    pub fn planted(&self, root: &Path) -> Result<Option<Texts>> {
        self.planted_in(|file| Ok(decode(&tree::read_if_present(&root.join(file))?.unwrap_or_default())))
    }

    /// The same for the files that `read` returns.
    pub fn planted_in(&self, read: impl Fn(&str) -> Result<String>) -> Result<Option<Texts>> {
        let mut files = Texts::new();
        for Edit { file, right, wrong } in &self.edits {
            let text = files.entry(file.clone()).or_insert(read(file)?.replace("\r\n", "\n"));
            let exercises = regions_in(text);
            let is_given = |at: &usize| {
                let first = text[..*at].matches('\n').count();
                exercises.iter().all(|it| it.end < first || it.begin >= first + right.lines().count())
            };
            let places = Vec::from_iter(text.match_indices(right).map(|(at, _)| at).filter(is_given));
            let [at] = places[..] else { return Ok(None) };
            text.replace_range(at..at + right.len(), wrong);
        }
        Ok(Some(files))
    }
}

/// The hunts of the tree at `root`.
pub fn load(root: &Path) -> Result<Vec<Group>> {
    #[cfg(feature = "full")]
    if root.join(super::source::FILE).exists() {
        return super::source::load();
    }
    Ok(unpack(&root.join(PACK))?.unwrap_or_default())
}

pub fn pack(file: &Path, value: &impl Serialize) -> Result<()> {
    let json = serde_json::to_vec(value).expect("invariant: strings and numbers can be serialised");
    tree::write(file, &miniz_oxide::deflate::compress_to_vec_zlib(&json, 6))
}

pub fn unpack<T: DeserializeOwned>(file: &Path) -> Result<Option<T>> {
    let Some(packed) = tree::read_if_present(file)? else { return Ok(None) };
    let json = miniz_oxide::inflate::decompress_to_vec_zlib(&packed).unwrap_or_default();
    let remedy = "restore it from the handout, or start the hunt again";
    serde_json::from_slice(&json).map_err(|_| Error::Usage(format!("{} is damaged; {remedy}", file.display())))
}
