//! Exact numbers with a fixed number of decimal places: MySQL's `DECIMAL`.
//!
//! Nine digits make a group, and the point stands between two groups. So numbers with different places are compared and added group by group, and the groups
//! are those in which SQL layers write them.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Neg;

use crate::error::{Error, Result};

/// Digits of a group.
const WIDTH: usize = 9;
/// What a group stays below.
const BASE: u32 = 1_000_000_000;
/// Groups before the point, and all.
const WHOLE: usize = MOST_GROUPS;
const GROUPS: usize = WHOLE + 4;
/// What MySQL gives a number: digits before the point, those behind it, and groups. A column has at most 65 digits, but
/// a result may fill all groups.
const MOST_DIGITS: usize = WIDTH * MOST_GROUPS;
const MOST_PLACES: usize = 30;
const MOST_GROUPS: usize = 9;
/// Bytes that so many digits take.
const BYTES: [usize; WIDTH + 1] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];
/// Set in the first byte, unless the number is negative.
const SIGN: u8 = 0x80;

/// See the module. Equal numbers are equal whatever their places.
#[derive(Clone, Copy, Debug)]
pub struct Decimal {
    /// Zero is not.
    is_negative: bool,
    places: u8,
    groups: [u32; GROUPS],
}

/// The groups that so many digits before the point and behind it fill, and how many digits each has.
fn layout(whole: usize, places: usize) -> impl Iterator<Item = (usize, usize)> {
    let first = (!whole.is_multiple_of(WIDTH)).then(|| (WHOLE - 1 - whole / WIDTH, whole % WIDTH));
    let full = (WHOLE - whole / WIDTH..WHOLE + places / WIDTH).map(|group| (group, WIDTH));
    let last = (!places.is_multiple_of(WIDTH)).then_some((WHOLE + places / WIDTH, places % WIDTH));
    first.into_iter().chain(full).chain(last)
}

/// What the last digit of a group stands for if it has fewer than nine. Behind the point, the first digit of a group is the one that is always there.
fn unit(group: usize, digits: usize) -> u32 {
    if group < WHOLE { 1 } else { 10u32.pow((WIDTH - digits) as u32) }
}

impl Decimal {
    /// So many units of the last of at most 30 places.
    pub fn new(units: i128, places: u8) -> Self {
        let places = places.min(MOST_PLACES as u8);
        let (size, one) = (units.unsigned_abs(), 10u128.pow(places.into()));
        let mut groups = [0; GROUPS];
        let fill = |groups: &mut [u32], mut rest: u128| {
            for group in groups.iter_mut().rev() {
                *group = (rest % u128::from(BASE)) as u32;
                rest /= u128::from(BASE);
            }
        };
        let (whole, fraction) = groups.split_at_mut(WHOLE);
        fill(whole, size / one);
        fill(fraction, size % one * 10u128.pow((WIDTH * fraction.len()) as u32 - u32::from(places)));
        Self::with(units < 0, places, groups)
    }

    fn with(is_negative: bool, places: u8, groups: [u32; GROUPS]) -> Self {
        Self { is_negative: is_negative && groups != [0; GROUPS], places, groups }
    }

    /// Reads one as SQL layers write it, and takes it from `rest`: how many digits, how many of them behind the point, and the groups. A negative number
    /// has all bits of its groups turned around, so that numbers of a column are ordered as their bytes are.
    ///
    /// # Errors
    /// [`Error::Malformed`].
    pub fn read(rest: &mut &[u8]) -> Result<Self> {
        let wrong = || Error::malformed("invalid decimal encoding");
        let [digits, places, behind @ ..] = *rest else { return Err(wrong()) };
        let (digits, places) = (usize::from(*digits), usize::from(*places));
        let whole = digits.checked_sub(places).filter(|whole| *whole <= MOST_DIGITS && places <= MOST_PLACES);
        let whole = whole.ok_or_else(wrong)?;
        let length = layout(whole, places).map(|(_, digits)| BYTES[digits]).sum();
        let (written, behind) = behind.split_at_checked(length).ok_or_else(wrong)?;
        *rest = behind;
        let is_negative = written.first().ok_or_else(wrong)? & SIGN == 0;
        let turned = if is_negative { u8::MAX } else { 0 };
        let mut bytes = written.iter().enumerate().map(|(at, byte)| byte ^ turned ^ if at == 0 { SIGN } else { 0 });
        let mut groups = [0; GROUPS];
        for (group, digits) in layout(whole, places) {
            let value = bytes.by_ref().take(BYTES[digits]).fold(0, |value, byte| value << 8 | u32::from(byte));
            if value >= 10u32.pow(digits as u32) {
                return Err(wrong());
            }
            groups[group] = value * unit(group, digits);
        }
        Ok(Self::with(is_negative, places as u8, groups))
    }

    /// The reverse of [`read`](Self::read).
    pub fn write(&self, out: &mut Vec<u8>) {
        let (whole, places) = (self.digits().max(1), usize::from(self.places));
        out.extend([(whole + places) as u8, self.places]);
        let begin = out.len();
        for (group, digits) in layout(whole, places) {
            let value = self.groups[group] / unit(group, digits);
            out.extend_from_slice(&value.to_be_bytes()[4 - BYTES[digits]..]);
        }
        if self.is_negative {
            out[begin..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        out[begin] ^= SIGN;
    }

    /// Whether it is zero.
    pub fn is_zero(&self) -> bool {
        self.groups == [0; GROUPS]
    }

    /// How many digits there are before the point.
    fn digits(&self) -> usize {
        let first = self.groups[..WHOLE].iter().position(|group| *group > 0);
        first.map_or(0, |first| WIDTH * (WHOLE - 1 - first) + self.groups[first].ilog10() as usize + 1)
    }

    /// A result with as many of `places` as fit beside its digits before the point. The rest is cut off.
    fn truncated(is_negative: bool, places: u8, mut groups: [u32; GROUPS]) -> Self {
        let whole = WHOLE - groups[..WHOLE].iter().take_while(|group| **group == 0).count();
        let room = MOST_PLACES.min(WIDTH * (MOST_GROUPS - whole));
        if usize::from(places) <= room {
            return Self::with(is_negative, places, groups);
        }
        for (at, group) in groups[WHOLE..].iter_mut().enumerate() {
            let kept = room.saturating_sub(WIDTH * at).min(WIDTH);
            *group -= *group % 10u32.pow((WIDTH - kept) as u32);
        }
        Self::with(is_negative, room as u8, groups)
    }

    /// Their sum, if it is not too large.
    pub fn plus(&self, other: &Self) -> Option<Self> {
        let (larger, smaller) = if self.groups >= other.groups { (self, other) } else { (other, self) };
        let sign = if self.is_negative == other.is_negative { 1 } else { -1 };
        let (mut groups, mut carry) = ([0; GROUPS], 0);
        for at in (0..GROUPS).rev() {
            let sum = i64::from(larger.groups[at]) + sign * i64::from(smaller.groups[at]) + carry;
            groups[at] = sum.rem_euclid(BASE.into()) as u32;
            carry = sum.div_euclid(BASE.into());
        }
        (carry == 0).then(|| Self::truncated(larger.is_negative, self.places.max(other.places), groups))
    }

    /// Their product, if it is not too large. It has the places of both together as far as there is room for them, and the rest is cut off.
    pub fn times(&self, other: &Self) -> Option<Self> {
        let mut product = [0u64; 2 * GROUPS];
        for (at, one) in self.groups.iter().enumerate().rev() {
            let mut carry = 0;
            for (behind, other) in other.groups.iter().enumerate().rev() {
                let place = &mut product[at + behind + 1];
                let sum = u64::from(*one) * u64::from(*other) + *place + carry;
                (*place, carry) = (sum % u64::from(BASE), sum / u64::from(BASE));
            }
            product[at] += carry;
        }
        // The point stands behind twice as many groups as in a factor.
        let (above, product) = product.split_at(WHOLE);
        let groups: [u32; GROUPS] = std::array::from_fn(|at| product[at] as u32);
        if above.iter().any(|group| *group > 0) {
            return None;
        }
        Some(Self::truncated(self.is_negative != other.is_negative, self.places + other.places, groups))
    }
}

impl Neg for Decimal {
    type Output = Self;

    fn neg(self) -> Self {
        Self::with(!self.is_negative, self.places, self.groups)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.groups.cmp(&other.groups),
            (true, true) => other.groups.cmp(&self.groups),
            (is_negative, _) => {
                if is_negative {
                    Ordering::Less
                } else {
                    Ordering::Greater
                }
            }
        }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Decimal {}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |groups: &[u32]| groups.iter().map(|group| format!("{group:09}")).collect::<String>();
        let (whole, fraction) = self.groups.split_at(WHOLE);
        let (whole, sign) = (text(whole), if self.is_negative { "-" } else { "" });
        write!(f, "{sign}{}", &whole[whole.len() - self.digits().max(1)..])?;
        if self.places > 0 { write!(f, ".{}", &text(fraction)[..usize::from(self.places)]) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Units, and places.
    fn any_number() -> impl Strategy<Value = (i128, u8)> {
        (prop_oneof![-2000i128..2000, (-(1i128 << 60)..1 << 60)], 0u8..11)
    }

    proptest! {
        #[test]
        fn numbers_come_back(number in any_number()) {
            let decimal = Decimal::new(number.0, number.1);
            let mut written = Vec::new();
            decimal.write(&mut written);
            written.push(7);
            let mut rest = &written[..];
            let read = Decimal::read(&mut rest).unwrap();
            prop_assert_eq!((read, read.places, rest), (decimal, number.1, &[7][..]));
        }

        /// With the same number of places behind the point, a decimal is an integer.
        #[test]
        fn they_are_added_multiplied_and_compared_as_integers_are(one in any_number(), other in any_number()) {
            let (a, b) = (Decimal::new(one.0, one.1), Decimal::new(other.0, other.1));
            let places = one.1.max(other.1);
            let units = |(units, has): (i128, u8)| units * 10i128.pow((places - has).into());
            prop_assert_eq!(a.plus(&b).unwrap().to_string(), Decimal::new(units(one) + units(other), places).to_string());
            prop_assert_eq!(a.times(&b).unwrap().to_string(), Decimal::new(one.0 * other.0, one.1 + other.1).to_string());
            prop_assert_eq!(a.cmp(&b), units(one).cmp(&units(other)));
            prop_assert!((-a).plus(&a).unwrap().is_zero());
        }

        #[test]
        fn noise_is_an_error_and_no_panic(noise in prop::collection::vec(any::<u8>(), 0..60), digits in 0u8..120, places in 0u8..32) {
            for noise in [&noise[..], &[&[digits, places], &noise[..]].concat()] {
                if let Ok(decimal) = Decimal::read(&mut &noise[..]) {
                    let _all = (decimal.to_string(), decimal.plus(&decimal), decimal.times(&decimal));
                    decimal.write(&mut Vec::new());
                }
            }
        }
    }

    #[test]
    fn they_are_written_as_sql_layers_write_them() {
        let written = |units, places| {
            let mut written = Vec::new();
            Decimal::new(units, places).write(&mut written);
            written
        };
        // The first two are the examples that MySQL's manual and source give: 1234567890.1234 and its negative.
        let bytes = [0x81, 0x0d, 0xfb, 0x38, 0xd2, 0x04, 0xd2];
        assert_eq!(written(12_345_678_901_234, 4), [&[14, 4][..], &bytes].concat());
        assert_eq!(written(-12_345_678_901_234, 4), [&[14, 4][..], &bytes.map(|byte| !byte)].concat());
        assert_eq!(written(0, 0), [1, 0, 0x80]);
        assert_eq!(Decimal::new(-105, 2).to_string(), "-1.05");
    }

    #[test]
    fn what_is_too_large_is_none() {
        let large =
            (0..7).try_fold(Decimal::new(10i128.pow(17), 0), |large, _| large.times(&Decimal::new(10i128.pow(9), 0)));
        assert_eq!(large.unwrap().digits(), 81);
        assert_eq!(large.unwrap().times(&Decimal::new(10, 0)), None);
        let sum = (0..9).try_fold(large.unwrap(), |sum, _| sum.plus(&large.unwrap()));
        assert_eq!(sum, None);
        let mut written = Vec::new();
        large.unwrap().write(&mut written);
        assert_eq!(Decimal::read(&mut &written[..]).ok(), large);
        assert_eq!(large.unwrap().plus(&Decimal::new(5, 1)).map(|sum| (sum, sum.places)), large.zip(Some(0)));
    }
}
