//! Shows the store's records. It calls no exercise, so it is right even if they are wrong.

use bytes::Bytes;
use storage::mvcc::{Key, Lock, Write, split_versioned};
use storage::text::escape;
use storage::{Cf, Cursor, MemEngine, Reader};

use crate::prompt::Reply;

/// How many bytes of a value are shown.
const SHOWN_BYTES: usize = 24;

/// A line for each record.
pub fn records(engine: &MemEngine) -> Reply<Vec<String>> {
    let mut lines = Vec::new();
    for cf in [Cf::Lock, Cf::Write, Cf::Default] {
        let mut cursor = engine.cursor(cf, None, None)?;
        cursor.seek_to_first();
        while cursor.valid() {
            let malformed = |error| format!("{} is malformed: {error}", escape(cursor.key()));
            lines.push(format!(
                "{:<8}{}",
                cf.name(),
                describe(cf, cursor.key(), cursor.value()).unwrap_or_else(malformed)
            ));
            cursor.next();
        }
        cursor.status()?;
    }
    Ok(lines)
}

fn describe(cf: Cf, key: &[u8], stored: &[u8]) -> storage::Result<String> {
    let user_key = |encoded| Key::from_encoded(encoded).to_user().map(|key| escape(&key));
    let inline =
        |value: &Option<Bytes>| value.as_ref().map(|it| format!(", value {}", clipped(it))).unwrap_or_default();
    if cf == Cf::Lock {
        let lock = Lock::parse(stored)?;
        let (kind, primary, value) = (lock.kind(), escape(&lock.primary), inline(&lock.short_value));
        return Ok(format!("{:<7} {kind:?}, start_ts {}, primary {primary}{value}", user_key(key)?, lock.start_ts));
    }
    let (key, ts) = split_versioned(key)?;
    let version = format!("{}@{ts}", user_key(key)?);
    if cf == Cf::Default {
        return Ok(format!("{version:<7} {}", clipped(stored)));
    }
    let write = Write::parse(stored)?;
    Ok(format!("{version:<7} {:?}, start_ts {}{}", write.kind(), write.start_ts, inline(&write.short_value)))
}

fn clipped(value: &[u8]) -> String {
    match value.len() {
        ..=SHOWN_BYTES => escape(value),
        length => format!("{}... ({length} bytes)", escape(&value[..SHOWN_BYTES])),
    }
}
