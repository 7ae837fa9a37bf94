//! The three-way merge of a file that both a student and a new release have changed.

use std::path::Path;

use crate::{
    error::{Result, at},
    tree,
};

/// The length of a conflict marker, at which no line of a real file looks like one.
const MARKER: usize = 150;

/// The text with both changes, or `None` if they overlap. Where both only add lines, the student's come last.
pub fn three_way(base: &[u8], mine: &[u8], new: &[u8], scratch: &Path) -> Result<Option<Vec<u8>>> {
    if base == new {
        return Ok(Some(mine.to_vec()));
    }
    let mut git = tree::command("git");
    git.current_dir(scratch).args(["merge-file", "--stdout", "--diff3", &format!("--marker-size={MARKER}")]);
    for (name, contents) in [("new", new), ("base", base), ("mine", mine)] {
        tree::write(&scratch.join(name), contents)?;
        git.arg(name);
    }
    let output = git.output().map_err(at("git"))?;
    // The status counts the conflicts. It is larger if git refuses, as for a binary file.
    if !matches!(output.status.code(), Some(0..=127)) {
        return Ok(None);
    }
    let (mut merged, mut in_base) = (Vec::new(), false);
    for line in output.stdout.split_inclusive(|byte| *byte == b'\n') {
        match b"<|=>".iter().find(|sign| line.starts_with(&[**sign; MARKER])) {
            Some(sign) => in_base = *sign == b'|',
            None if in_base => return Ok(None),
            None => merged.extend(line),
        }
    }
    Ok(Some(merged))
}
