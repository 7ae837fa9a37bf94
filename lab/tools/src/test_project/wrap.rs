//! Fits the guided track's report into a terminal.
//!
//! Invariant: only spaces become line breaks, and never those of a command. So a command or one word may be wider.

use super::complaint;

/// The width of the report.
pub const COLUMNS: usize = 100;

/// A line of the report, continued on further lines with a deeper indent.
pub fn wrapped(line: &str) -> String {
    let text = line.trim_start_matches(' ');
    if complaint::is_command(&format!("  {text}")) || text.starts_with("make ") || text.contains(": make ") {
        return line.to_owned();
    }
    let indent = " ".repeat(line.len() - text.len() + 2);
    let (mut done, mut current, mut rest) = (String::new(), indent[2..].to_owned(), text);
    while !rest.is_empty() {
        let is_command = ["`make ", "`cargo "].iter().any(|it| rest.trim_start_matches('(').starts_with(it));
        let start = rest.match_indices('`').nth(1).filter(|_| is_command).map_or(0, |(at, _)| at);
        let (word, after) = rest.split_at(rest[start..].find(' ').map_or(rest.len(), |at| start + at));
        if current.chars().count() + word.chars().count() > COLUMNS && !current.trim().is_empty() {
            done.extend([current.trim_end(), "\n"]);
            current.clone_from(&indent);
        }
        rest = after.trim_start_matches(' ');
        current.extend([word, &after[..after.len() - rest.len()]]);
    }
    done + current.trim_end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spaces_outside_commands_become_line_breaks() {
        let long = "é".repeat(92);
        assert_eq!(wrapped(&format!("  a:  {long} b c")), format!("  a:  {long} b\n    c"));
        assert_eq!(wrapped(&format!("{long} `make a B=1`.")), format!("{long}\n  `make a B=1`."));
        for start in ["  rerun: make a ", "    replay  A=1 make a ", "    trace   /my lab/", &long] {
            assert_eq!(wrapped(&format!("{start}{long}")), format!("{start}{long}"));
        }
    }
}
