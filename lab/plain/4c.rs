//! Whatever may be there is removed, and keys that come twice are rolled back twice.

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

// lab:begin 4C scan::pairs  hint="the quota is charged once for each pair"
let mut scanner = Scanner::new(&input.region.reader, &view, range, self.reverse, self.key_only)?;
let mut pairs = Vec::new();
while pairs.len() < self.limit as usize {
    let Some(Row { key, found }) = scanner.next_row()? else { break };
    let mut pair = KvPair { key: Bytes::copy_from_slice(key), ..Default::default() };
    match found {
        Ok((_, value)) => pair.value = Bytes::copy_from_slice(&value),
        Err(lock) => pair.error = Some(Box::new(KeyError { locked: Some(*lock), ..Default::default() })),
    }
    input.quota.take(pair.key.len() + pair.value.len() + pair.error.as_deref().map_or(0, size_of_error))?;
    pairs.push(pair);
}
Ok(pairs)
// lab:end
