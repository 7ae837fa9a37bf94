//! Reads the value of `put --value-file`.

use std::fs::File;
use std::io::{self, IsTerminal, Read, stdin};
use std::path::Path;

use bytes::Bytes;

use crate::error::{Error, Result};

/// Far above what a store accepts by default. It keeps an endless input from filling the memory.
const MAX_BYTES: u64 = 256 << 20;

/// Whether the path stands for standard input.
pub fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// The exact bytes of a file, or of standard input.
pub fn read(path: &Path) -> Result<Bytes> {
    if !is_standard_input(path) {
        let value = File::open(path).and_then(|file| read_at_most(file, MAX_BYTES));
        return value.map_err(|source| Error::File { path: path.to_owned(), source });
    }
    if stdin().is_terminal() {
        eprintln!("Type the value, and end it with Ctrl-D.");
    }
    read_at_most(stdin(), MAX_BYTES).map_err(|source| Error::File { path: "standard input".into(), source })
}

fn read_at_most(source: impl Read, limit: u64) -> io::Result<Bytes> {
    let mut value = Vec::new();
    if source.take(limit + 1).read_to_end(&mut value)? as u64 > limit {
        return Err(io::Error::other(format!("the value has more than {limit} bytes; split it over several keys")));
    }
    Ok(value.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_exactly_or_not_at_all() {
        assert_eq!(read_at_most(&b"\\x\xff\n"[..], 4).unwrap(), &b"\\x\xff\n"[..]);
        assert!(read_at_most(io::repeat(0), 4).unwrap_err().to_string().contains("more than 4 bytes"));
    }
}
