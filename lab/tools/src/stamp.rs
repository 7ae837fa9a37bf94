//! The stamp of a guided handout: which release it is, and which files it came with.

use std::{collections::BTreeMap, fs, path::Path};

use serde::{Deserialize, Serialize};

use crate::{
    error::{Error, Result},
    markers, tree,
};

/// Where a handout has its stamp.
pub const FILE: &str = "lab/release.json";

/// The edition of this tree's given code. Exercises written for one edition may not compile in another.
pub const EDITION: u32 = 2;

/// What was handed out.
#[derive(Deserialize, Serialize, PartialEq)]
pub struct Stamp {
    /// The edition of the given code.
    pub edition: u32,
    /// The last project of a partial handout.
    pub through: Option<String>,
    /// The [`digest`] of each file.
    pub files: BTreeMap<String, String>,
}

impl Stamp {
    /// The stamp of the tree in `root`, if it has one.
    pub fn read(root: &Path) -> Result<Option<Self>> {
        let path = root.join(FILE);
        let invalid = |why| Error::Usage(format!("{} is invalid ({why}); restore it from its handout", path.display()));
        let Some(json) = tree::read_if_present(&path)? else { return Ok(None) };
        let stamp: Self = serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))?;
        match stamp.files.keys().find(|name| !tree::is_inside(name)) {
            Some(name) => Err(invalid(format!("{name} is outside the tree"))),
            None => Ok(Some(stamp)),
        }
    }

    /// Stamps the handout that was just written to `out`.
    #[cfg(feature = "full")]
    pub fn write(out: &Path, through: Option<&str>) -> Result<()> {
        let mut stamp = Self { edition: EDITION, through: through.map(str::to_owned), files: BTreeMap::new() };
        for name in tree::walk(out)? {
            let contents = fs::read(out.join(&name)).map_err(crate::error::at(out.join(&name)))?;
            stamp.files.insert(name.clone(), digest(&skeleton(&name, &contents)));
        }
        let json = serde_json::to_string_pretty(&stamp).expect("invariant: strings can be serialised");
        tree::write(&out.join(FILE), &(json + "\n"))
    }

    /// Whether a file was handed out with this [`skeleton`].
    pub fn matches(&self, name: &str, skeleton: &[u8]) -> bool {
        self.files.get(name) == Some(&digest(skeleton))
    }

    /// The release in words.
    pub fn title(&self) -> String {
        self.through.as_ref().map_or("the full handout".to_owned(), |id| format!("the release through project {id}"))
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
