//! The loop of the lab's shells: read a line, run it, and print the result.
//!
//! A panic ends the shell, because the store may then be in any state. An unwritten exercise only fails its command.

use std::any::Any;
use std::io::{self, BufRead, IsTerminal, Write};
use std::panic::{self, AssertUnwindSafe};

use bytes::Bytes;
use storage::text::{escape, unescape};

/// What a command prints, or why it failed.
pub type Reply<T = String> = Result<T, Box<dyn std::error::Error>>;

/// Passes the words of each line to `command`, until `quit` or the end of the input.
pub fn run(help: &str, mut command: impl FnMut(&[&str]) -> Reply) -> io::Result<()> {
    println!("{help}\nThe data is in memory. `help` shows this text, and `quit` leaves.");
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if unwritten_exercise(info.payload()).is_none() {
            report(info);
        }
    }));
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
            words => println!("{}", reply_of(|| command(words))),
        }
    }
}

fn reply_of(command: impl FnOnce() -> Reply) -> String {
    match panic::catch_unwind(AssertUnwindSafe(command)) {
        Ok(reply) => reply.unwrap_or_else(|error| format!("error: {error}")),
        Err(panic) => match unwritten_exercise(&*panic) {
            Some(exercise) => format!("error: this command needs the exercise {exercise}; write that first"),
            None => panic::resume_unwind(panic),
        },
    }
}

/// The exercise whose stub has caused a panic.
fn unwritten_exercise(panic: &(dyn Any + Send)) -> Option<&str> {
    let message = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str))?;
    message.strip_prefix("not yet implemented: ")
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

#[test]
fn only_an_unwritten_exercise_leaves_the_shell_running() {
    let reply = reply_of(|| panic!("not yet implemented: 4C: rollback::execute"));
    assert_eq!(reply, "error: this command needs the exercise 4C: rollback::execute; write that first");
    assert!(panic::catch_unwind(|| reply_of(|| panic!("a bug"))).is_err());
}
