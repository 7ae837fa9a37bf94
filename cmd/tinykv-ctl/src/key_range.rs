//! The arguments that select a key range: two bounds, or a prefix.

use bytes::Bytes;
use clap::Args;
use server::ctl::{Result, unescape};

#[derive(Args, Clone, Debug)]
pub struct KeyRange {
    /// The start of the range, inclusive.
    #[arg(default_value = "")]
    start: String,
    /// The end of the range, exclusive; empty means unbounded.
    #[arg(default_value = "")]
    end: String,
    /// Select the keys with this prefix instead of a range.
    #[arg(long, conflicts_with_all = ["start", "end"])]
    prefix: Option<String>,
}

impl KeyRange {
    /// The start and the end, which is empty if it is unbounded.
    pub fn bounds(&self) -> Result<(Bytes, Bytes)> {
        let Some(prefix) = &self.prefix else { return Ok((unescape(&self.start)?, unescape(&self.end)?)) };
        if prefix.contains('*') {
            eprintln!("hint: * is an ordinary character, not a wildcard; --prefix needs none");
        }
        let client::KeyRange { start, end } = client::KeyRange::prefix(unescape(prefix)?);
        Ok((start, end))
    }

    pub fn has_empty_prefix(&self) -> bool {
        self.prefix.as_deref() == Some("")
    }
}
