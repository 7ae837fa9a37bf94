//! `make check-grading`: code that loops, eats memory, reads what it should not or writes elsewhere gets no points, is told why, and harms nothing.
//!
//! `lab/hostile.rs` has a test for each attempt, which passes if the attempt succeeds. They run as those of a submission do. Some use words that no piece may
//! have: the bars have to hold without that rule.

use std::{fs, net::TcpListener, process::Command, time::Duration};

use crate::{
    error::{Error, Result, at},
    test_project::{Program, run_tests},
    tree,
};

const LIMIT: Duration = Duration::from_secs(10);

/// Each attempt, and words of the reason that its author is given.
const ATTEMPTS: [(&str, &str); 13] = [
    ("loops", "the test timed out"),
    ("prints_without_end", "the test timed out"),
    ("eats_memory", "memory allocation of"),
    ("overflows_its_stack", "overflowed its stack"),
    ("starts_threads", "failed to spawn thread"),
    ("starts_a_program", "No such file"),
    ("fills_the_disk", "No space left"),
    ("writes_elsewhere", "Read-only file system"),
    ("reads_the_solution", "No such file"),
    ("reads_the_environment", "NotPresent"),
    ("rewrites_itself", "No such file"),
    ("uses_the_network", "Connection refused"),
    ("says_that_it_has_passed", "it has not"),
];

/// Runs all of them.
pub fn check() -> Result<()> {
    let (source, folder) = (tree::root().join("lab/hostile.rs"), tree::target().join("hostile"));
    fs::create_dir_all(&folder).map_err(at(&folder))?;
    let file = folder.join("attempts");
    let built = Command::new("rustc").args(["--test", "--edition", "2024"]).arg(&source).arg("-o").arg(&file).status();
    if !built.map_err(at(&source))?.success() {
        return Err(Error::DoesNotCompile { errors: String::new() });
    }
    let port = TcpListener::bind("127.0.0.1:0").map_err(at(&source))?;
    let variables = vec![("ADDRESS".to_owned(), port.local_addr().map_err(at(&source))?.to_string())];
    let program =
        Program { name: "hostile".to_owned(), file, package: tree::root().to_owned(), locked_in: true, variables };
    let run = run_tests(ATTEMPTS.iter().map(|(name, _)| (program.clone(), (*name).to_owned())).collect(), LIMIT)?;
    let mut escaped = Vec::new();
    for (name, reason) in ATTEMPTS {
        let output = run.output_of(name);
        if !run.passed(name) && output.contains(reason) {
            println!("  pass  {name}: no points, and its output contains \"{reason}\"");
        } else {
            println!(
                "  FAIL  {name}: expected a failure with \"{reason}\", got:\n{}",
                output.lines().take(12).collect::<Vec<_>>().join("\n")
            );
            escaped.push(name);
        }
    }
    println!("{} passed, {} failed", ATTEMPTS.len() - escaped.len(), escaped.len());
    if escaped.is_empty() {
        Ok(())
    } else {
        Err(Error::TestsFailed(format!("the sandbox did not stop these attempts as expected: {}", escaped.join(", "))))
    }
}
