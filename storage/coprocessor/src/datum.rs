//! The encoding of single SQL values: a flag byte, then the value. It is memcomparable in keys, and compact elsewhere.

use bytes::Bytes;
use storage::codec;

use crate::decimal::Decimal;
use crate::error::{Error, Result};

const NULL: u8 = 0;
const ORDERED_BYTES: u8 = 1;
const SHORT_BYTES: u8 = 2;
const INT: u8 = 3;
const UINT: u8 = 4;
const REAL: u8 = 5;
const DECIMAL: u8 = 6;
const DURATION: u8 = 7;
const SHORT_INT: u8 = 8;
const SHORT_UINT: u8 = 9;
const JSON: u8 = 10;

const SIGN: u64 = 1 << 63;

/// One SQL value. In the derived order, NULL is smaller than every other value.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum Datum {
    /// NULL.
    Null,
    /// A signed integer, or a duration in nanoseconds.
    Int(i64),
    /// An unsigned integer, or a type that is stored as one: see [`Kind::Int`](crate::batch::Kind::Int).
    Uint(u64),
    /// A floating-point number.
    Real(f64),
    /// A decimal, boxed to keep the other variants small.
    Decimal(Box<Decimal>),
    /// Text or bytes.
    Text(Bytes),
    /// A JSON document in the SQL server's binary form, which is passed through unchanged.
    Json(Bytes),
}

impl Datum {
    /// The memory that it takes.
    pub fn size(&self) -> usize {
        let beside = match self {
            Self::Text(text) | Self::Json(text) => text.len(),
            Self::Decimal(_) => size_of::<Decimal>(),
            _ => 0,
        };
        size_of::<Self>() + beside
    }
}

/// A signed integer from eight bytes that are ordered as the numbers are.
pub fn ordered_int(bytes: [u8; 8]) -> i64 {
    (u64::from_be_bytes(bytes) ^ SIGN) as i64
}

/// The reverse of [`ordered_int`].
pub fn int_to_ordered(value: i64) -> [u8; 8] {
    (value as u64 ^ SIGN).to_be_bytes()
}

/// The same for numbers with a fraction.
pub fn ordered_real(bytes: [u8; 8]) -> f64 {
    let bits = u64::from_be_bytes(bytes);
    f64::from_bits(if bits & SIGN == 0 { !bits } else { bits & !SIGN })
}

/// The reverse of [`ordered_real`].
pub fn real_to_ordered(value: f64) -> [u8; 8] {
    let bits = value.to_bits();
    (if value >= 0.0 { bits | SIGN } else { !bits }).to_be_bytes()
}

/// The first eight bytes, which are taken from `rest`.
pub(crate) fn eight(rest: &mut &[u8]) -> Result<[u8; 8]> {
    let (bytes, behind) = rest.split_first_chunk().ok_or_else(|| Error::malformed("truncated number"))?;
    *rest = behind;
    Ok(*bytes)
}

fn short_uint(rest: &mut &[u8]) -> Result<u64> {
    prost::encoding::decode_varint(rest).map_err(|_| Error::malformed("truncated number"))
}

fn short_int(rest: &mut &[u8]) -> Result<i64> {
    let folded = short_uint(rest)?;
    Ok((folded >> 1) as i64 ^ -((folded & 1) as i64))
}

/// The length of the JSON document at the beginning of `data`. Its first byte, the type, says how to find the end.
fn json_length(data: &[u8]) -> Result<usize> {
    let too_short = || Error::malformed("truncated JSON document");
    let (kind, body) = data.split_first().ok_or_else(too_short)?;
    let counted_after = |skipped: usize| {
        let mut rest = body.get(skipped..).ok_or_else(too_short)?;
        let count = usize::try_from(short_uint(&mut rest)?).unwrap_or(usize::MAX);
        Ok::<_, Error>((body.len() - rest.len()).saturating_add(count))
    };
    let length = match kind {
        // An object or an array: the number of its elements, then the size of the whole body.
        0x01 | 0x03 => u32::from_le_bytes(*body.get(4..).and_then(<[u8]>::first_chunk).ok_or_else(too_short)?) as usize,
        // null, true or false.
        0x04 => 1,
        // Numbers and dates.
        0x09..=0x0b | 0x0e..=0x10 => 8,
        // A string.
        0x0c => counted_after(0)?,
        // An opaque value, after its MySQL type.
        0x0d => counted_after(1)?,
        // A duration and its precision.
        0x11 => 12,
        other => return Err(Error::Unsupported(format!("JSON values of type {other} are not supported"))),
    };
    if length <= body.len() { Ok(1 + length) } else { Err(too_short()) }
}

/// The value at the beginning of `rest`, which is taken from there.
///
/// # Errors
/// [`Error::Malformed`], [`Error::Unsupported`] for kinds of values that this store does not know.
pub fn decode(rest: &mut &[u8]) -> Result<Datum> {
    let (flag, behind) = rest.split_first().ok_or_else(|| Error::malformed("a value is missing"))?;
    *rest = behind;
    Ok(match *flag {
        NULL => Datum::Null,
        INT | DURATION => Datum::Int(ordered_int(eight(rest)?)),
        UINT => Datum::Uint(u64::from_be_bytes(eight(rest)?)),
        REAL => Datum::Real(ordered_real(eight(rest)?)),
        DECIMAL => Datum::Decimal(Box::new(Decimal::read(rest)?)),
        SHORT_INT => Datum::Int(short_int(rest)?),
        SHORT_UINT => Datum::Uint(short_uint(rest)?),
        ORDERED_BYTES => {
            let (text, behind) = codec::decode_bytes(rest)?;
            *rest = behind;
            Datum::Text(text.into())
        }
        SHORT_BYTES => {
            let length = usize::try_from(short_int(rest)?).ok().filter(|length| *length <= rest.len());
            let (text, behind) = rest.split_at(length.ok_or_else(|| Error::malformed("truncated string"))?);
            *rest = behind;
            Datum::Text(Bytes::copy_from_slice(text))
        }
        JSON => {
            let (document, behind) = rest.split_at(json_length(rest)?);
            *rest = behind;
            Datum::Json(Bytes::copy_from_slice(document))
        }
        other => return Err(Error::Unsupported(format!("datums with flag {other} are not supported"))),
    })
}

/// Appends a value in its short form, as answers have it.
pub fn encode(value: &Datum, out: &mut Vec<u8>) {
    let short_int = |value: i64, out: &mut Vec<u8>| {
        prost::encoding::encode_varint(((value << 1) ^ (value >> 63)) as u64, out);
    };
    match value {
        Datum::Null => out.push(NULL),
        Datum::Int(value) => {
            out.push(SHORT_INT);
            short_int(*value, out);
        }
        Datum::Uint(value) => {
            out.push(SHORT_UINT);
            prost::encoding::encode_varint(*value, out);
        }
        Datum::Real(value) => {
            out.push(REAL);
            out.extend_from_slice(&real_to_ordered(*value));
        }
        Datum::Decimal(value) => {
            out.push(DECIMAL);
            value.write(out);
        }
        Datum::Text(text) => {
            out.push(SHORT_BYTES);
            short_int(text.len() as i64, out);
            out.extend_from_slice(text);
        }
        Datum::Json(document) => {
            out.push(JSON);
            out.extend_from_slice(document);
        }
    }
}

/// Appends a value as keys have it.
pub fn encode_ordered(value: &Datum, out: &mut Vec<u8>) {
    match value {
        Datum::Int(value) => {
            out.push(INT);
            out.extend_from_slice(&int_to_ordered(*value));
        }
        Datum::Uint(value) => {
            out.push(UINT);
            out.extend_from_slice(&value.to_be_bytes());
        }
        Datum::Text(text) => {
            out.push(ORDERED_BYTES);
            codec::encode_bytes_into(text, out);
        }
        Datum::Null | Datum::Real(_) | Datum::Decimal(_) | Datum::Json(_) => encode(value, out),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_datum() -> impl Strategy<Value = Datum> {
        prop_oneof![
            Just(Datum::Null),
            any::<i64>().prop_map(Datum::Int),
            any::<u64>().prop_map(Datum::Uint),
            (-1e300..1e300f64).prop_map(Datum::Real),
            (any::<i64>(), 0u8..9)
                .prop_map(|(units, places)| Datum::Decimal(Box::new(Decimal::new(units.into(), places)))),
            prop::collection::vec(any::<u8>(), 0..20).prop_map(|text| Datum::Text(text.into())),
        ]
    }

    proptest! {
        #[test]
        fn values_come_back_and_stand_one_behind_the_other(values in prop::collection::vec(any_datum(), 0..8)) {
            for write in [encode, encode_ordered] {
                let mut written = Vec::new();
                values.iter().for_each(|value| write(value, &mut written));
                let mut rest = &written[..];
                for value in &values {
                    prop_assert_eq!(&decode(&mut rest).unwrap(), value);
                }
                prop_assert!(rest.is_empty());
            }
        }

        #[test]
        fn keys_are_ordered_as_their_values(one in -1e300..1e300f64, other in -1e300..1e300f64, ints in any::<(i64, i64)>()) {
            prop_assert_eq!(one.total_cmp(&other), real_to_ordered(one).cmp(&real_to_ordered(other)));
            prop_assert_eq!(ints.0.cmp(&ints.1), int_to_ordered(ints.0).cmp(&int_to_ordered(ints.1)));
        }

        #[test]
        fn noise_is_an_error_and_no_panic(noise in prop::collection::vec(any::<u8>(), 0..30)) {
            let mut rest = &noise[..];
            while !rest.is_empty() && decode(&mut rest).is_ok() {}
        }
    }
}
