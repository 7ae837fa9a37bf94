//! A number of seconds, which may also be written as a duration: `1800`, `"30m"`, `"1h30m"`.

use std::fmt;

use serde::de::{self, Deserializer, Visitor};

const EXPECTED: &str = "whole seconds, or a duration such as \"30m\" or \"1h30m\"";

pub(super) fn parse(text: &str) -> Result<u64, String> {
    // `M` would be months, where the user probably means minutes.
    let duration = || humantime::parse_duration(text).ok().filter(|it| it.subsec_nanos() == 0 && !text.contains('M'));
    text.parse().ok().or_else(|| Some(duration()?.as_secs())).ok_or_else(|| format!("expected {EXPECTED}"))
}

/// For `#[serde(deserialize_with)]`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    deserializer.deserialize_any(Seconds)
}

struct Seconds;

impl Visitor<'_> for Seconds {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_u64<E: de::Error>(self, seconds: u64) -> Result<u64, E> {
        Ok(seconds)
    }

    fn visit_i64<E: de::Error>(self, seconds: i64) -> Result<u64, E> {
        u64::try_from(seconds).map_err(|_| E::invalid_value(de::Unexpected::Signed(seconds), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<u64, E> {
        parse(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use crate::shell::config::Config;

    #[test]
    fn the_down_time_is_seconds_or_a_duration() {
        let read = |value: &str| {
            let config = Config::parse(&format!("schedule.max-store-down-seconds = {value}"));
            config.ok().map(|config| config.schedule.max_store_down_seconds)
        };
        assert_eq!(["90", "'90'", "'1h30m'", "'1.5h'", "'1d'"].map(read), [90, 90, 5400, 5400, 86_400].map(Some));
        assert_eq!(["-1", "'1500ms'", "'1M'", "'soon'", "''"].map(read), [None; 5]);
    }
}
