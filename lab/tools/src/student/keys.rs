//! Reads single keys from the terminal, without waiting for one.
//!
//! Invariant: the terminal has its own settings whenever no [`Keys`] exists. Ctrl-C is therefore a key, not a signal.

use std::{
    io::{IsTerminal, Read, stdin, stdout},
    process::{Command, Stdio},
};

pub const CTRL_C: u8 = 3;

pub struct Keys {
    saved_settings: String,
}

impl Keys {
    /// `None` without a terminal.
    pub fn open() -> Option<Self> {
        let saved_settings = (stdin().is_terminal() && stdout().is_terminal()).then(|| stty("-g"))??;
        stty("-icanon -echo -isig min 0 time 0").map(|_| Self { saved_settings })
    }

    /// The next key that was pressed, if any.
    pub fn pressed(&self) -> Option<u8> {
        stdin().lock().bytes().next()?.ok().map(|key| key.to_ascii_lowercase())
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        stty(&self.saved_settings);
    }
}

fn stty(arguments: &str) -> Option<String> {
    let output = Command::new("stty").args(arguments.split_whitespace()).stdin(Stdio::inherit()).output().ok()?;
    String::from_utf8(output.stdout).ok().filter(|_| output.status.success())
}
