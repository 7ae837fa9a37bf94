// Assertions that report a failure and continue, so that an accepted difference does not hide the rest of a test.
// scripts/released.sh puts them ahead of a release's tests, where they shadow the standard library's.

macro_rules! assert {
    ($condition:expr $(,)?) => { assert!($condition, "{}", stringify!($condition)) };
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            crate::report_failure(format!($($message)+));
        }
    };
}

macro_rules! assert_eq {
    ($left:expr, $right:expr $(,)?) => { assert_eq!($left, $right, "") };
    ($left:expr, $right:expr, $($message:tt)+) => {
        match (&$left, &$right) {
            (left, right) => assert!(*left == *right, "{:?} != {:?} {}", left, right, format!($($message)+)),
        }
    };
}

#[track_caller]
fn report_failure(message: String) {
    use std::sync::atomic::{AtomicUsize, Ordering};
    static FAILURES: AtomicUsize = AtomicUsize::new(0);

    eprintln!("\nDIFFERENCE {} {}", std::panic::Location::caller(), message.replace('\n', " "));
    // An assertion may be the only exit of a loop.
    std::assert!(FAILURES.fetch_add(1, Ordering::Relaxed) < 50, "too many failed assertions");
}
