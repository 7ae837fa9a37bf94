//! Sizes in flags and configuration files, such as `8KiB` or `1.5 GB`.

/// What `K` and `KB` mean, and likewise the larger units. `KiB` is always 1,024 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kilo {
    /// As in TiKV's configuration.
    Binary = 1024,
    /// As in the rate of a backup.
    Decimal = 1000,
}

/// The bytes that `text` stands for. A fraction of a byte is dropped, unless that leaves 0, which switches limits off.
pub fn parse_size(text: &str, kilo: Kilo) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let power = |prefix, kilo: Kilo| Some((kilo as u128).pow("kmgtp".find(char::from(prefix))? as u32 + 1));
    let factor = match *unit.trim().as_bytes() {
        [] | [b'b'] => 1,
        [prefix] | [prefix, b'b'] => power(prefix, kilo)?,
        [prefix, b'i', b'b'] => power(prefix, Kilo::Binary)?,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = [whole, fraction].concat().parse().ok()?;
    let bytes = digits.checked_mul(factor)? / 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    u64::try_from(bytes).ok().filter(|bytes| *bytes > 0 || digits == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_units_without_an_i_have_two_meanings() {
        let both = |text| [Kilo::Binary, Kilo::Decimal].map(|kilo| parse_size(text, kilo));
        assert_eq!(both("1.5 MB"), [Some(3 << 19), Some(1_500_000)]);
        assert_eq!(both("1PiB"), [Some(1 << 50); 2]);
        for wrong in ["", "1ib", "1bb", "1Ki", "0.1", "1.2.3k", "99999PB", "1ü"] {
            assert_eq!(both(wrong), [None; 2], "{wrong}");
        }
    }
}
