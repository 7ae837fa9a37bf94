//! What a failed test has to say, without what its program prints around it.

use std::fmt::Write as _;

/// What was wrong, in the test's words.
#[derive(Debug, PartialEq, Eq)]
pub struct Complaint {
    /// All of it, with the place in the code where it was noticed.
    pub text: String,
    /// Its most telling line: what the last panic says, which is the one that ended the test.
    pub cause: String,
}

/// Reads it from what the test has printed.
pub fn read(output: &str) -> Complaint {
    let (mut text, mut cause, mut panics) = (String::new(), None, false);
    let lines = output.lines().skip_while(|line| line.is_empty() || line.starts_with("running "));
    for line in lines.take_while(|line| !is_verdict(line)) {
        if line.starts_with("note: run with `RUST_BACKTRACE=") || (line.is_empty() && text.is_empty()) {
            continue;
        }
        if let Some(place) = place_of_panic(line) {
            let _ = writeln!(text, "{place}");
            panics = true;
            continue;
        }
        if panics && !line.is_empty() {
            cause = Some(line);
            panics = false;
        }
        let _ = writeln!(text, "{line}");
    }
    let first = || text.lines().next().unwrap_or("the test did not finish and printed nothing").to_owned();
    let cause = cause.map_or_else(first, str::to_owned);
    Complaint { cause, text }
}

/// Whether it is the line in which the test program says what has come of the test.
fn is_verdict(line: &str) -> bool {
    line.starts_with("test ") && (line.ends_with(" ... FAILED") || line.ends_with(" ... ok"))
}

/// File and line of `thread 'NAME' (ID) panicked at FILE:LINE:COLUMN:`.
fn place_of_panic(line: &str) -> Option<&str> {
    let place = line.strip_prefix("thread '")?.split_once(" panicked at ")?.1;
    place.trim_end_matches(':').rsplit_once(':').map(|(place, _column)| place)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaint(said: &str) -> Complaint {
        read(&format!(
            "\nrunning 1 test\n{said}test a::one_2b ... FAILED\n\nfailures:\n\nfailures:\n    a::one_2b\n\ntest result: FAILED.\n"
        ))
    }

    #[test]
    fn what_was_wrong_and_where() {
        let said = "hello\n\nthread 'a::one_2b' (83) panicked at src/a.rs:1:43:\nassertion failed\n  left: 1\n right: 2\n\
                    note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n";
        let complaint = complaint(said);
        assert_eq!(complaint.text, "hello\n\nsrc/a.rs:1\nassertion failed\n  left: 1\n right: 2\n");
        assert_eq!(complaint.cause, "assertion failed");
    }

    #[test]
    fn the_panic_that_ended_the_test_is_the_cause() {
        let said = "thread '<unnamed>' (1) panicked at b.rs:3:65:\ninner\n\nthread 'a::one_2b' (2) panicked at a.rs:3:89:\nouter\n";
        assert_eq!(complaint(said).cause, "outer");
    }

    #[test]
    fn a_test_that_does_not_panic_says_something_too() {
        assert_eq!(complaint("Error: \"x\"\n").cause, "Error: \"x\"");
        assert_eq!(complaint("").cause, "the test did not finish and printed nothing");
        let overflow = read(
            "\nrunning 1 test\n\nthread 'a' (8) has overflowed its stack\nfatal runtime error\n\nthe test process was killed by signal 6\n",
        );
        assert!(overflow.cause.contains("overflowed") && overflow.text.ends_with("signal 6\n"), "{overflow:?}");
    }
}
