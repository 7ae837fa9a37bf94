//! A client's way to the cluster: it finds the region of a key, sends a command to who may lead it, and learns from refusals. What got lost is sent
//! again; all commands of transactions can be repeated.
//!
//! A client may die whenever it does anything, also with a command on its way.

use std::cell::RefMut;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;
use proto::errorpb;
use proto::kvrpcpb::Context;
use proto::metapb::Region;
use raftstore::region::contains_key;
use storage::mvcc::Key;
use storage::txn::TxnResponse;
use storage::txn::command::AnyCommand;

use super::env::{ClientEnv, Effect, Letter};
use crate::rng::SeededRng;
use crate::sim::client::region_cache::RegionCache;
use crate::sim::world::SimScheduler;
use crate::snapshot_isolation::History;

/// Why a client does not go on with its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Its process is gone.
    Died,
    /// The transaction cannot be committed any more.
    Aborted,
}

/// What comes of a step of a transaction.
pub type Step<T> = Result<T, Stop>;

/// See the module.
pub struct Port {
    /// The client's number.
    pub client: u64,
    /// Its random choices.
    pub rng: SeededRng,
    /// The start timestamp of its latest transaction.
    pub(super) start_ts: u64,
    env: Rc<ClientEnv>,
    scheduler: Arc<SimScheduler>,
    regions: RegionCache,
    /// How often it dies at a step.
    death_permille: u32,
}

impl Port {
    /// A client that knows nothing yet.
    pub fn new(
        client: u64,
        rng: SeededRng,
        env: Rc<ClientEnv>,
        scheduler: Arc<SimScheduler>,
        death_permille: u32,
    ) -> Self {
        Self { client, rng, start_ts: 0, env, scheduler, regions: RegionCache::default(), death_permille }
    }

    /// What it shares with others.
    pub fn env(&self) -> &ClientEnv {
        &self.env
    }

    /// Where it notes what it sees.
    pub fn history(&self) -> RefMut<'_, History> {
        self.env.history()
    }

    /// Its process was started again.
    pub fn start_again(&mut self) {
        self.env.counters().died += 1;
        self.regions = RegionCache::default();
    }

    fn may_die(&mut self) -> Step<()> {
        if self.rng.chance(self.death_permille) { Err(Stop::Died) } else { Ok(()) }
    }

    /// Waits.
    pub async fn pause(&mut self, micros: u64) -> Step<()> {
        let (done, waiting) = oneshot::channel();
        self.env.request(Effect::Pause(micros, done));
        // The world does not forget anybody who waits.
        let _ = waiting.await;
        self.may_die()
    }

    async fn back_off(&mut self) -> Step<()> {
        let micros = self.rng.within(1_000..=40_000);
        self.pause(micros).await
    }

    /// A timestamp of the scheduler, behind all that it has given to anybody.
    pub async fn timestamp(&mut self) -> Step<u64> {
        let (reply, answer) = oneshot::channel();
        self.env.request(Effect::Timestamp(reply));
        let ts = answer.await.expect("invariant: the simulated scheduler answers");
        self.may_die()?;
        Ok(ts)
    }

    /// The region of a user's key, as soon as anybody knows it.
    pub async fn region_of(&mut self, key: &[u8]) -> Step<Region> {
        loop {
            if let Some(region) = self.regions.find(Key::new(key).encoded(), &self.scheduler) {
                return Ok(region);
            }
            self.back_off().await?;
        }
    }

    /// Sends a command to each region that has some of the keys, until all have answered. Returns the answers with their keys.
    pub async fn ask<C: AnyCommand + Clone>(
        &mut self,
        keys: &[Bytes],
        command: impl Fn(&[Bytes]) -> C,
    ) -> Step<Vec<(Vec<Bytes>, C::Response)>> {
        let (mut parts, mut answers, mut is_retry) = (vec![keys.to_vec()], Vec::new(), false);
        while let Some(part) = parts.pop() {
            let Some(first) = part.first() else { continue };
            let region = self.region_of(first).await?;
            let (here, elsewhere) = part.into_iter().partition(|key| contains_key(&region, Key::new(key).encoded()));
            parts.push(elsewhere);
            match self.send(&region, command(&here), is_retry).await? {
                Some(answer) => answers.push((here, answer)),
                None => {
                    parts.push(here);
                    is_retry = true;
                }
            }
        }
        Ok(answers)
    }

    /// Sends a command about a single key until it is answered.
    pub async fn ask_for<C: AnyCommand + Clone>(&mut self, key: &Bytes, command: C) -> Step<C::Response> {
        let mut answers = self.ask(std::slice::from_ref(key), |_| command.clone()).await?;
        let (_, answer) = answers.pop().expect("invariant: one key has one region");
        Ok(answer)
    }

    /// Sends a command once. `None` if it got lost or came to the wrong place; the client knows better then, and has waited a little.
    pub async fn send<C: AnyCommand + Clone>(
        &mut self,
        region: &Region,
        mut command: C,
        is_retry: bool,
    ) -> Step<Option<C::Response>> {
        self.may_die()?;
        // Any replica may be read. Some answer by themselves, if the reader began a while ago.
        let replica = if C::KIND.writes() || self.rng.chance(600) { None } else { self.rng.pick(&region.peers) };
        let stale_read = replica.is_some() && self.rng.chance(500);
        let (leader, replica_read) = (self.regions.choose_store(region, &mut self.rng), replica.is_some());
        let store = replica.map_or(leader, |peer| peer.store_id);
        let ctx = Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: region.peers.iter().find(|peer| peer.store_id == store).copied(),
            is_retry_request: is_retry,
            replica_read: replica_read && !stale_read,
            stale_read,
            ..command.take_context()
        };
        let (reply, answer) = oneshot::channel();
        self.env.request(Effect::Send { client: self.client, store, letter: Letter::new(ctx, command), reply });
        self.may_die()?;
        let answer = answer.await.ok().map(|answer| {
            *answer.downcast::<C::Response>().unwrap_or_else(|_| panic!("invariant: a command has one type of answer"))
        });
        // A store may reject such a read in many forms. The own client's programs check those.
        if !C::KIND.writes() && self.start_ts < self.scheduler.highest_safe_point(None) {
            return Err(Stop::Aborted);
        }
        match answer.as_ref().map(C::Response::region_error) {
            Some(None) if replica_read => {
                self.env.counters().elsewhere += 1;
                self.env.counters().stale += u64::from(stale_read);
                return Ok(answer);
            }
            Some(Some(error)) if error.data_is_not_ready.is_some() => {}
            Some(None) => {
                self.regions.set_leader(region.id, Some(store));
                return Ok(answer);
            }
            Some(Some(error)) => self.learn(region.id, error),
            // All stores that it knows of may have been removed.
            None if self.rng.chance(100) => self.regions.forget(region.id),
            None => self.regions.set_leader(region.id, None),
        }
        self.back_off().await?;
        Ok(None)
    }

    fn learn(&mut self, region: u64, error: &errorpb::Error) {
        let leader = error.not_leader.as_ref().and_then(|error| error.leader);
        self.regions.set_leader(region, leader.map(|leader| leader.store_id));
        if error.not_leader.is_none() {
            self.regions.forget(region);
        }
        let current = error.epoch_not_match.iter().flat_map(|error| &error.current_regions);
        current.for_each(|region| self.regions.know(region.clone()));
    }
}
