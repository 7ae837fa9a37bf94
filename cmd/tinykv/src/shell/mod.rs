//! The shell: reads lines from a terminal, with history and completion, or from a pipe.

mod session;
mod words;

use std::io::{BufRead, IsTerminal, stdin};
use std::path::PathBuf;

use clap::CommandFactory;
use client::Client;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Context, Editor, Helper, Highlighter, Hinter, Validator};

use self::session::{Line, Session};
use crate::error::{Error, Result};
use crate::files::MAX_ROW_BYTES;
use crate::output::print;

/// Completes the names of commands.
#[derive(Helper, Highlighter, Hinter, Validator)]
struct Names(Vec<String>);

impl Completer for Names {
    type Candidate = String;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        let begun = &line[..at];
        let names = self.0.iter().filter(|name| name.starts_with(begun));
        Ok((0, names.map(|name| format!("{name} ")).collect()))
    }
}

/// Carries lines out until there are no more. `keyspace` is the name of the client's keyspace.
///
/// # Errors
/// From a pipe, that of the first line that fails, or a transaction that is left open.
pub async fn run(client: Client, keyspace: Option<String>) -> Result<()> {
    let mut session = Session::new(client, keyspace);
    let is_interactive = stdin().is_terminal();
    let outcome = if is_interactive { converse(&mut session).await } else { run_script(&mut session).await };
    if session.close().await {
        if outcome.is_ok() && !is_interactive {
            return Err(Error::Usage(
                "the input ends in a transaction, which was rolled back; add `commit`".to_owned(),
            ));
        }
        eprintln!("the open transaction was rolled back");
    }
    outcome
}

async fn run_script(session: &mut Session) -> Result<()> {
    for number in 1.. {
        let failed = |cause: Error| Error::Script { line: number, cause: Box::new(cause) };
        let Some(line) = read_line(stdin().lock(), MAX_ROW_BYTES).map_err(failed)? else { break };
        // Editors on Windows begin a file with a byte order mark.
        match session.execute(line.trim_start_matches('\u{feff}')).await.map_err(failed)? {
            Some(output) => print(output)?,
            None => break,
        }
    }
    Ok(())
}

/// The next line, unless it has more than `limit` bytes with its line end.
fn read_line(input: impl BufRead, limit: usize) -> Result<Option<String>> {
    let mut lines = input.take(limit as u64 + 1);
    let line = (&mut lines).lines().next().transpose();
    if lines.limit() == 0 {
        let limit = limit >> 20;
        return Err(Error::Usage(format!("the line is longer than the limit of {limit} MiB; split its value")));
    }
    line.map_err(|error| Error::Usage(format!("{error}; the shell reads UTF-8 text")))
}

async fn converse(session: &mut Session) -> Result<()> {
    let mut editor = Editor::<Names, FileHistory>::new()?;
    let names = Line::command().get_subcommands().map(|command| command.get_name().to_owned()).collect();
    editor.set_helper(Some(Names(names)));
    let history = history();
    if let Some(path) = &history {
        // The first time there is none.
        let _none = editor.load_history(path);
    }
    println!("`help` lists the commands; Ctrl-D exits.");
    loop {
        let line = match editor.readline(&session.prompt()) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(error.into()),
        };
        editor.add_history_entry(&line)?;
        match session.execute(&line).await {
            Ok(Some(output)) => print(output)?,
            Ok(None) => break,
            Err(error) => println!("{error}"),
        }
    }
    if let Some(path) = &history {
        editor.save_history(path)?;
    }
    Ok(())
}

fn history() -> Option<PathBuf> {
    Some(PathBuf::from(std::env::var_os("HOME")?).join(".tinykv_history"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_line_is_refused() {
        let error = read_line(std::io::BufReader::new(std::io::repeat(b'a')), 1 << 20).unwrap_err();
        assert!(error.to_string().contains("limit of 1 MiB"), "{error}");
        let mut input = &b"get a\r\nget b"[..];
        assert_eq!(
            [(); 3].map(|()| read_line(&mut input, 7).unwrap()),
            [Some("get a".into()), Some("get b".into()), None]
        );
    }
}
