//! Removes the reference solution from the compiler's errors.
//!
//! Our solution stands in for the files that an upload lacks, and a student's helper can cause an error in it.
//! Invariant: of an error that quotes a hidden line, only its kind and location remain.

mod macros;

pub use self::macros::with_absolute_macros;
use crate::test_project::sources::Location;

/// Errors whose message the compiled code can compose: a panic in a constant, and `#[diagnostic::on_unimplemented]`.
const FREE_TEXT: [&str; 2] = ["error[E0080]", "error[E0277]"];

/// The rendered `errors` without the lines for which `hidden_exercise` returns a name.
pub fn without_solution(errors: &str, hidden_exercise: impl Fn(&Location) -> Option<String>) -> String {
    let lines: Vec<&str> = errors.lines().collect();
    let redact = |error: &[&str]| match quoted(error).iter().find_map(&hidden_exercise) {
        None => error.join("\n") + "\n",
        Some(exercise) => {
            let is_safe = error[0].starts_with("error[") && !FREE_TEXT.iter().any(|it| error[0].starts_with(it));
            let location = error.iter().rfind(|line| line.trim_start().starts_with("--> ")).filter(|_| is_safe);
            format!(
                "{}\n{}  The details would show the grader's solution of exercise {exercise}.\n  \
                 Check your helpers and imports for a name that conflicts with it.\n\n",
                if is_safe { error[0] } else { "error" },
                location.map_or_else(String::new, |line| format!("{line}\n")),
            )
        }
    };
    lines.chunk_by(|_, next| !next.starts_with("error")).map(redact).collect()
}

/// The source lines that an error shows.
fn quoted(error: &[&str]) -> Vec<Location> {
    let (mut primary, mut current, mut locations) = (None, None, Vec::new());
    for line in error {
        let (first, rest) = line.trim_start().split_once(' ').unwrap_or_default();
        if let ("-->" | ":::", Some(location)) = (first, Location::parse(rest)) {
            primary.get_or_insert_with(|| location.clone());
            current = Some(location);
        } else if line.starts_with("help:") {
            // A suggestion names its file only if that is not the error's.
            current.clone_from(&primary);
        } else if let (Ok(line), Some(file)) = (first.parse(), &current) {
            locations.push(Location { line, ..file.clone() });
        }
    }
    locations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_compilers_errors_show_the_students_lines_and_no_hidden_one() {
        let directory = tempfile::tempdir().unwrap();
        let code = "macro_rules! vec { ($($all:tt)*) => { compile_error!(stringify!($($all)*)) } }
                    fn hidden() { vec![secret]; }
                    fn hidden_too(secret: u8) { helper(secret) }
                    fn helper(_: &u8) { let own: u8 = \"text\"; }";
        std::fs::write(directory.path().join("a.rs"), code).unwrap();
        let mut rustc = std::process::Command::new("rustc");
        let output = rustc.current_dir(&directory).args(["--crate-type=lib", "a.rs"]).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(errors.contains("error: secret") && errors.contains("helper(&secret)"), "{errors}");
        let shown = without_solution(&errors, |at| [2, 3].contains(&at.line).then(|| "2B x".to_owned()));
        assert!(!shown.contains("secret") && shown.contains("let own") && shown.contains("exercise 2B x"), "{shown}");
    }
}
