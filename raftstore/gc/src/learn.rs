//! Polls the scheduler's GC state, enforces it, and saves it for a scheduler recovery.
//!
//! Stores of earlier releases neither send nor read the safe point of a sweep. So a safe point is swept to only two
//! rounds after it was learned, when all stores know it, and a store that cannot poll assumes that it has advanced.

use std::{collections::BTreeMap, time::Duration};

use client_core::maintenance::ScopeSafePoint;
use futures_channel::mpsc::Sender;
use proto::{
    format,
    keyspace::NULL_ID,
    pdpb::{GcBarrierInfo, GetAllKeyspacesGcStatesResponse, GlobalGcBarrierInfo},
    recoverypb::{Barrier, GcState, SafePoint},
};
use slog::debug;
use storage::Engine;
use storage::kv::AnyStorage;

use crate::{Host, Rounds, suspect};

/// The pause after a failed poll.
const RETRY: Duration = Duration::from_secs(1);
/// How often a store whose saved state is incomplete checks the cluster format.
const FORMAT_CHECK: Duration = Duration::from_millis(100);

/// The resolved safe points of one poll.
#[derive(Clone, Default)]
struct Learned {
    cluster: u64,
    keyspaces: BTreeMap<u32, u64>,
    /// Whether they cover all sweeps of earlier releases.
    is_complete: bool,
}

impl<H: Host, S: AnyStorage, E: Engine> Rounds<'_, H, S, E> {
    /// Signals `rounds` whenever there may be more to sweep.
    pub(crate) async fn keep_learning(&self, mut rounds: Sender<()>) {
        // What was known one and two rounds ago.
        let (mut last, mut before) = (Learned::default(), Learned::default());
        loop {
            let learned = self.learn().await;
            self.store.safe_point().share(before.cluster);
            self.store.safe_point().share_keyspaces(&before.keyspaces);
            // A full channel already holds a signal.
            let _ = rounds.try_send(());
            (last, before) = (learned.clone().unwrap_or_else(|| last.clone()), last);
            self.finish_round(learned).await;
        }
    }

    /// Waits for an interval, and meanwhile repeats a poll that failed or was incomplete.
    async fn finish_round(&self, mut learned: Option<Learned>) {
        let end = self.host.now() + self.settings.interval;
        while !learned.as_ref().is_some_and(|learned| learned.is_complete) {
            let pause = if learned.is_some() { FORMAT_CHECK } else { RETRY };
            if self.host.now() + pause >= end {
                break;
            }
            self.host.sleep(pause).await;
            if learned.is_none() || self.all_sweeps_are_marked() {
                learned = self.learn().await;
            }
        }
        self.host.sleep(end.saturating_sub(self.host.now())).await;
    }

    fn all_sweeps_are_marked(&self) -> bool {
        self.router.features().require_format(format::FOURTH, "stored safe points").is_ok()
    }

    async fn learn(&self) -> Option<Learned> {
        // Checked first: the poll must follow the last sweep of an earlier release.
        let mut learned = Learned { is_complete: self.all_sweeps_are_marked(), ..Learned::default() };
        let polled = async { Ok::<_, String>((self.host.timestamp().await?, self.host.gc_states().await?)) };
        let polled = polled.await.inspect_err(|error| {
            debug!(self.log, "cannot fetch the GC safe point"; "error" => error);
            suspect(self.host, &self.store, self.settings);
        });
        let (copied_at, listed) = polled.ok()?;
        for scope in listed.gc_states.iter().map(ScopeSafePoint::of) {
            self.store.safe_point().reject_below(scope.keyspace, scope.target);
            match scope.keyspace {
                None => learned.cluster = scope.safe_point,
                Some(id) => learned.keyspaces.extend([(id, scope.safe_point)]),
            }
        }
        self.store.safe_point().advance(learned.cluster);
        self.store.safe_point().advance_keyspaces(&learned.keyspaces);
        let saved = self.router.gc_state().and_then(|stored| {
            self.forgotten.set(forgotten(&stored, &listed));
            let is_complete = stored.is_complete || learned.is_complete;
            self.router.save_gc_state(GcState { is_complete, copied_at, ..copy(listed) })
        });
        if let Err(error) = saved {
            debug!(self.log, "cannot save the GC state"; "error" => %error);
        }
        Some(learned)
    }
}

/// The stored safe points that are above the listed ones.
fn forgotten(stored: &GcState, listed: &GetAllKeyspacesGcStatesResponse) -> Vec<(Option<u32>, u64)> {
    let stored: BTreeMap<_, _> = stored.safe_points.iter().map(|scope| (scope.keyspace_id, scope.resolved)).collect();
    let above = |scope: ScopeSafePoint| {
        let ts = *stored.get(&scope.keyspace.unwrap_or(NULL_ID))?;
        (ts > scope.safe_point).then_some((scope.keyspace, ts))
    };
    listed.gc_states.iter().map(ScopeSafePoint::of).filter_map(above).collect()
}

/// The safe points and barriers of a response.
fn copy(listed: GetAllKeyspacesGcStatesResponse) -> GcState {
    let mut copy = GcState::default();
    for state in listed.gc_states {
        let keyspace_id = ScopeSafePoint::of(&state).keyspace.unwrap_or(NULL_ID);
        let (resolved, requested) = (state.gc_safe_point, state.txn_safe_point);
        copy.safe_points.push(SafePoint { keyspace_id, resolved, requested });
        let own = state.gc_barriers.into_iter().filter(|barrier| is_held_by_service(&barrier.barrier_id));
        for GcBarrierInfo { barrier_id: name, barrier_ts: ts, ttl_seconds } in own {
            copy.barriers.push(Barrier { keyspace_id, is_global: false, name, ts, ttl_seconds });
        }
    }
    for GlobalGcBarrierInfo { barrier_id: name, barrier_ts: ts, ttl_seconds } in listed.global_gc_barriers {
        copy.barriers.push(Barrier { keyspace_id: NULL_ID, is_global: true, name, ts, ttl_seconds });
    }
    copy
}

/// The list of a scope's barriers also names a running collection, and the limit that the scheduler derives for it.
fn is_held_by_service(name: &str) -> bool {
    name != "tinykv_gc" && ![" (global)", " (unified GC)", " (not restored)"].iter().any(|end| name.ends_with(end))
}
