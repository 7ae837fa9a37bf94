//! Reads the time in `expires_at`. A time without a zone is refused, because it could be UTC or local.

use std::time::UNIX_EPOCH;

use super::{EXPIRES_AT, excerpt};

/// Unix seconds, or `None` for an empty field.
pub fn parse(text: &str) -> Result<Option<u64>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    unix_seconds(&text.to_ascii_uppercase()).map(Some).ok_or_else(|| {
        format!(
            "{EXPIRES_AT} {} is not a UTC time such as 2026-01-31T12:00:00Z or a time with an offset such as \
             2026-01-31T13:00:00+01:00, from 1970 on; correct it, or pass --ignore-expiry",
            excerpt(text)
        )
    })
}

/// RFC 3339, and the offsets `+01` and `+0100` of ISO 8601. `humantime` itself reads only UTC.
fn unix_seconds(text: &str) -> Option<u64> {
    let (date, rest) = text.split_once(['T', ' '])?;
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
    let local = humantime::parse_rfc3339(&format!("{date}T{time}Z")).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs();
    match zone.split_at(1) {
        ("Z", "") => Some(local),
        ("+", offset) => local.checked_sub(offset_seconds(offset)?),
        ("-", offset) => local.checked_add(offset_seconds(offset)?),
        _ => None,
    }
}

fn offset_seconds(text: &str) -> Option<u64> {
    let (hours, minutes) = match text.split_at_checked(2)? {
        (hours, "") => (hours, "00"),
        (hours, rest) => (hours, rest.strip_prefix(':').unwrap_or(rest)),
    };
    let number = |digits: &str, limit: u64| {
        let is_two_digits = digits.len() == 2 && digits.bytes().all(|digit| digit.is_ascii_digit());
        digits.parse::<u64>().ok().filter(|number| is_two_digits && *number < limit)
    };
    Some(number(hours, 24)? * 3600 + number(minutes, 60)? * 60)
}
