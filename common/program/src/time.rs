//! Times in flags and output, and their relation to cluster timestamps. All of them are in UTC.

use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use kv_types::timestamp::{physical, timestamp};

/// A smaller timestamp is in the first hours of 1970, so the number is probably a duration or a Unix time.
pub const OLDEST_TIMESTAMP: u64 = 1 << 42;
/// The most that the physical part of a timestamp holds.
const MAX_AGE_MILLIS: u128 = (1 << 46) - 1;

/// When something is to begin or to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// Now.
    Now,
    /// So many milliseconds ago.
    Ago(u64),
    /// Milliseconds since 1970.
    At(u64),
    /// A timestamp of the cluster.
    Timestamp(u64),
}

impl Moment {
    /// The cluster timestamp, given the current one.
    pub fn timestamp(&self, now: u64) -> u64 {
        match self {
            Self::Now => now,
            Self::Ago(millis) => now.saturating_sub(timestamp(*millis, 0)),
            Self::At(millis) => timestamp(*millis, 0),
            Self::Timestamp(ts) => *ts,
        }
    }

    /// The timestamp for a read. A time includes its whole millisecond, and so every commit that is shown with it.
    ///
    /// # Errors
    /// The cause and remedy, if the timestamp is not between `safe_point` and `now`.
    pub fn read_timestamp(&self, now: u64, safe_point: u64) -> Result<u64, String> {
        let future = |time: String| {
            format!("{time} is in the future; the cluster is at {}, so use that or an earlier time", dated(now))
        };
        let ts = match *self {
            Self::Timestamp(number @ ..OLDEST_TIMESTAMP) => {
                return Err(format!(
                    "{number} is too small for a cluster timestamp; write an age with a unit, such as 5m, or a UTC \
                     time, such as {}",
                    written(physical(now))
                ));
            }
            Self::Timestamp(ts) if ts > now => return Err(future(dated(ts))),
            Self::At(millis) if millis > physical(now) => return Err(future(written(millis))),
            Self::At(millis) => now.min(timestamp(millis + 1, 0) - 1),
            _ => self.timestamp(now),
        };
        if ts < safe_point {
            return Err(format!(
                "{} is before the GC safe point {}, so its versions may be deleted; use a later time, and keep the \
                 remaining history with `tinykv-ctl gc hold`",
                dated(ts),
                dated(safe_point)
            ));
        }
        Ok(ts)
    }
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ago = || {
            let age = crate::parse_duration(text).ok()?;
            Some(Self::Ago(age.as_millis().min(MAX_AGE_MILLIS) as u64))
        };
        let known = match text {
            "now" => Some(Self::Now),
            _ => text.parse().ok().map(Self::Timestamp),
        };
        known.or_else(ago).or_else(|| parse(text).map(Self::At)).ok_or_else(|| {
            "expected `now`, an age such as 30s, 5m or 2h, a UTC time such as 2026-01-31T12:00:00Z or \
             2026-01-31T12:00:00.250Z, or a cluster timestamp"
                .to_owned()
        })
    }
}

/// `2026-01-31T12:00:00Z`, optionally with up to three decimals of a second, in milliseconds since 1970.
fn parse(text: &str) -> Option<u64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    if !(1..=3).contains(&fraction.len()) || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let millis: u64 = format!("{fraction:0<3}").parse().ok()?;
    let numbers = |text: &str, between: char| {
        let mut parts = text.split(between).map(|part| part.parse::<u64>().ok());
        let numbers = [parts.next()??, parts.next()??, parts.next()??];
        parts.next().is_none().then_some(numbers)
    };
    let ([year, month, day], [hour, minute, second]) = (numbers(date, '-')?, numbers(time, ':')?);
    // humantime requires the leading zeros, and would accept a leap second.
    let padded = format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z");
    let time = humantime::parse_rfc3339(&padded).ok().filter(|_| second < 60)?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs() * 1000 + millis)
}

/// Milliseconds since 1970 as a time that [`Moment`] reads, with the milliseconds.
pub fn written(millis: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(millis)).to_string()
}

/// A cluster timestamp, followed by its time in parentheses. A placeholder such as 0 has no time.
pub fn dated(ts: u64) -> String {
    if ts < OLDEST_TIMESTAMP { ts.to_string() } else { format!("{ts} ({})", written(physical(ts))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 60 * 60;

    #[test]
    fn times_are_read_and_written() {
        let at = |text: &str| text.parse::<Moment>();
        assert_eq!(at("now"), Ok(Moment::Now));
        assert_eq!(at("5m"), Ok(Moment::Ago(300_000)));
        assert_eq!(at("1d12h"), Ok(Moment::Ago(36 * 3_600_000)));
        assert_eq!(at("463000000000000001"), Ok(Moment::Timestamp(463_000_000_000_000_001)));
        assert_eq!(at("1970-01-01T00:00:00Z"), Ok(Moment::At(0)));
        assert_eq!(at("2000-02-29T12:30:01Z"), Ok(Moment::At(951_827_401_000)));
        assert_eq!(at("2000-2-29T12:30:1Z"), Ok(Moment::At(951_827_401_000)));
        assert_eq!(at("2026-12-23T16:00:00Z"), Ok(Moment::At(1_798_041_600_000)));
        for wrong in ["", "5M", "2026-02-29T00:00:00Z", "2026-13-01T00:00:00Z", "2026-00-01T00:00:00Z", "yesterday"] {
            assert!(at(wrong).is_err(), "{wrong}");
        }
        assert_eq!(written(951_827_401_007), "2000-02-29T12:30:01.007Z");
        for day in 0..60_000 {
            let text = written(day * DAY * 1000);
            let read = parse(&text.replace(".000Z", "Z"));
            assert_eq!(read, Some(day * DAY * 1000), "{text}");
        }
    }

    #[test]
    fn a_read_is_between_the_safe_point_and_now() {
        const NOON: u64 = 951_825_600_000;
        let (safe_point, now) = (timestamp(NOON, 5), timestamp(NOON + 60_000, 7));
        let read = |text: &str| text.parse::<Moment>().unwrap().read_timestamp(now, safe_point);
        assert_eq!([safe_point, now].map(|ts| read(&ts.to_string())), [Ok(safe_point), Ok(now)]);
        assert_eq!(read("1m"), Ok(timestamp(NOON, 7)));
        assert_eq!(read("2000-02-29T12:00:00Z"), Ok(timestamp(NOON + 1, 0) - 1));
        assert_eq!(read("2000-02-29T12:01:00Z"), Ok(now));
        for future in
            [&(now + 1).to_string(), &u64::MAX.to_string(), "2000-02-29T12:01:00.001Z", "9999-12-31T23:59:59Z"]
        {
            assert!(read(future).unwrap_err().contains("in the future"), "{future}");
        }
        for collected in [&(safe_point - 1).to_string(), "61s", "9000y"] {
            assert!(read(collected).unwrap_err().contains("(2000-02-29T12:00:00.000Z), so"), "{collected}");
        }
        for number in ["0", "30", "951825600", "951825600000"] {
            assert!(read(number).unwrap_err().contains("too small"), "{number}");
        }
    }

    #[test]
    fn a_printed_time_is_accepted_with_its_milliseconds() {
        for millis in [0, 951_827_401_007, 951_827_401_250, 1_798_041_599_999] {
            assert_eq!(written(millis).parse::<Moment>(), Ok(Moment::At(millis)));
        }
        assert_eq!(parse("1970-01-01T00:00:01.5Z"), Some(1_500));
        for fraction in ["", "1234", "+1", "x", "1.2"] {
            assert_eq!(parse(&format!("1970-01-01T00:00:01.{fraction}Z")), None, "{fraction}");
        }
    }
}
