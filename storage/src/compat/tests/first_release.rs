//! Uses the crate as a program written for release 97be2a8 does.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures_util::FutureExt;
use pollster::block_on;
use proto::kvrpcpb::Context;

use crate::raw::{Limits, RawStore, ResponseLimit, Scan, Unlimited};
use crate::{
    CasOutcome, Cf, CompareAndSwap, Durability, Engine, Error, MemEngine, Modify, Reader, RegionReader, Result,
    Standalone, Storage, WriteBatch, WriteOp,
};

/// Implements only the three methods that `Storage` had. Its writes stay in flight while `stalled` is set.
#[derive(Clone)]
struct WriteOnly {
    inner: Standalone<MemEngine>,
    stalled: Arc<AtomicBool>,
}

impl WriteOnly {
    fn new(stalled: bool) -> Self {
        Self { inner: Standalone::new(MemEngine::new()), stalled: Arc::new(stalled.into()) }
    }
}

impl Storage for WriteOnly {
    type Reader = <Standalone<MemEngine> as Storage>::Reader;

    async fn reader(&self, ctx: &Context) -> Result<RegionReader<Self::Reader>> {
        self.inner.reader(ctx).await
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>) -> Result<()> {
        poll_fn(|_| if self.stalled.load(Ordering::Relaxed) { Poll::Pending } else { Poll::Ready(()) }).await;
        self.inner.write(ctx, modifies).await
    }

    async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> Result<CasOutcome> {
        self.inner.compare_and_swap(ctx, cas).await
    }
}

fn put() -> Modify {
    Modify::Put { cf: Cf::Default, key: "k".into(), value: "v".into() }
}

#[test]
fn the_default_write_holding_releases_the_latches_after_the_write() {
    let (storage, ctx, latches) = (WriteOnly::new(true), Context::default(), Arc::new(()));
    let mut write = Box::pin(storage.write_holding(&ctx, vec![put()], Box::new(latches.clone())));
    assert_eq!(write.as_mut().now_or_never(), None);
    assert_eq!(Arc::strong_count(&latches), 2);
    storage.stalled.store(false, Ordering::Relaxed);
    assert_eq!(write.as_mut().now_or_never(), Some(Ok(())));
    assert_eq!(Arc::strong_count(&latches), 1);
    assert_eq!(storage.inner.engine().get(Cf::Default, b"k").unwrap().unwrap(), "v");
}

#[test]
fn the_default_write_holding_keeps_the_latches_of_a_cancelled_write() {
    let (storage, ctx, latches) = (WriteOnly::new(true), Context::default(), Arc::new(()));
    drop(storage.write_holding(&ctx, vec![put()], Box::new(latches.clone())));
    assert_eq!(Arc::strong_count(&latches), 1, "a write that never started cannot take effect");
    assert_eq!(storage.write_holding(&ctx, vec![put()], Box::new(latches.clone())).now_or_never(), None);
    assert_eq!(Arc::strong_count(&latches), 2, "a write in flight can still take effect");
}

#[test]
fn a_batch_takes_and_returns_write_ops() {
    use crate::engine::batch::WriteOp::Delete;

    let mut batch = WriteBatch::from_iter([put()]);
    batch.push(WriteOp::Put { cf: Cf::Default, key: "other".into(), value: "w".into() });
    batch.push(Delete { cf: Cf::Default, key: "k".into() });
    assert_eq!(batch.ops().iter().map(WriteOp::size_bytes).collect::<Vec<_>>(), [2, 6, 1]);
    let engine = MemEngine::new();
    engine.write(batch, Durability::Sync).unwrap();
    assert_eq!(engine.get(Cf::Default, b"k").unwrap(), None);
    assert_eq!(engine.get(Cf::Default, b"other").unwrap().unwrap(), "w");
}

#[test]
fn key_empty_is_a_deterministic_error() {
    assert_eq!(Error::KeyEmpty.to_string(), "the key is empty");
    assert!(Error::KeyEmpty.is_deterministic() && !Error::KeyEmpty.is_retryable());
}

#[test]
fn a_response_limit_replaces_max_response_bytes() {
    let (raw, ctx) = (RawStore::new(WriteOnly::new(false), Limits::default(), Arc::new(|| 0)), Context::default());
    for key in ["a", "b", "c"] {
        block_on(raw.put(&ctx, "", key.into(), "12".into(), 0)).unwrap();
    }
    let limited = || raw.with_room(Arc::new(ResponseLimit::new(6, Arc::new(Unlimited))));
    let scan = |limit| Scan { limit, ..Scan::default() };
    let too_large = Err(Error::ResponseTooLarge { max: 6 });
    assert_eq!(block_on(limited().scan(&ctx, "", &scan(2))).unwrap().len(), 2);
    assert_eq!(block_on(limited().scan(&ctx, "", &scan(3))), too_large);
    assert_eq!(block_on(limited().batch_scan(&ctx, "", &[scan(2), scan(1)])), too_large);
    assert_eq!(block_on(limited().batch_get(&ctx, "", &["a".into(), "b".into(), "c".into()])), too_large);
}
