//! Rejects raw requests that involve a TTL while the store does not know the time, and delays writes with a TTL
//! while the time is disputed.
//!
//! Owner: each request. Invariant: a request that neither sets nor reads a TTL passes.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use raftstore::raft_storage::no_timestamp;
use storage::raw::{WallClock, value};
use storage::{Cf, Cursor, Reader, Result};

/// How often a delayed write checks the time.
const POLL: Duration = Duration::from_millis(50);

/// Fails with an error after which clients retry.
pub(super) fn reject_if(lacks_time: bool) -> Result<()> {
    if lacks_time {
        return Err(no_timestamp("TTLs need the cluster time, which this store has not learned since its start"));
    }
    Ok(())
}

/// Waits until expiry times can be computed for these TTLs of a write, and adds the clock's margin to them.
pub(super) async fn admit_ttls(clock: &dyn WallClock, ttls: &mut [u64]) -> Result<()> {
    if ttls.iter().all(|ttl| *ttl == 0) {
        return Ok(());
    }
    reject_if(!clock.is_known())?;
    let margin = loop {
        match clock.ttl_margin() {
            Some(margin) => break margin,
            None => Box::pin(tokio::time::sleep(POLL)).await,
        }
    };
    ttls.iter_mut().filter(|ttl| **ttl != 0).for_each(|ttl| *ttl = ttl.saturating_add(margin));
    Ok(())
}

fn has_ttl(stored: &[u8]) -> bool {
    value::decode(stored).is_ok_and(|(_, expiry)| expiry != value::NEVER)
}

/// A reader of raw pairs that, if active, fails at a value with a TTL.
pub(super) struct TtlGuard<R> {
    pub(super) inner: R,
    pub(super) is_active: bool,
}

impl<R: Reader> Reader for TtlGuard<R> {
    type Cursor<'a>
        = GuardedCursor<R::Cursor<'a>>
    where
        Self: 'a;

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let stored = self.inner.get(cf, key)?;
        reject_if(self.is_active && stored.as_deref().is_some_and(has_ttl))?;
        Ok(stored)
    }

    fn cursor(&self, cf: Cf, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Result<Self::Cursor<'_>> {
        let inner = self.inner.cursor(cf, lower, upper)?;
        Ok(GuardedCursor { inner, is_active: self.is_active, has_read_ttl: Cell::new(false) })
    }
}

/// Reports the failure in its status.
pub(super) struct GuardedCursor<C> {
    inner: C,
    is_active: bool,
    has_read_ttl: Cell<bool>,
}

impl<C: Cursor> Cursor for GuardedCursor<C> {
    fn seek(&mut self, key: &[u8]) {
        self.inner.seek(key);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.inner.seek_for_prev(key);
    }

    fn seek_to_first(&mut self) {
        self.inner.seek_to_first();
    }

    fn seek_to_last(&mut self) {
        self.inner.seek_to_last();
    }

    fn next(&mut self) {
        self.inner.next();
    }

    fn prev(&mut self) {
        self.inner.prev();
    }

    fn valid(&self) -> bool {
        self.inner.valid()
    }

    fn key(&self) -> &[u8] {
        self.inner.key()
    }

    fn value(&self) -> &[u8] {
        let stored = self.inner.value();
        if self.is_active && has_ttl(stored) {
            self.has_read_ttl.set(true);
        }
        stored
    }

    fn status(&self) -> Result<()> {
        self.inner.status()?;
        reject_if(self.has_read_ttl.get())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::kvrpcpb::{RawBatchGetRequest, RawCasRequest, RawGetRequest, RawPutRequest, RawScanRequest};
    use storage::MemEngine;
    use storage::raw::WallClock;

    use crate::clock::SystemClock;
    use crate::metrics::Metrics;
    use crate::service::answers::AnswerMemory;
    use crate::service::raw::RawCommands;
    use crate::test_storage::TestStorage;

    struct UnknownTime;

    impl WallClock for UnknownTime {
        fn unix_seconds(&self) -> u64 {
            0
        }

        fn is_known(&self) -> bool {
            false
        }
    }

    /// A time whose dispute is overdue from this instant on.
    struct DisputedTime(tokio::time::Instant);

    impl WallClock for DisputedTime {
        fn unix_seconds(&self) -> u64 {
            1
        }

        fn ttl_margin(&self) -> Option<u64> {
            (tokio::time::Instant::now() >= self.0).then_some(100)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_writes_with_ttls_wait_for_a_disputed_time() {
        let clock = DisputedTime(tokio::time::Instant::now() + 10 * super::POLL);
        super::admit_ttls(&clock, &mut [0]).await.unwrap();
        assert_eq!(clock.ttl_margin(), None);
        let mut ttls = [0, 5, u64::MAX];
        super::admit_ttls(&clock, &mut ttls).await.unwrap();
        assert_eq!(ttls, [0, 105, u64::MAX]);
    }

    #[tokio::test]
    async fn only_requests_with_ttls_need_the_time() {
        let (storage, metrics) = (TestStorage::new(MemEngine::new()), Arc::new(Metrics::new()));
        let memory = AnswerMemory::new(1 << 20, &metrics);
        let earlier = RawCommands::new(storage.clone(), Default::default(), Arc::new(SystemClock), 0, metrics.clone());
        let raw = RawCommands::new(storage, Default::default(), Arc::new(UnknownTime), 0, metrics);
        for (key, ttl) in [("b", 3_600), ("a", 0)] {
            let put = RawPutRequest { key: key.into(), value: "v".into(), ttl, ..Default::default() };
            assert_eq!(earlier.put(put.clone()).await.error, "");
            let get = RawGetRequest { key: key.into(), ..Default::default() };
            let batch = RawBatchGetRequest { keys: vec![key.into()], ..Default::default() };
            let scan = RawScanRequest { start_key: key.into(), limit: 1, ..Default::default() };
            let swap = RawCasRequest { key: key.into(), previous_not_exist: true, ..Default::default() };
            let room = memory.room(None);
            let errors = [
                raw.put(put).await.region_error,
                raw.get(get, &room).await.region_error,
                raw.batch_get(batch, &room).await.region_error,
                raw.scan(scan, &room).await.region_error,
                raw.compare_and_swap(swap, &room).await.region_error,
            ];
            assert_eq!(errors.map(|error| error.is_some()), [ttl != 0; 5], "key {key}");
        }
    }
}
