//! `KvDeleteRange`, which a store announces first, so that backups and exports do not save a torn snapshot.
//!
//! A first run without an announcement finds the oldest version in the range. If there is none, that run is all.

use std::sync::Arc;

use client::KeyRange;
use futures_util::future::BoxFuture;
use proto::keyspace;
use proto::kvrpcpb::{DeleteRangeRequest, DeleteRangeResponse};
use storage::ext::watchdog::Wait;
use storage::kv::AnyStorage;
use storage::txn::TxnResponse;
use tokio::sync::{Semaphore, mpsc};

use super::answers::AnswerRoom;
use super::guarded_deletion::GuardedDeletion;
use super::panics;
use super::txn::TxnCommands;
use crate::metrics::Command;

/// The memory quota of the deletions' tasks, which outlive their requests, and the size of one without its request.
static TASK_MEMORY: Semaphore = Semaphore::const_new(64 << 20);
const TASK_BYTES: usize = 8 << 10;

/// What a deletion's task reports to its request.
enum Step {
    Announced,
    Done(Box<DeleteRangeResponse>),
}

/// Runs until the deletion is decided. Returns the response, unless it has reported that earlier.
type Deletion = BoxFuture<'static, Option<DeleteRangeResponse>>;
/// Runs a deletion while it is announced.
type Announce = Box<dyn FnOnce(Deletion) -> BoxFuture<'static, client::Result<Option<DeleteRangeResponse>>> + Send>;

impl<S: AnyStorage> TxnCommands<S> {
    pub(super) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        room: &Arc<AnswerRoom>,
    ) -> DeleteRangeResponse {
        let keyspace = request.context.as_ref().and_then(keyspace::of_context);
        let may_delete = !request.notify_only && keyspace.is_none_or(|id| id <= keyspace::MAX_ID);
        let Some(announcer) = self.range_deletions.clone().filter(|_| may_delete) else {
            return self.run(request, room).await;
        };
        let announce = |oldest_ts| -> Announce {
            let announcer = announcer.clone();
            let range = KeyRange { start: request.start_key.clone(), end: request.end_key.clone() };
            let is_applied = |response: &Option<_>| *response == Some(DeleteRangeResponse::default());
            Box::new(move |deletion| {
                Box::pin(async move { announcer.run_in(keyspace, range, oldest_ts, deletion, is_applied).await })
            })
        };
        let steps = Box::pin(self.delete_in_steps(&request, room, announce));
        self.run_steps(Command::KvDeleteRange, &request.context.clone().unwrap_or_default(), steps).await
    }

    async fn delete_in_steps(
        &self,
        request: &DeleteRangeRequest,
        room: &Arc<AnswerRoom>,
        announce: impl Fn(u64) -> Announce,
    ) -> DeleteRangeResponse {
        let mut announced = None;
        loop {
            let deletion = GuardedDeletion::new(request.clone(), announced);
            let unannounced = deletion.unannounced.clone();
            let response = match announced {
                None => self.delete_guarded(deletion, room).await,
                Some(oldest_ts) => self.delete_announced(deletion, room, announce(oldest_ts)).await,
            };
            announced = match unannounced.get().filter(|_| response == DeleteRangeResponse::default()) {
                None => return response,
                Some(oldest_ts) if announced.is_none() => Some(*oldest_ts),
                // An older version has arrived meanwhile. This covers all, so the third run is the last.
                Some(_) => Some(0),
            };
        }
    }

    async fn delete_guarded(&self, mut deletion: GuardedDeletion, room: &AnswerRoom) -> DeleteRangeResponse {
        let ctx = deletion.request.context.take().unwrap_or_default();
        let running: BoxFuture<'_, DeleteRangeResponse> =
            Box::pin(storage::ext::keyspace::run(self.store(), &ctx, deletion, room));
        panics::catch(Command::KvDeleteRange, running).await.unwrap_or_else(panics::response)
    }

    async fn delete_announced(
        &self,
        deletion: GuardedDeletion,
        room: &Arc<AnswerRoom>,
        announce: Announce,
    ) -> DeleteRangeResponse {
        let request = &deletion.request;
        let Ok(memory) = TASK_MEMORY.try_acquire_many((TASK_BYTES + prost::Message::encoded_len(request)) as u32)
        else {
            let reason = "too many range deletions are pending; retry later, or run `tinykv-ctl health`";
            return DeleteRangeResponse::failed(storage::Error::server_is_busy(reason));
        };
        let (commands, room) = (self.clone(), room.clone());
        let region_id = request.context.as_ref().map_or(0, |ctx| ctx.region_id);
        // Each of the two steps is sent at most once.
        let (progress, mut steps) = mpsc::channel(2);
        let completion = progress.clone();
        let announced = announce(Box::pin(async move {
            progress.try_send(Step::Announced).ok()?;
            let response = commands.delete_guarded(deletion, &room).await;
            if !response.is_misplaced() {
                return Some(response);
            }
            let may_be_pending = response.region_error().is_some_and(|error| error.stale_command.is_some());
            let _cancelled = progress.try_send(Step::Done(Box::new(response)));
            if may_be_pending {
                commands.store().wait_for_range_writes().await;
            }
            None
        }));
        // A proposal outlives a cancelled or undetermined request, so its announcement must too.
        tokio::spawn(async move {
            let _memory = memory;
            let response = announced.await.unwrap_or_else(|error| {
                Some(DeleteRangeResponse::failed(storage::Error::server_is_busy(format!(
                    "nothing was deleted, because the scheduler has not recorded the range deletion: {error}"
                ))))
            });
            if let Some(response) = response {
                let _cancelled = completion.try_send(Step::Done(Box::new(response)));
            }
        });
        let mut has_begun = false;
        let error = loop {
            match self.store().watched(region_id, Wait::Scheduler, steps.recv()).await {
                Ok(Some(Step::Announced)) => has_begun = true,
                Ok(Some(Step::Done(response))) => return *response,
                Ok(None) => break storage::Error::Stopped,
                Err(error) => break error,
            }
        };
        // From here on, the deletion cannot begin.
        steps.close();
        DeleteRangeResponse::failed(match has_begun || steps.recv().await.is_some() {
            true => storage::Error::Undetermined { reason: error.to_string() },
            false => error,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::time::Duration;

    use futures_util::FutureExt;
    use proto::errorpb;
    use proto::kvrpcpb::Context;
    use storage::ext::watchdog::{Expiry, Watchdog};
    use storage::ext::{Replica, SharedState, Unreplicated};
    use storage::kv::{KvStorage, ReadFrom, Scope, WriteGuard};
    use storage::{CasOutcome, Cf, CompareAndSwap, Error, MemEngine, Modify, RegionReader, Standalone};
    use tokio::sync::oneshot;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::metrics::Metrics;
    use crate::service::answers::AnswerMemory;

    const LIMIT: Duration = Duration::from_secs(12);

    /// A leader whose writes end as undetermined after `write_time`, and stay pending.
    #[derive(Clone)]
    struct Stalled {
        data: Standalone<MemEngine>,
        write_time: Duration,
        pending: Arc<Mutex<Option<WriteGuard>>>,
    }

    impl Watchdog for Stalled {
        fn watch(&self, _region_id: u64, _wait: Wait) -> Expiry {
            Box::pin(sleep(LIMIT).map(|()| Error::server_is_busy("expired")))
        }
    }

    impl KvStorage for Stalled {
        type Reader = <Standalone<MemEngine> as KvStorage>::Reader;

        async fn reader(&self, ctx: &Context, from: ReadFrom) -> storage::Result<RegionReader<Self::Reader>> {
            KvStorage::reader(&self.data, ctx, from).await
        }

        async fn write(&self, _: &Context, _: Vec<Modify>, guard: Option<WriteGuard>) -> storage::Result<()> {
            *self.pending.lock().unwrap() = guard;
            sleep(self.write_time).await;
            Err(Error::Undetermined { reason: "stalled".into() })
        }

        async fn compare_and_swap(&self, ctx: &Context, cas: CompareAndSwap) -> storage::Result<CasOutcome> {
            KvStorage::compare_and_swap(&self.data, ctx, cas).await
        }

        fn scoped(&self, _scope: Scope) -> Self {
            self.clone()
        }

        fn replica(&self) -> impl Replica<Self::Reader> {
            Unreplicated::from(SharedState::default().with_watchdog(self.clone()))
        }
    }

    /// Returns the storage, the deletion's error, and a signal for the end of its announcement.
    async fn delete(announce_time: Duration, write_time: Duration) -> (Stalled, errorpb::Error, oneshot::Receiver<()>) {
        let leader = Stalled { data: Standalone::new(MemEngine::new()), write_time, pending: Arc::default() };
        let put = Modify::Put { cf: Cf::Default, key: "k".into(), value: "v".into() };
        KvStorage::write(&leader.data, &Context::default(), vec![put], None).await.unwrap();
        let (metrics, (end, ended)) = (Arc::new(Metrics::new()), oneshot::channel());
        let room = AnswerMemory::new(1 << 20, &metrics).room(None);
        let commands = TxnCommands::new(leader.clone(), Default::default(), 0, Default::default(), metrics);
        let request = DeleteRangeRequest { start_key: "a".into(), end_key: "z".into(), ..Default::default() };
        let announce: Announce = Box::new(move |deletion| {
            Box::pin(async move {
                sleep(announce_time).await;
                let response = deletion.await;
                let _ = end.send(());
                Ok(response)
            })
        });
        let response = commands.delete_announced(GuardedDeletion::new(request, Some(0)), &room, announce);
        let error = timeout(2 * LIMIT, response).await.expect("a response in time").region_error;
        (leader, error.expect("a region error"), ended)
    }

    #[tokio::test]
    async fn a_version_that_arrives_during_the_announcement_is_announced_too() {
        let (data, metrics) = (Standalone::new(MemEngine::new()), Arc::new(Metrics::new()));
        let room = AnswerMemory::new(1 << 20, &metrics).room(None);
        let commands = TxnCommands::new(data.clone(), Default::default(), 0, Default::default(), metrics);
        let commit = |ts| {
            let put = Modify::Put { cf: Cf::Write, key: storage::mvcc::Key::new(b"k").at(ts), value: "v".into() };
            let data = data.clone();
            async move { KvStorage::write(&data, &Context::default(), vec![put], None).await.unwrap() }
        };
        let announced = Mutex::new(Vec::new());
        let announce = |oldest_ts| -> Announce {
            announced.lock().unwrap().push(oldest_ts);
            let older = commit(10).boxed();
            Box::new(|deletion| older.then(|()| deletion).map(Ok).boxed())
        };
        commit(20).await;
        // The second request finds the range empty.
        for _ in 0..2 {
            let response = commands.delete_in_steps(&DeleteRangeRequest::default(), &room, announce).await;
            assert_eq!(response, DeleteRangeResponse::default());
            assert_eq!(*announced.lock().unwrap(), [20, 0]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_that_expires_before_its_announcement_never_begins() {
        let (leader, error, ended) = delete(3 * LIMIT, Duration::ZERO).await;
        assert!(error.server_is_busy.is_some(), "{error:?}");
        timeout(10 * LIMIT, ended).await.expect("the announcement ends").unwrap();
        assert!(leader.pending.lock().unwrap().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_undetermined_deletion_stays_announced_until_it_is_decided() {
        for (write_time, cause) in [(LIMIT / 2, "stalled"), (3 * LIMIT, "expired")] {
            let (leader, error, mut ended) = delete(Duration::ZERO, write_time).await;
            assert!(error.stale_command.is_some() && error.message.contains(cause), "{error:?}");
            assert!(timeout(10 * LIMIT, &mut ended).await.is_err(), "the write may still be applied");
            assert!(leader.pending.lock().unwrap().take().is_some());
            timeout(LIMIT, ended).await.expect("the announcement ends").unwrap();
        }
    }
}
