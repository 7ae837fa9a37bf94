//! Lets an apply worker's thread collect followers' entries for a moment, because no client waits for them.
//!
//! Otherwise each write of a lone client would wake a thread on every follower, for an engine write of its own.
//!
//! Owner: the driver, which gives each apply worker a [`Lingering`]. Invariant: a worker does not linger while a leader,
//! a read or an admin command waits for it. The simulator needs no part of this, because it delays every
//! stage anyway.

use std::{sync::OnceLock, time::Duration};

use crossbeam_channel::{Receiver, Select, Sender, bounded};
use storage::Engine;

use super::memory::Payload;
use crate::{batch::Router, entry, message::ApplyWork, peer::Peer};

/// The longest time for which a follower's committed entries wait.
const LINGER: Duration = Duration::from_millis(10);
/// A task of this size is worth a round of its own, and collecting more would only take memory.
const LARGE_BYTES: u64 = 256 << 10;

/// For each apply worker, the channel that ends its lingering.
#[derive(Default)]
pub(crate) struct Alarms(OnceLock<Vec<Sender<()>>>);

/// An apply worker's end of its alarm.
pub(crate) struct Lingering(Receiver<()>);

impl Lingering {
    /// One for each of a store's apply workers, in their order.
    pub(crate) fn attach<E: Engine>(router: &Router<E>, workers: usize) -> Vec<Self> {
        let (alarms, receivers): (_, Vec<_>) = (0..workers).map(|_| bounded(1)).unzip();
        assert!(router.ext().apply_alarms.0.set(alarms).is_ok(), "invariant: a store's threads start once");
        receivers.into_iter().map(Self).collect()
    }

    /// Runs the round that begins with `first`, and then lingers if that task could have waited, and `is_idle`.
    pub(crate) fn after<R>(
        &self,
        first: ApplyWork,
        round: impl FnOnce(ApplyWork) -> R,
        is_idle: impl FnOnce() -> bool,
    ) -> R {
        // An alarm follows its task, so this one is for a task that is already queued.
        let _cleared = self.0.try_recv();
        let may_linger = can_wait(&first);
        let result = round(first);
        if may_linger && is_idle() {
            let mut alarm = Select::new();
            alarm.recv(&self.0);
            // Unlike `recv_timeout`, this does not spin first.
            let _rung = alarm.select_timeout(LINGER).map(|operation| operation.recv(&self.0));
        }
        result
    }
}

/// Whether a task has only a few writes, without clients. An admin command cannot wait: a peer does not campaign before
/// it has applied a conf change, and a new region has no voters before its split is applied.
pub(crate) fn can_wait(work: &ApplyWork) -> bool {
    let ApplyWork::Entries(task) = work else { return false };
    task.proposals.is_empty() && work.payload_bytes() < LARGE_BYTES && task.entries.iter().all(entry::is_write)
}

impl<E: Engine> Router<E> {
    /// Ends the lingering of a peer's apply worker, unless its queued tasks can wait.
    pub(super) fn hurry_apply(&self, peer: &Peer<E>, can_wait: bool) {
        let is_awaited =
            (peer.is_leader() || !peer.reads.is_idle()) && peer.applied_index() < peer.node.raft.applying();
        if let Some(alarms) = self.ext().apply_alarms.0.get()
            && (is_awaited || !can_wait)
        {
            // If the channel is full, the alarm is already set.
            let _ = alarms[peer.region_id() as usize % alarms.len()].try_send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use proto::eraftpb::{Entry, Message, MessageType};

    use super::*;
    use crate::{
        command::{ReadCommand, RequestHeader, Write},
        fixture::{Fixture, REGION, Responses, message, no_op, raw_put, region, split},
        message::{ApplyTask, Proposal, Waiting},
        peer::Effects,
    };

    fn write(write: Write) -> Entry {
        Entry { data: entry::encode_write(&region(&[11, 12, 13]), write), ..no_op(6, 6) }
    }

    #[test]
    fn a_worker_lingers_only_after_a_few_writes_without_clients() {
        let lingers = |entries, proposals| {
            let (alarm, receiver) = bounded(1);
            let task = ApplyWork::Entries(ApplyTask { region_id: REGION, peer_id: 11, entries, proposals });
            let lingering = Lingering(receiver);
            lingering.after(task, |_| alarm.send(()).unwrap(), || true);
            lingering.0.is_empty()
        };
        let (small, waiting) = (write(raw_put("d")), Waiting::Writes(Vec::new()));
        let admin = entry::admin_command(&region(&[11]), split(&[("e", 20)])).encode_to_vec().into();
        assert!(lingers(vec![small.clone()], Vec::new()));
        assert!(!lingers(vec![small.clone()], vec![Proposal { index: 6, term: 6, waiting }]));
        assert!(!lingers(vec![small.clone(), Entry { data: admin, ..no_op(7, 6) }], Vec::new()));
        assert!(!lingers(vec![small; 20_000], Vec::new()));
    }

    #[test]
    fn a_follower_sets_the_alarm_for_a_read_or_an_urgent_task() {
        let store = Fixture::new();
        let (mut peer, lingering) = (store.load(&region(&[11, 12, 13])), Lingering::attach(&store.router, 1).remove(0));
        let sets_alarm = |peer: &Peer<_>, can_wait| {
            store.router.hurry_apply(peer, can_wait);
            lingering.0.try_recv().is_ok()
        };
        let (append, entries) = (message(MessageType::MsgAppend, 12, 11, 6), vec![write(raw_put("d"))]);
        peer.step(Message { index: 5, log_term: 5, commit: 6, entries, ..append });
        let mut effects = Effects::default();
        peer.finish_round(&mut effects).unwrap();
        peer.on_message(crate::message::PeerMessage::Persisted { ready: effects.persist[0].ready }, &mut effects)
            .unwrap();
        peer.finish_round(&mut effects).unwrap();
        assert!(!sets_alarm(&peer, true) && sets_alarm(&peer, false));

        let read = ReadCommand { header: RequestHeader::default(), callback: Responses::default().callback(1) };
        peer.admit_read(Ok(()), read, 0);
        assert!(sets_alarm(&peer, true));
    }
}
