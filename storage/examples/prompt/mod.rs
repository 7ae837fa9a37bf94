//! The loop of the lab's shells: read a line, run it, and print the result.
//!
//! A panic ends the shell, because the store may then be in any state.

use std::io::{self, BufRead, IsTerminal, Write};

use bytes::Bytes;
use storage::text::{escape, unescape};

/// What a command prints, or why it failed.
pub type Reply<T = String> = Result<T, Box<dyn std::error::Error>>;

/// Passes the words of each line to `command`, until `quit` or the end of the input.
pub fn run(help: &str, mut command: impl FnMut(&[&str]) -> Reply) -> io::Result<()> {
    println!("{help}\nThe data is in memory. `help` shows this text, and `quit` leaves.");
    let mut lines = io::stdin().lock().split(b'\n');
    loop {
        print!("> ");
        io::stdout().flush()?;
        let Some(line) = lines.next().transpose()? else { return writeln!(io::stdout()) };
        let line = String::from_utf8_lossy(&line);
        if !io::stdin().is_terminal() {
            println!("{line}");
        }
        match &Vec::from_iter(line.split_whitespace())[..] {
            [] => {}
            ["quit" | "exit"] => return Ok(()),
            ["help"] => println!("{help}"),
            words => println!("{}", command(words).unwrap_or_else(|error| format!("error: {error}"))),
        }
    }
}

/// The bytes that a word stands for.
pub fn bytes(word: &str) -> Reply<Bytes> {
    Ok(unescape(word).ok_or(r"invalid escape; write a byte as \x20, and a backslash as \\")?)
}

/// The result of a read.
pub fn found(value: Option<Bytes>) -> String {
    value.map_or("(not found)".to_owned(), |value| escape(&value))
}

/// The error for a line that is no command.
pub fn unknown() -> Reply {
    Err("unknown command, or wrong arguments; `help` lists the commands".into())
}
