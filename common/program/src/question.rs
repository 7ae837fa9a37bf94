//! The confirmation before a command that changes many keys.

use std::io;

/// Asks on standard error, and returns whether the reply is yes. The caller checks that standard input is a terminal.
///
/// # Errors
/// Standard input cannot be read.
pub fn confirm(question: &str) -> io::Result<bool> {
    eprint!("{question} [y/N] ");
    let mut reply = String::new();
    io::stdin().read_line(&mut reply)?;
    Ok(matches!(reply.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
