//! The reports on a program that breaks the protocol. The protocol's page defines their ids.

use design_harness::Broken;
use design_harness::sim_kit::page;

const PAGE: &str = include_str!("../../../../docs/lab/design/protocol.md");

/// How many bytes of a line a report shows.
const EXCERPT: usize = 400;

pub fn broken(id: &'static str, details: impl AsRef<str>) -> Broken {
    let definition = page::look_up(PAGE, id).map_or_else(String::new, |text| format!("must hold: {text}\n"));
    Broken::contract(id, definition + details.as_ref())
}

/// The operating system refused a process or a pipe.
pub fn cannot_start(error: std::io::Error) -> Broken {
    broken("P-EXIT", format!("the tester cannot start the program: {error}"))
}

pub fn with_stderr(mut broken: Broken, lines: &[String]) -> Broken {
    if !lines.is_empty() {
        broken.details += &format!("\nfrom its standard error:\n{}", lines.join("\n"));
    }
    broken
}

/// The start of a program's line, as text that cannot control a terminal.
pub fn excerpt(line: &[u8]) -> String {
    let line = line.trim_ascii_end();
    printable(&line[..line.len().min(EXCERPT)]) + if line.len() > EXCERPT { "..." } else { "" }
}

pub fn printable(line: &[u8]) -> String {
    String::from_utf8_lossy(line).replace(|character: char| character.is_control() && character != '\t', "\u{fffd}")
}
