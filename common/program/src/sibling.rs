//! Points from `tinykv` to the commands of `tinykv-ctl`, and back.
//!
//! A process test compares the lists with the tools' help.

use std::ffi::OsString;

use clap::Command;

/// Each tool, with its purpose and its commands.
const TOOLS: [(&str, &str, &[&str]); 2] = [
    (
        "tinykv",
        "reads, writes and backs up data",
        &[
            "up",
            "get",
            "put",
            "delete",
            "scan",
            "shell",
            "import",
            "export",
            "backup",
            "backup-key",
            "restore",
            "watch",
            "bench",
        ],
    ),
    (
        "tinykv-ctl",
        "administers a cluster",
        &[
            "status",
            "health",
            "store",
            "region",
            "keyspace",
            "scheduler",
            "raw",
            "txn",
            "gc",
            "raft",
            "quarantine",
            "certificates",
        ],
    ),
];

pub(crate) fn is_tool(program: &str) -> bool {
    TOOLS.iter().any(|(name, ..)| *name == program)
}

/// The tool that has this command.
pub(crate) fn tool_of(command: &str) -> Option<&'static str> {
    TOOLS.iter().find(|(.., commands)| commands.contains(&command)).map(|(name, ..)| *name)
}

/// The error message for a command line whose first subcommand belongs to the other tool.
pub(crate) fn redirect(command: Command, arguments: impl IntoIterator<Item = OsString>) -> Option<String> {
    let own = TOOLS.iter().position(|(name, ..)| *name == command.get_name())?;
    let (other, purpose, commands) = TOOLS[1 - own];
    let matches = command.allow_external_subcommands(true).try_get_matches_from(arguments).ok()?;
    let name = matches.subcommand_name().filter(|name| commands.contains(name))?;
    Some(format!("'{name}' is a command of {other}, which {purpose}; run `{other} {name}`"))
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn only_a_first_subcommand_is_redirected() {
        let hint = |name: &'static str, line: &str| {
            let store = Command::new("store").subcommand(Command::new("list"));
            let command = Command::new(name).arg(Arg::new("keyspace").long("keyspace")).subcommand(store);
            redirect(command, line.split(' ').map(OsString::from))
        };
        assert!(hint("tinykv-ctl", "ctl --keyspace get backup --verify").unwrap().ends_with("run `tinykv backup`"));
        assert_eq!(hint("tinykv-ctl", "ctl store get"), None);
        assert_eq!(hint("tinykv-ctl", "ctl regoin"), None);
        assert_eq!(hint("tinykv-server", "server backup"), None);
    }
}
