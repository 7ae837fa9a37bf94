//! The query of `GET /pd/api/v1/regions/key`. Keys are arbitrary bytes, so a parser for UTF-8 forms cannot read it.

use storage::hex::unhex;

use crate::state::{Error, Result};

/// PD's default and largest number of regions in one response.
const DEFAULT_LIMIT: usize = 16;
const MAX_LIMIT: usize = 10_240;

/// A range of region keys. An empty end is unbounded.
pub(super) struct RegionScan {
    pub key: Vec<u8>,
    pub end_key: Vec<u8>,
    pub limit: usize,
}

impl RegionScan {
    /// # Errors
    /// [`Error::InvalidRequest`] names the parameter that cannot be read.
    pub(super) fn parse(query: &str) -> Result<Self> {
        let parameter = |name: &str| {
            let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            unescape(value.unwrap_or_default())
                .ok_or_else(|| Error::invalid(format!("{name} has a % without two hexadecimal digits after it")))
        };
        let is_hex = parameter("format")? == b"hex";
        let key = |name: &str| match parameter(name)? {
            digits if is_hex => unhex(&String::from_utf8_lossy(&digits))
                .ok_or_else(|| Error::invalid(format!("with format=hex, {name} must be pairs of hexadecimal digits"))),
            key => Ok(key),
        };
        let limit = match &*String::from_utf8_lossy(&parameter("limit")?) {
            "" => DEFAULT_LIMIT,
            number => match number.parse::<i64>().map_err(|_| Error::invalid("limit must be an integer"))? {
                // As in PD, whose HTTP client asks for all regions with -1.
                ..=0 => usize::MAX,
                limit => limit.min(MAX_LIMIT as i64) as usize,
            },
        };
        Ok(Self { key: key("key")?, end_key: key("end_key")?, limit })
    }
}

/// Decodes a value of a URL's query.
fn unescape(value: &str) -> Option<Vec<u8>> {
    let value = value.replace('+', " ");
    let mut parts = value.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, plain) = part.split_at_checked(2)?;
        bytes.extend(unhex(digits)?);
        bytes.extend_from_slice(plain.as_bytes());
    }
    Some(bytes)
}
