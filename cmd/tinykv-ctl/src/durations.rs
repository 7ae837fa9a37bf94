//! The durations in flags. All accept the units of [`program::parse_duration`], and differ only in their limits and in
//! the released meaning of a number without a unit.

use program::{parse_duration, parse_seconds};
use server::config::Millis;

const DAY_SECONDS: u64 = 86_400;

/// The value of `--watch`, in seconds.
pub fn interval(text: &str) -> Result<u64, String> {
    match parse_seconds(text)? {
        0 => Err("expected at least a second".to_owned()),
        seconds => Ok(seconds),
    }
}

/// The value of `--timeout`, in seconds.
pub fn timeout(text: &str) -> Result<u64, String> {
    match parse_seconds(text)? {
        seconds @ 1..=DAY_SECONDS => Ok(seconds),
        _ => Err("expected from 1s to 1d".to_owned()),
    }
}

/// A duration of the `gc` commands, where a number without a unit means milliseconds.
pub fn millis(text: &str) -> Result<Millis, String> {
    if let Ok(millis) = text.trim().parse() {
        if millis > 0 {
            eprintln!("tinykv-ctl: warning: {millis} has no unit, and means {millis}ms here");
        }
        return Ok(Millis(millis));
    }
    let duration = parse_duration(text)?;
    let millis = u64::try_from(duration.as_millis()).ok().map(Millis);
    millis.filter(|millis| millis.duration() == duration).ok_or_else(|| "expected whole milliseconds".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_mean_the_same_everywhere_and_plain_numbers_keep_their_meaning() {
        assert_eq!((interval("10m"), timeout("10m"), millis("10m")), (Ok(600), Ok(600), Ok(Millis(600_000))));
        assert_eq!((interval("90"), timeout("90"), millis("90")), (Ok(90), Ok(90), Ok(Millis(90))));
        assert!(interval("0").is_err() && timeout("25h").is_err() && millis("1us").is_err());
    }
}
