//! The files of a handout as they were handed out, which it carries in `lab/given.pack`.
//!
//! With them, a student's tools build what the grader will build, and merge an upgrade, without any git history. The
//! grader never reads the pack: it takes the given code from its own tree.
//!
//! The format is a zlib stream with the path and the text of each file, each followed by a zero byte.

use std::{collections::BTreeMap, path::Path};

use crate::{
    error::{Error, Result},
    tree,
};

/// Where a handout records its files.
pub const FILE: &str = "lab/given.pack";

/// Text by path.
pub type Texts = BTreeMap<String, String>;

/// Records the text files of the handout that was just written to `out`.
#[cfg(feature = "full")]
pub fn record(out: &Path) -> Result<()> {
    let files = crate::snapshot::Snapshot::read(out, tree::walk(out)?)?.texts;
    let texts = files.iter().filter(|(_, text)| !text.contains('\0'));
    let packed: String = texts.flat_map(|(name, text)| [name, "\0", text, "\0"]).collect();
    tree::write(&out.join(FILE), &miniz_oxide::deflate::compress_to_vec_zlib(packed.as_bytes(), 6))
}

/// The files that the handout in `root` has recorded, if it has a pack.
pub fn read(root: &Path) -> Result<Option<Texts>> {
    let Some(packed) = tree::read_if_present(&root.join(FILE))? else { return Ok(None) };
    let unpacked = miniz_oxide::inflate::decompress_to_vec_zlib(&packed).ok().and_then(|it| String::from_utf8(it).ok());
    let unpacked = unpacked.ok_or_else(|| Error::Usage(format!("{FILE} is damaged; restore it from the handout")))?;
    let mut parts = unpacked.split('\0').map(str::to_owned);
    Ok(Some(std::iter::from_fn(|| parts.next().zip(parts.next())).collect()))
}
