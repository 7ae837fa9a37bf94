//! Writes results to standard output without the panic of `print!` on a closed pipe.

use std::io::{ErrorKind, Write, stdout};

use crate::error::{Error, Result};

/// Writes and flushes. A reader that has left, as `head` does, is not an error.
pub fn print(text: impl AsRef<[u8]>) -> Result<()> {
    let mut output = stdout().lock();
    match output.write_all(text.as_ref()).and_then(|()| output.flush()) {
        Err(source) if source.kind() != ErrorKind::BrokenPipe => {
            Err(Error::File { path: "standard output".into(), source })
        }
        _ => Ok(()),
    }
}
