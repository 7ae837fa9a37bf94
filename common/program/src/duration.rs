//! Durations in flags and configuration files, such as `90s`, `10m` or `1h30m`.

use std::time::Duration;

/// Reads a duration with units, such as `90s`, `10m`, `12h`, `7d` or `1h30m`. Only `0` needs no unit.
///
/// # Errors
/// A message with examples. `M` is rejected, because it would mean months where minutes are probably intended.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text.trim()) {
        Ok(duration) if !text.contains('M') => Ok(duration),
        _ => Err(format!("`{text}` is not a duration; write a number with a unit, such as 90s, 10m, 12h or 7d")),
    }
}

/// Like [`parse_duration`], for a flag that counts whole seconds. A number without a unit means seconds.
///
/// # Errors
/// Those of [`parse_duration`], and a fraction of a second.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }
    match parse_duration(text)? {
        duration if duration.subsec_nanos() == 0 => Ok(duration.as_secs()),
        _ => Err(format!("`{text}` is not a whole number of seconds")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zero_needs_no_unit() {
        let seconds = ["90s", "10m", "12h", "7d", "1h30m", "0"].map(|text| parse_duration(text).unwrap().as_secs());
        assert_eq!(seconds, [90, 600, 43_200, 604_800, 5_400, 0]);
        for invalid in ["", "90", "10M", "-1s", "soon", "99999999999999999999d"] {
            assert!(parse_duration(invalid).unwrap_err().contains("such as 90s"), "{invalid}");
        }
    }

    #[test]
    fn seconds_are_whole_and_need_no_unit() {
        assert_eq!(["90", "10m", "0", "2000ms"].map(parse_seconds), [Ok(90), Ok(600), Ok(0), Ok(2)]);
        assert!(["1500ms", "-1", "1M"].iter().all(|text| parse_seconds(text).is_err()));
    }
}
