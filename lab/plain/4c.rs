//! Whatever may be there is removed, and keys that come twice are rolled back twice.
//!
//! The scan keeps no cursor and merges no records. Its only state is the remaining range.

// lab:begin 4C decide::roll_back  hint="a value is removed with its lock, also if there is none"
let lock = txn.lock(key)?;
if lock.is_some_and(|lock| lock.start_ts == txn.start_ts()) {
    txn.delete_value(key);
    txn.delete_lock(key);
} else if let Some(outcome) = outcome(txn, key)? {
    return Ok(outcome);
}
put_rollback(txn, key)?;
Ok(TxnOutcome::RolledBack)
// lab:end

// lab:begin 4C rollback::execute  hint="one key after the other, as they come"
let mut txn = input.txn(self.start_version);
for user_key in &self.keys {
    if let TxnOutcome::Committed(commit_ts) = decide::roll_back(&mut txn, &Key::new(user_key))? {
        return Err(key_error::abort(format!("the transaction committed at commit_ts {commit_ts}")));
    }
}
Ok((BatchRollbackResponse::default(), txn.into_changes()))
// lab:end

// lab:begin 4C scanner::next_row  hint="a seek in each column family finds the next key, and a get reads it"
use crate::mvcc::{Key, split_versioned};
use crate::{Cf, Cursor, Error, txn::commands::read_key};
let (lower, upper) = (&mut self.lower, &mut self.upper);
loop {
    let mut keys = Vec::new();
    for cf in [Cf::Lock, Cf::Write] {
        let mut cursor = self.reader.cursor(cf, Some(lower), upper.as_deref())?;
        if self.reverse { cursor.seek_to_last() } else { cursor.seek_to_first() }
        cursor.status()?;
        if cursor.valid() {
            keys.push(Key::from_encoded(if cf == Cf::Lock { cursor.key() } else { split_versioned(cursor.key())?.0 }));
        }
    }
    let next = if self.reverse { keys.into_iter().max() } else { keys.into_iter().min() };
    let Some(key) = next else { return Ok(None) };
    if self.reverse { *upper = Some(key.encoded().to_vec()) } else { *lower = key.end().to_vec() }
    let user_key = key.to_user()?;
    let found = match read_key(self.reader, self.view, &user_key) {
        Ok(None) => continue,
        Ok(Some((commit_ts, value))) => Ok((commit_ts, Cow::Owned(if self.key_only { vec![] } else { value.into() }))),
        Err(Error::Key(error)) if error.locked.is_some() => Err(Box::new(error.locked.unwrap())),
        Err(error) => return Err(error),
    };
    self.user_key = user_key.into();
    return Ok(Some(Row { key: &self.user_key, found }));
}
// lab:end

// lab:begin FIELDS Scanner  hint="the part of the range that is left"
lower: Vec<u8>,
upper: Option<Vec<u8>>,
// lab:end

// lab:begin FIELDS Scanner::initial  hint="all of it"
lower: lower.to_vec(),
upper: upper.map(<[u8]>::to_vec),
// lab:end
