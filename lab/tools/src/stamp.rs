//! The stamp of a handout: which release it is, and which files it came with.

use std::{collections::BTreeMap, fs, path::Path};

use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    markers, tree,
};

/// Where a guided handout has its stamp.
pub const FILE: &str = "lab/release.json";

/// Where a design handout has its stamp. The grader takes the edition of a submission's exercises from [`FILE`].
pub const DESIGN_FILE: &str = "lab/design/stamp.json";

/// The edition of this tree's given code. Exercises written for one edition may not compile in another.
pub const EDITION: u32 = 3;

/// The edition in the stamp of a design handout. That track's interfaces are the same in every edition.
pub const DESIGN_EDITION: u32 = 2;

/// What was handed out.
#[derive(Deserialize, Serialize, PartialEq)]
pub struct Stamp {
    /// The edition of the given code.
    pub edition: u32,
    /// The first project to write, if the earlier ones were handed out solved. An upgrade never changes this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The last project of a partial handout.
    pub through: Option<String>,
    /// The number of a design handout's release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub design: Option<usize>,
    /// Whether its chapters include their companions, as with `DETAIL=full`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub full_detail: bool,
    /// Whether project 1 must be written without the given batch commands. An upgrade never changes this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bans_batch_calls: bool,
    /// The [`digest`] of each file.
    pub files: BTreeMap<String, String>,
}

impl Stamp {
    /// The stamp of the tree in `root`, if it has one.
    pub fn read(root: &Path) -> Result<Option<Self>> {
        let path = root.join(if root.join(FILE).exists() { FILE } else { DESIGN_FILE });
        let invalid = |why| Error::Usage(format!("{} is invalid ({why}); restore it from its handout", path.display()));
        let Some(json) = tree::read_if_present(&path)? else { return Ok(None) };
        let stamp: Self = serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))?;
        match stamp.files.keys().find(|name| !tree::is_inside(name)) {
            Some(name) => Err(invalid(format!("{name} is outside the tree"))),
            None => Ok(Some(stamp)),
        }
    }

    /// Stamps the guided handout that was just written to `out`.
    #[cfg(feature = "full")]
    pub fn write(out: &Path, from: Option<&str>, through: Option<&str>, full_detail: bool) -> Result<()> {
        Self {
            edition: EDITION,
            from: from.map(str::to_owned),
            through: through.map(str::to_owned),
            design: None,
            full_detail,
            bans_batch_calls: true,
            files: BTreeMap::new(),
        }
        .save(out)
    }

    /// Stamps the design handout that was just written to `out`.
    #[cfg(feature = "full")]
    pub fn write_design(out: &Path, release: usize) -> Result<()> {
        Self {
            edition: DESIGN_EDITION,
            from: None,
            through: None,
            design: Some(release),
            full_detail: false,
            bans_batch_calls: false,
            files: BTreeMap::new(),
        }
        .save(out)
    }

    #[cfg(feature = "full")]
    fn save(mut self, out: &Path) -> Result<()> {
        for name in tree::walk(out)? {
            let contents = fs::read(out.join(&name)).map_err(crate::error::at(out.join(&name)))?;
            self.files.insert(name.clone(), digest(&skeleton(&name, &contents)));
        }
        tree::write(&out.join(self.file()), &self.to_json())
    }

    /// The text of its file.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("invariant: strings can be serialised") + "\n"
    }

    /// Its path in the handout.
    pub fn file(&self) -> &'static str {
        if self.design.is_some() { DESIGN_FILE } else { FILE }
    }

    /// Whether its release comes before another of the same track.
    pub fn precedes(&self, other: &Self) -> bool {
        // Project ids sort in the order of the course.
        self.design < other.design
            || self.through.as_ref().is_some_and(|id| other.through.as_ref().is_none_or(|last| last > id))
    }

    /// Whether a file was handed out with this [`skeleton`].
    pub fn matches(&self, name: &str, skeleton: &[u8]) -> bool {
        self.files.get(name) == Some(&digest(skeleton))
    }

    /// The release in words.
    pub fn title(&self) -> String {
        match (self.design, &self.through) {
            (Some(number), _) => format!("release {number} of the design track"),
            (None, Some(id)) => format!("the release through project {id}"),
            (None, None) => "the full handout".to_owned(),
        }
    }
}

/// A file with Unix line ends, and without the code of its exercises and its helper block.
pub fn skeleton(name: &str, contents: &[u8]) -> Vec<u8> {
    match str::from_utf8(contents) {
        Ok(code) if name.ends_with(".rs") => markers::skeleton(code).into(),
        Ok(text) => text.replace("\r\n", "\n").into(),
        Err(_) => contents.to_vec(),
    }
}

/// FNV-1a of a [`skeleton`]. It must not depend on the Rust version.
pub fn digest(skeleton: &[u8]) -> String {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{:016x}", skeleton.iter().fold(0xcbf2_9ce4_8422_2325, mix))
}
