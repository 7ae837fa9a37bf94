//! The file `SCHEDULERS`, by which a restarted store finds schedulers that joined after it was configured.
//!
//! Owner: the store's address upkeep. Invariant: the file is only a hint. The store checks the cluster id at each
//! address, and starts without the file if that is missing or unreadable.

use std::path::Path;

use crate::Result;
use crate::data_dir::replace_file;

const FILE: &str = "SCHEDULERS";
/// The first line. Each other line is an address.
const HEADER: &str = "tinykv-schedulers 1\n";

pub(super) fn read(data_dir: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    text.strip_prefix(HEADER).unwrap_or_default().lines().map(str::to_owned).collect()
}

pub(super) fn write(data_dir: &Path, addresses: &[String]) -> Result<()> {
    replace_file(data_dir, FILE, &format!("{HEADER}{}\n", addresses.join("\n")))
}
