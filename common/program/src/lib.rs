//! What the programs share: their version, lease clock, checks of the data directory and manual pages, and the parsing
//! of flags, sizes and durations.
//!
//! Each `main` calls [`parse_flags!`] first. Invariant: [`version`] does not change after that.

mod characters;
mod clock;
mod directory;
mod disk;
mod duration;
pub mod habits;
mod manual;
mod question;
mod sibling;
mod size;
mod target;
pub mod time;

use std::io::{self, IsTerminal, Write};
use std::{env, process, sync::OnceLock};

use clap::error::{ContextKind, ErrorKind};

pub use characters::is_invisible;
pub use clock::{cpu_time, lease_clock};
pub use directory::OpenDirectory;
pub use disk::FreeSpace;
pub use duration::{parse_duration, parse_seconds};
pub use question::confirm;
pub use size::{Kilo, parse_size};
pub use target::{ENVIRONMENT_HELP, Target};

/// The paragraph of a tool's help that says where the manual is.
pub const MANUAL_HELP: &str = "Alerts and errors cite the manual as docs/PAGE. The packages install it in \
    share/doc/tinykv/docs beside this program's bin directory, such as /usr/share/doc/tinykv/docs.";

/// A tool's exit code under `--detailed-exit-code`, if a write may or may not have been applied.
pub const EXIT_UNDETERMINED: u8 = 4;

static VERSION: OnceLock<String> = OnceLock::new();

/// The version of this process, with its commit if that is known: `0.1.2 (2ce9afa)`.
pub fn version() -> &'static str {
    VERSION.get_or_init(|| describe(None))
}

fn describe(commit: Option<&str>) -> String {
    let number = env!("CARGO_PKG_VERSION");
    match commit.filter(|commit| !commit.is_empty()).or(option_env!("TINYKV_RELEASE_COMMIT")) {
        Some(commit) => format!("{number} ({commit})"),
        None => number.to_owned(),
    }
}

/// Parses the command line into a [`clap::Parser`], and records the commit in `$TINYKV_COMMIT` at compile time.
///
/// This is a macro so that a new commit recompiles only the program's own crate. A server passes the function that
/// prints an error when standard error is not a terminal.
#[macro_export]
macro_rules! parse_flags {
    () => {
        $crate::parse(option_env!("TINYKV_COMMIT"))
    };
    ($report:expr) => {
        $crate::parse_with(option_env!("TINYKV_COMMIT"), Some($report))
    };
}

/// The implementation of [`parse_flags!`]. Exits for `--help`, `--version`, `--generate-manual DIR` and invalid flags.
pub fn parse<P: clap::Parser>(commit: Option<&str>) -> P {
    parse_with(commit, None)
}

/// Like [`parse`], with the optional argument of [`parse_flags!`].
pub fn parse_with<P: clap::Parser>(commit: Option<&str>, report: Option<fn(String)>) -> P {
    let version = VERSION.get_or_init(|| describe(commit)).as_str();
    let mut command = P::command().version(version);
    // Not a flag of the command itself, which may require a subcommand, and whose completions would offer it.
    if env::args_os().nth(1).is_some_and(|first| manual::is_flag(&first)) {
        manual::run(command);
    }
    let mut matches = command.try_get_matches_from_mut(env::args_os()).unwrap_or_else(|error| match report {
        Some(report) if error.use_stderr() && !io::stderr().is_terminal() => {
            report(error.to_string());
            process::exit(error.exit_code())
        }
        _ => exit_with(P::command(), error),
    });
    P::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

/// Prints an error or the help, with a pointer to what the user may have meant.
fn exit_with(command: clap::Command, mut error: clap::Error) -> ! {
    let words: Vec<String> = env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let hint = habits::hint(&command, &words, &error).filter(|_| sibling::is_tool(command.get_name()));
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(message) = sibling::redirect(command, env::args_os())
    {
        error = clap::Error::raw(ErrorKind::InvalidSubcommand, message + "\n");
    }
    let Some(hint) = hint else { error.exit() };
    // clap's own tips, such as `-- --prefix`, would contradict the hint.
    for tip in [ContextKind::Suggested, ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand] {
        error.remove(tip);
    }
    let _closed_pipe = error.print().and_then(|()| writeln!(io::stderr(), "\nhint: {hint}"));
    process::exit(error.exit_code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_follows_the_number() {
        assert_eq!(describe(Some("2ce9afa")), format!("{} (2ce9afa)", env!("CARGO_PKG_VERSION")));
        assert_eq!(describe(Some("")), describe(None));
    }
}
