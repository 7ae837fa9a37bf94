//! What comes before and after every command, whichever it is: the steps that [`super`] lists.
//!
//! Nothing here has the command in its type. There are some twenty of them, and each would have a copy of its own.

use std::{borrow::Cow, future::poll_fn, task::Poll};

use bytes::Bytes;
use proto::{flashback, kvrpcpb::Context};

use super::{
    Command, TxnStore,
    commands::visit_locks,
    concurrency::{Promise, known},
    latches::Latched,
    lock_waits::{Patience, Sleep, Timer, Turn, WAKE_UP_DELAY, Waiter, Written},
    max_ts::Scope,
    refusals,
};
use crate::{
    Cf, Modify, Reader, RegionReader, Result, Storage,
    mvcc::{Key, Lock, LockRecord, LockRecords},
    space,
};

/// Locks for which a command that finds its keys itself is run in one write.
const PORTION: usize = 256;
/// Locks that such a command looks at before others have their turn.
const LOOK: usize = 4096;

/// What the steps have to know of a command. See [`Command`] for each.
pub(super) struct Needs {
    /// The encoded keys that it names.
    pub keys: Vec<Bytes>,
    pub as_of: Option<u64>,
    /// User keys.
    pub shared_keys: Vec<Bytes>,
    adds_data: bool,
    writes: bool,
    may_be_lost: bool,
    range: Option<(Bytes, Bytes)>,
    newest_ts: u64,
    settles_ts: u64,
    least_promise: Option<u64>,
}

impl Needs {
    pub fn new<C: Command>(command: &C, keys: Vec<Bytes>) -> Self {
        Self {
            keys,
            as_of: command.as_of(),
            adds_data: command.adds_data(),
            shared_keys: command.shared_keys(),
            writes: C::WRITES,
            may_be_lost: C::MAY_BE_LOST,
            range: command.range(),
            newest_ts: command.newest_ts().max(known(command.settles_ts())),
            settles_ts: command.settles_ts(),
            least_promise: command.least_promise(),
        }
    }
}

/// Whether a command reads a user's key that it does not name.
pub(super) type Covers<'a> = &'a (dyn Fn(&[u8]) -> bool + Sync);

/// What a command is executed with. Others that write its keys wait until it is dropped.
pub(super) struct Entered<R> {
    pub region: RegionReader<R>,
    pub locks: LockRecords,
    pub promise: Option<Promise>,
    latched: Option<Latched>,
}

impl<R: Reader> Entered<R> {
    /// Adds the stored records of a writer's keys that hold more than one [`Lock`] can, so that its changes are merged
    /// into them.
    pub fn load_whole_records(&mut self, needs: &Needs) -> Result<()> {
        for key in needs.keys.iter().filter(|_| needs.writes) {
            if !self.locks.contains_key(key)
                && let Some(stored) = self.region.reader.get(Cf::Lock, key)?
                && !LockRecord::is_plain(&stored)
            {
                LockRecord::parse(&stored)?;
                self.locks.insert(key.clone(), stored);
            }
        }
        Ok(())
    }
}

impl<S: Storage> TxnStore<S> {
    /// Everything that comes before a command is executed.
    pub(super) async fn enter(&self, ctx: &Context, needs: &Needs, covers: Covers<'_>) -> Result<Entered<S::Reader>> {
        self.settle(ctx, needs, covers).await?;
        let latched = match &needs.range {
            _ if !needs.writes => None,
            Some(range) => match self.own_part(ctx, range).await? {
                Some(part) => Some(self.latches.take_range(part).await),
                None => None,
            },
            None => Some(self.latches.take(needs.keys.iter().cloned()).await),
        };
        let (region, locks) = self.look(ctx, needs).await?;
        let promise = match needs.least_promise {
            Some(least) => self.concurrency.promise(ctx, region.term, &needs.keys, least).await?,
            None => None,
        };
        Ok(Entered { region, locks, promise, latched })
    }

    /// Everything that comes after it: its changes are written, if there are any.
    pub(super) async fn leave(
        &self,
        ctx: &Context,
        needs: &Needs,
        entered: Entered<S::Reader>,
        changes: Vec<Modify>,
    ) -> Result<()> {
        // A request that has come again, and has nothing to do any more, is told so.
        if !needs.writes || !changes.is_empty() {
            self.safe_point.check(ctx, needs.as_of)?;
        }
        let classified = needs.writes.then(|| space::classified(ctx, needs.adds_data));
        let ctx = classified.as_ref().unwrap_or(ctx);
        if changes.is_empty() {
            return Ok(());
        }
        let Entered { region, promise, latched, .. } = entered;
        let (ctx, released) = (Context { term: region.term, ..ctx.clone() }, self.waits.release(&changes));
        if needs.may_be_lost && self.in_memory_locks.keep(&ctx, &changes) {
            return Ok(());
        }
        self.storage_for(&ctx, needs).write_holding(&ctx, changes, Box::new((promise, latched, released))).await
    }

    /// A snapshot, and the locks that are in no snapshot.
    pub(super) async fn look(&self, ctx: &Context, needs: &Needs) -> Result<(RegionReader<S::Reader>, LockRecords)> {
        let seen = self.in_memory_locks.look(ctx.region_id, &needs.keys);
        let region = match needs.writes {
            true => self.storage_for(ctx, needs).reader(ctx).await?,
            false if ctx.stale_read => self.stale_reader(ctx, needs.settles_ts)?,
            false => self.storage_for(ctx, needs).replica_reader(ctx, known(needs.settles_ts)).await?,
        };
        let locks = seen.in_term(region.term);
        Ok((region, locks))
    }

    /// Sees to it that no transaction will be committed any more at the timestamp at which the command reads. See [`super::concurrency`] for why
    /// this comes before the snapshot.
    pub(super) async fn settle(&self, ctx: &Context, needs: &Needs, covers: Covers<'_>) -> Result<()> {
        if ctx.stale_read && !needs.writes {
            return Ok(()); // settled before, or refused
        }
        self.concurrency.check(needs.newest_ts).await?;
        let ts = needs.settles_ts;
        if ts == 0 || ts == u64::MAX {
            return Ok(());
        }
        let covers = |key: &[u8]| Key::from_encoded(key).to_user().is_ok_and(|key| covers(&key));
        let in_the_way = self.concurrency.read(Scope::of(ctx.region_epoch), ts, ctx.region_id, &needs.keys, covers);
        if !needs.writes && !in_the_way.is_empty() {
            drop(self.latches.take(in_the_way).await);
        }
        Ok(())
    }

    /// Admits a flashback's lock resolution to closed regions: commands that read no value and acquire no lock.
    fn storage_for(&self, ctx: &Context, needs: &Needs) -> Cow<'_, S> {
        match ctx.request_source == flashback::LOCK_RESOLVER && needs.as_of.is_none() && needs.range.is_none() {
            true => Cow::Owned(self.storage.in_flashback(flashback::ANY)),
            false => Cow::Borrowed(&self.storage),
        }
    }

    /// The part of a range that lies in the region. Other regions are none of the command's business.
    async fn own_part(&self, ctx: &Context, (start, end): &(Bytes, Bytes)) -> Result<Option<(Bytes, Bytes)>> {
        let region = self.storage.reader(ctx).await?;
        let part = region.clamp(start, end);
        Ok(part.map(|(start, end)| (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end))))
    }

    /// The users' keys of the next locks of the region, from `from`, that a command means; and where to go on, if there is more.
    pub(super) async fn find_locks(
        &self,
        ctx: &Context,
        needs: &Needs,
        from: &[u8],
        means: &(dyn Fn(&Lock) -> bool + Send + Sync),
    ) -> Result<(Vec<Bytes>, Option<Bytes>)> {
        let (region, locks) = self.look(ctx, needs).await?;
        let (mut keys, mut looked_at, mut rest) = (Vec::new(), 0, None);
        visit_locks((&region, &locks), (from, b""), |key, lock| {
            if means(lock) {
                keys.push(key.to_user()?);
            }
            looked_at += 1;
            if looked_at == LOOK || keys.len() == PORTION {
                rest = Some([&key.to_user()?, &b"\0"[..]].concat().into());
            }
            Ok(rest.is_none())
        })?;
        keys.dedup(); // a shared lock may have several matching holders
        Ok((keys, rest))
    }
}

/// One that waits for locks, from one attempt to the next.
pub(super) struct Waiting<'a> {
    patience: Patience,
    timer: &'a dyn Timer,
    limit: Sleep,
    place: Option<Waiter>,
    reports_wake_up: bool,
}

impl<'a> Waiting<'a> {
    pub fn new(patience: Patience, timer: &'a dyn Timer, reports_wake_up: bool) -> Self {
        Self { patience, timer, limit: timer.sleep(patience.millis), place: None, reports_wake_up }
    }

    /// Waits for its turn in a queue. Returns whether to try again: false if its time is over.
    ///
    /// # Errors
    /// Another attempt would be of no use: a conflict, or a deadlock.
    pub async fn turn(&mut self, waiter: Waiter) -> Result<bool> {
        if let Some(before) = self.place.take() {
            before.make_way(&waiter);
        }
        match waiter.turn(self.timer, &mut self.limit).await {
            Turn::Again if self.reports_wake_up && waiter.is_key_free() => {
                let released = Written { start_ts: waiter.blocker, commit_ts: 0 };
                return Err(refusals::written_meanwhile(self.patience.txn, waiter.key(), released));
            }
            Turn::Again => self.place = Some(waiter),
            Turn::TimedOut => return Ok(false),
            Turn::Conflict(written) => {
                return Err(refusals::written_meanwhile(self.patience.txn, waiter.key(), written));
            }
            Turn::Deadlock(circle) => return Err(refusals::deadlock(circle)),
        }
        Ok(true)
    }

    /// Waits briefly outside any queue. Returns whether to try again: false if the request has timed out.
    pub async fn pause(&mut self) -> bool {
        self.place = None;
        let mut delay = self.timer.sleep(WAKE_UP_DELAY);
        poll_fn(|context| match self.limit.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending => delay.as_mut().poll(context).map(|()| true),
        })
        .await
    }
}

/// Ends the present turn of the task, so that others on its thread have theirs.
pub(super) async fn give_way() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
