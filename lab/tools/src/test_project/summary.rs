//! Passes each outcome to `.github/points.py` at once, so that a run that it stops keeps the points earned so far.

use std::{env, fs::File, io::Write};

/// Appends `pass NAME` or `fail NAME` to the file that `TINYKV_OUTCOMES` names, if that variable is set.
pub fn record(name: &str, passed: bool) {
    let Some(path) = env::var_os("TINYKV_OUTCOMES") else { return };
    let verdict = if passed { "pass" } else { "fail" };
    if let Err(error) = File::options().append(true).open(&path).and_then(|mut it| writeln!(it, "{verdict} {name}")) {
        eprintln!("warning: the job summary will lack {name}: {}: {error}", path.display());
    }
}
