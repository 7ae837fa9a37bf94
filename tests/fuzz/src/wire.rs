//! The encoded form of a message as a tree of fields, without knowing its type.
//!
//! Contents that can be read as fields are taken for a message. A text may be taken for one by chance; it only gets stranger by that.

/// A field: its number and what it holds.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    pub number: u64,
    pub value: Value,
}

/// What a field holds.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A number of any type with a variable length.
    Number(u64),
    /// A number of four or eight bytes.
    Fixed(Vec<u8>),
    /// Bytes or a text.
    Bytes(Vec<u8>),
    /// A message.
    Message(Vec<Field>),
}

const NUMBER: u64 = 0;
const EIGHT_BYTES: u64 = 1;
const CONTENTS: u64 = 2;
const FOUR_BYTES: u64 = 5;

/// The fields of an encoded message; `None` if it is none.
pub fn decode(mut bytes: &[u8]) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = number(&mut bytes)?;
        let value = match tag & 7 {
            NUMBER => Value::Number(number(&mut bytes)?),
            EIGHT_BYTES => Value::Fixed(take(&mut bytes, 8)?.to_vec()),
            FOUR_BYTES => Value::Fixed(take(&mut bytes, 4)?.to_vec()),
            CONTENTS => {
                let length = usize::try_from(number(&mut bytes)?).ok()?;
                let contents = take(&mut bytes, length)?;
                let message = decode(contents).filter(|fields| !fields.is_empty());
                message.map_or_else(|| Value::Bytes(contents.to_vec()), Value::Message)
            }
            _ => return None,
        };
        if tag >> 3 == 0 {
            return None;
        }
        fields.push(Field { number: tag >> 3, value });
    }
    Some(fields)
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = take(bytes, 1)?[0];
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// The reverse of [`decode`].
pub fn encode(fields: &[Field]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for Field { number, value } in fields {
        let mut put = |kind, contents: &[u8]| {
            put_number(&mut bytes, number << 3 | kind);
            if kind == CONTENTS {
                put_number(&mut bytes, contents.len() as u64);
            }
            bytes.extend_from_slice(contents);
        };
        match value {
            Value::Number(value) => {
                let mut encoded = Vec::new();
                put_number(&mut encoded, *value);
                put(NUMBER, &encoded);
            }
            Value::Fixed(value) => put(if value.len() == 4 { FOUR_BYTES } else { EIGHT_BYTES }, value),
            Value::Bytes(contents) => put(CONTENTS, contents),
            Value::Message(fields) => put(CONTENTS, &encode(fields)),
        }
    }
    bytes
}

fn put_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}
