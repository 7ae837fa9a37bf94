//! Deletes old versions in the regions that the store leads.
//!
//! Invariant: a region is skipped only if it has not changed since a complete sweep, and no newer safe point can have
//! made garbage of what that sweep left.

use std::{cell::RefCell, collections::BTreeMap};

use futures_channel::mpsc::Receiver;
use futures_util::StreamExt;
use proto::kvrpcpb::Context;
use slog::debug;
use storage::kv::AnyStorage;
use storage::{Engine, Result};

use crate::{
    Event, Host, Rounds,
    jobs::{Jobs, Pace},
};

/// A region as its last sweep left it.
#[derive(Clone, Copy)]
struct Clean {
    /// The term and the applied index before the sweep.
    state: (u64, u64),
    /// The sweep's safe point, if a later one makes more garbage.
    safe_point: Option<u64>,
}

impl<H: Host, S: AnyStorage, E: Engine> Rounds<'_, H, S, E> {
    pub(crate) async fn keep_sweeping(&self, mut rounds: Receiver<()>) {
        let (pace, clean) = (Pace::new(self.host, self.settings.rate), RefCell::default());
        let mut jobs = Jobs::default();
        while jobs.during(rounds.next()).await.is_some() {
            self.sweep_all(&mut jobs, &pace, &clean).await;
            self.host.observe(Event::SweepsFinished);
        }
    }

    async fn sweep_all<'a>(
        &'a self,
        jobs: &mut Jobs<'a>,
        pace: &'a Pace<'_, H>,
        clean: &'a RefCell<BTreeMap<u64, Clean>>,
    ) {
        let before = clean.take();
        for status in self.led_regions() {
            // The epoch selects the keyspace. A sweep fails if the region is assigned to one meanwhile.
            let (region_id, region_epoch) = (status.region.id, status.region.region_epoch);
            let ctx = Context { region_id, region_epoch, peer: Some(status.peer), ..Default::default() };
            let (safe_point, state) = (self.store.safe_point().shared_in(&ctx), (status.term, status.applied));
            if safe_point == 0 {
                continue;
            }
            let is_clean = |known: &&Clean| known.state == state && known.safe_point.is_none_or(|ts| ts == safe_point);
            if let Some(known) = before.get(&region_id).filter(is_clean) {
                clean.borrow_mut().insert(region_id, *known);
                continue;
            }
            if status.asleep {
                jobs.during(self.host.sleep(self.settings.region_pause)).await;
            }
            let job = async move {
                match self.sweep(&ctx, safe_point, pace).await {
                    Ok(safe_point) => _ = clean.borrow_mut().insert(region_id, Clean { state, safe_point }),
                    Err(error) => debug!(self.log, "GC of a region failed"; "region" => region_id, "error" => %error),
                }
            };
            jobs.run(region_id, job, pace).await;
        }
    }

    /// Sweeps one region. Returns `safe_point` if a later one makes more garbage.
    async fn sweep(&self, ctx: &Context, safe_point: u64, pace: &Pace<'_, H>) -> Result<Option<u64>> {
        let (mut next, mut leaves_garbage) = (Some(Vec::new()), false);
        while let Some(from) = next {
            let swept = self.store.sweep(ctx, &from, safe_point).await?;
            self.host.observe(Event::Swept { region_id: ctx.region_id, records: swept.removed });
            leaves_garbage |= swept.leaves_garbage;
            next = swept.next.map(Vec::from);
            pace.step(swept.passed).await;
        }
        Ok(leaves_garbage.then_some(safe_point))
    }
}
