//! The commands of the transactional API: thin wrappers around [`client::TxnClient`], and the history of one key as a table.

use bytes::Bytes;
use client::{Mode, Snapshot};
use futures_util::TryStreamExt;
use program::time::Moment;
use proto::kvrpcpb::{KvPair, MvccInfo, MvccLock, MvccWrite, Op};
use storage::mvcc::physical;

use super::{Cell, Ctl, Error, Output, Result, escape, first_pairs, range};

/// Two phases give a commit timestamp that the scheduler has issued, which `txn flashback` accepts at once.
const TWO_PHASES: Mode = Mode { may_promise: false, ..Mode::PESSIMISTIC };

impl Ctl {
    /// The newest committed value of a key of the transactional API.
    ///
    /// # Errors
    /// See [`Ctl::get`]; the command times out if an open transaction keeps the key locked.
    pub async fn txn_get(&self, key: Bytes) -> Result<Option<Bytes>> {
        self.txn_get_at(key, Moment::Now).await
    }

    /// Like [`Ctl::txn_get`], at a given time.
    ///
    /// # Errors
    /// Also [`Error::Setting`] for a time in the future, or before the GC safe point.
    pub async fn txn_get_at(&self, key: Bytes, at: Moment) -> Result<Option<Bytes>> {
        Ok(self.snapshot(at).await?.get(key).await?)
    }

    async fn snapshot(&self, at: Moment) -> Result<Snapshot> {
        let client = self.client().await?;
        let latest = client.transactions().snapshot().await?;
        if at == Moment::Now {
            return Ok(latest);
        }
        let gc = client.maintenance().gc_state().await?;
        let ts = at.read_timestamp(latest.ts(), gc.gc_safe_point.max(gc.txn_safe_point)).map_err(Error::Setting)?;
        Ok(client.transactions().snapshot_at(ts))
    }

    /// Sets a key in a transaction of its own. Returns when it was committed.
    ///
    /// # Errors
    /// As [`Ctl::txn_get`].
    pub async fn txn_put(&self, key: Bytes, value: Bytes) -> Result<u64> {
        let mut txn = self.client().await?.transactions().begin(TWO_PHASES).await?;
        txn.put(key, value).await.map_err(Error::of_write)?;
        txn.commit().await.map_err(Error::of_write)
    }

    /// Deletes a key, whether or not it exists, in a transaction of its own. Returns the commit timestamp.
    ///
    /// # Errors
    /// As [`Ctl::txn_get`].
    pub async fn txn_delete(&self, key: Bytes) -> Result<u64> {
        let mut txn = self.client().await?.transactions().begin(TWO_PHASES).await?;
        txn.delete(key).await.map_err(Error::of_write)?;
        txn.commit().await.map_err(Error::of_write)
    }

    /// Up to `limit` pairs of `[start, end)` ("" = unbounded), all as of one moment.
    ///
    /// # Errors
    /// As [`Ctl::txn_get`].
    pub async fn txn_scan(&self, start: Bytes, end: Bytes, limit: u32, key_only: bool) -> Result<Vec<KvPair>> {
        self.txn_scan_at(start, end, limit, key_only, Moment::Now).await
    }

    /// Like [`Ctl::txn_scan`], at a given time.
    ///
    /// # Errors
    /// As [`Ctl::txn_get_at`].
    pub async fn txn_scan_at(
        &self,
        start: Bytes,
        end: Bytes,
        limit: u32,
        key_only: bool,
        at: Moment,
    ) -> Result<Vec<KvPair>> {
        let (snapshot, range) = (self.snapshot(at).await?, range(start, end));
        match key_only {
            true => first_pairs(snapshot.scan_keys(range).map_ok(|key| (key, Bytes::new())), limit).await,
            false => first_pairs(snapshot.scan(range), limit).await,
        }
    }

    /// Everything that is stored for a key: the lock, and how each transaction ended here, the latest first. `None` if that is nothing.
    ///
    /// # Errors
    /// See [`Ctl::get`].
    pub async fn txn_mvcc(&self, key: Bytes) -> Result<Option<Output>> {
        let info = self.client().await?.mvcc_info(key).await?;
        Ok((info != MvccInfo::default()).then(|| describe(&info)))
    }
}

/// What is stored for a key: the lock, then the versions and rollbacks. The JSON values differ from the text, because
/// programs depend on them.
fn describe(info: &MvccInfo) -> Output {
    let value_of = |short: &Bytes, start_ts: u64| {
        let long = info.values.iter().find(|value| value.start_ts == start_ts).map(|value| &value.value);
        escape(long.unwrap_or(short))
    };
    let mut rows = Vec::new();
    if let Some(MvccLock { start_ts, ttl, primary, short_value, r#type, .. }) = &info.lock {
        let (kind, wants) = match Op::try_from(*r#type) {
            Ok(Op::Put) => {
                let value = value_of(short_value, *start_ts);
                (format!("put {value}"), format!("will write {value}"))
            }
            Ok(Op::Del) => ("delete".to_owned(), "will remove the key".to_owned()),
            Ok(Op::PessimisticLock) => ("pessimistic lock".to_owned(), "may write the key later".to_owned()),
            _ => ("lock".to_owned(), "keeps others from writing".to_owned()),
        };
        let (primary, until) = (escape(primary), physical(*start_ts) + ttl);
        let what = Cell::new(
            format!("{kind}; primary {primary}, TTL {ttl} ms"),
            format!("{wants}; decided at key {primary}, given up after {until} ms"),
        );
        rows.push([Cell::new("LOCK", ()), Cell::timestamp(*start_ts), what]);
    }
    let rollback = || Cell::new("rollback", "was rolled back");
    for MvccWrite { start_ts, commit_ts, short_value, r#type, has_overlapped_rollback, .. } in &info.writes {
        let what = match Op::try_from(*r#type) {
            Ok(Op::Put) => {
                let value = value_of(short_value, *start_ts);
                Cell::new(format!("put {value}"), format!("wrote {value}"))
            }
            Ok(Op::Del) => Cell::new("delete", "removed the key"),
            Ok(Op::Rollback) => rollback(),
            _ => Cell::new("lock", "only locked the key"),
        };
        rows.push([Cell::timestamp(*commit_ts), Cell::timestamp(*start_ts), what]);
        if *has_overlapped_rollback {
            rows.push([Cell::timestamp(*commit_ts), Cell::timestamp(*commit_ts), rollback()]);
        }
    }
    Output::list_with_headings([("at", "commit ts"), ("transaction", "start ts"), ("what it did", "operation")], rows)
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::MvccValue;

    use super::*;

    #[test]
    fn a_key_tells_its_history() {
        let write = |r#type: Op, start_ts, commit_ts, short_value: &'static str| MvccWrite {
            r#type: r#type as i32,
            start_ts,
            commit_ts,
            short_value: short_value.into(),
            ..Default::default()
        };
        let lock =
            MvccLock { r#type: Op::Del as i32, start_ts: 9, ttl: 3000, primary: "p".into(), ..Default::default() };
        let writes = vec![
            write(Op::Rollback, 8, 8, ""),
            write(Op::Put, 5, 7, ""),
            write(Op::Del, 3, 4, ""),
            write(Op::Put, 1, 2, "short"),
        ];
        let values = vec![MvccValue { start_ts: 5, value: "long".into() }];
        let told = describe(&MvccInfo { lock: Some(lock), writes, values }).to_text();
        let expected = " COMMIT TS  START TS  OPERATION\n \
                        LOCK              9  delete; primary p, TTL 3000 ms\n \
                        8                 8  rollback\n \
                        7                 5  put long\n \
                        4                 3  delete\n \
                        2                 1  put short\n";
        assert_eq!(told, expected);
    }
}
