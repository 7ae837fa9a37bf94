//! The shell: reads lines from a terminal, with history and completion, or from a pipe.

use std::io::{BufRead, IsTerminal, Write, stdin, stdout};
use std::path::PathBuf;

use clap::CommandFactory;
use client::Client;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Context, Editor, Helper, Highlighter, Hinter, Validator};

use crate::error::{Error, Result};
use crate::session::{Line, Session};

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
/// From a pipe, those of the first line that fails.
pub async fn run(client: Client, keyspace: Option<String>) -> Result<()> {
    let mut session = Session::new(client, keyspace);
    if stdin().is_terminal() {
        return converse(&mut session).await;
    }
    for line in stdin().lock().lines() {
        let line = line.map_err(|source| Error::File { path: "standard input".into(), source })?;
        match session.execute(&line).await? {
            Some(told) => print!("{told}"),
            None => break,
        }
    }
    Ok(())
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
            Ok(Some(told)) => print!("{told}"),
            Ok(None) => break,
            Err(error) => println!("{error}"),
        }
        // A terminal that is gone ends the next reading.
        let _gone = stdout().flush();
    }
    if let Some(path) = &history {
        editor.save_history(path)?;
    }
    Ok(())
}

fn history() -> Option<PathBuf> {
    Some(PathBuf::from(std::env::var_os("HOME")?).join(".tinykv_history"))
}
