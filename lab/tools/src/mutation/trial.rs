//! One graded test in a process of its own, first unmutated and then with one mutant at a time.
//!
//! The time limit counts CPU time, so a busy machine does not turn a survivor into a kill.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read},
    path::Path,
    process::{Command, Stdio},
    sync::mpsc::channel,
    thread,
    time::{Duration, Instant},
};

use crate::{
    error::{Error, Result, at},
    test_project::{Program, name_of},
};

/// A mutant hangs if it needs this many times the CPU time of the unmutated test, plus [`GRACE_SECONDS`].
const SLOWDOWN: f64 = 5.0;
const GRACE_SECONDS: f64 = 2.0;
/// The address space of a test, as in the grading sandbox.
const MEMORY_KIB: u64 = 4 << 20;

/// A graded test with the seeds to run.
pub struct Trial {
    /// The program that contains the test.
    pub program: Program,
    /// The test's path in the program.
    pub path: String,
    /// The value of `SEEDS`, if it is set.
    pub seeds: Option<&'static str>,
    /// The project's time limit.
    pub limit: Duration,
}

/// A trial that has passed unmutated.
pub struct Measured<'a> {
    /// The trial.
    pub trial: &'a Trial,
    /// The CPU time that it took, in seconds.
    pub cpu_seconds: f64,
    /// The mutants that can affect it.
    pub reached: BTreeSet<usize>,
    elapsed: Duration,
}

impl Trial {
    /// The test's name in `labs.toml`.
    pub fn name(&self) -> &str {
        name_of(&self.path)
    }

    /// Runs the test unmutated. `directory` takes its temporary files.
    pub fn measure(&self, directory: &Path) -> Result<Measured<'_>> {
        let log = tempfile::NamedTempFile::new_in(directory).map_err(at(directory))?;
        let mut command = self.command("\"$@\" >&2 && times", directory);
        let begin = Instant::now();
        let output = command.env("MUTANTS_REACHED", log.path()).output().map_err(at(&self.program.file))?;
        if !output.status.success() {
            let printed = String::from_utf8_lossy(&output.stderr);
            return Err(Error::TestsFailed(format!("{} fails without a mutant; fix it first:\n{printed}", self.path)));
        }
        let elapsed = begin.elapsed();
        let ids = fs::read_to_string(log.path()).map_err(at(log.path()))?;
        let reached = ids.lines().filter_map(|id| id.parse().ok()).collect();
        let cpu_seconds = total_seconds(&String::from_utf8_lossy(&output.stdout)).unwrap_or(elapsed.as_secs_f64());
        Ok(Measured { trial: self, cpu_seconds, reached, elapsed })
    }

    /// A shell that runs `script` with the test's command line as its arguments.
    fn command(&self, script: &str, directory: &Path) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("ulimit -c 0; ulimit -v {MEMORY_KIB}; {script}")).arg("sh");
        // With a single thread the test would run on the main one, whose stack is larger than under the grader.
        command.arg(&self.program.file).args(["--exact", &self.path, "--test-threads", "2"]);
        command.current_dir(&self.program.package).env("CARGO_MANIFEST_DIR", &self.program.package);
        command.env("CARGO_TARGET_DIR", directory).env("RUST_BACKTRACE", "0").stdin(Stdio::null());
        for name in ["MUTANT", "SEEDS", "DRIVER", "ENGINE", "ONLY", "GIVEN", "SHRINK"] {
            command.env_remove(name);
        }
        command.envs(self.seeds.map(|seeds| ("SEEDS", seeds))).env("TINYKV_FAIL_FAST", "1");
        command
    }
}

impl Measured<'_> {
    /// Whether the test fails, hangs or runs out of memory with this mutant.
    pub fn kills(&self, id: usize, directory: &Path) -> Result<bool> {
        let seconds = (self.cpu_seconds * SLOWDOWN + GRACE_SECONDS).ceil();
        let mut command = self.trial.command(&format!("ulimit -t {seconds}; exec \"$@\""), directory);
        command.env("MUTANT", id.to_string()).stdout(Stdio::piped()).stderr(Stdio::null());
        // A deadlock uses no CPU time.
        let deadline = self.trial.limit.max(self.elapsed * 20);
        passes_within(command, deadline).map(|passed| !passed).map_err(at(&self.trial.program.file))
    }
}

#[allow(clippy::disallowed_methods, reason = "the channel carries at most one message")]
fn passes_within(mut command: Command, limit: Duration) -> io::Result<bool> {
    let mut child = command.spawn()?;
    let mut stdout = child.stdout.take().expect("invariant: stdout is piped");
    let (sender, closed) = channel();
    thread::spawn(move || sender.send(io::copy(&mut stdout.by_ref(), &mut io::sink())));
    if closed.recv_timeout(limit).is_err() {
        child.kill()?;
    }
    Ok(child.wait()?.success())
}

/// The sum of the durations that the shell's `times` prints, each like `1m2.5s`.
fn total_seconds(times: &str) -> Option<f64> {
    let seconds = |word: &str| {
        let (minutes, seconds) = word.strip_suffix('s')?.split_once('m')?;
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?)
    };
    times.split_whitespace().map(seconds).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_and_system_times_are_added() {
        assert_eq!(total_seconds("0m0.000000s 0m0.25s\n1m2.500s 0m0.25s\n"), Some(63.0));
        assert_eq!(total_seconds("0,25"), None);
    }

    #[test]
    fn a_process_that_fails_or_blocks_does_not_pass() {
        let passes = |script: &str, limit| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).stdout(Stdio::piped());
            passes_within(command, limit).unwrap()
        };
        assert!(passes("echo ok", Duration::from_secs(600)));
        assert!(!passes("exit 101", Duration::from_secs(600)));
        assert!(!passes("exec sleep 600", Duration::from_millis(10)));
    }
}
