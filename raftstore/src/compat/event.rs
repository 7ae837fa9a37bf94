//! The released event types, which report merges and keyspace assignments as splits into one part.

use std::sync::Arc;

use proto::{eraftpb::ConfChangeV2, keyspace::of_region, metapb::Region, raft_serverpb::RaftTruncatedState};

use crate::{
    event::{
        ChangeCause, DataChange, EventKind, EventSubscriber, Interest, RegionChange, RegionEvent, Split, Subscribers,
    },
    ext::ExtensionCause,
    message::ApplyReport,
    snapshot::SnapshotId,
    split::Growth,
};

/// Something that happened to a region.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `event::RegionEvent`")]
pub struct Event {
    /// The region.
    pub region_id: u64,
    /// Index of the entry that caused the event. For leadership events, the peer's applied index.
    pub index: u64,
    /// Term of that entry. For leadership: the term that begins with it.
    pub term: u64,
    /// What happened.
    pub what: What,
}

/// See [`Event`].
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `event::EventKind`")]
pub enum What {
    /// An entry has written data.
    Written(Vec<DataChange>),
    /// Writes produce events from now on. A snapshot ends the subscription without a separate event.
    Followed {
        /// How much detail the events have.
        interest: Interest,
        /// The events cover the entries after this index.
        after: u64,
    },
    /// The region has another range, other members, or other data.
    Changed(Change),
    /// The log begins after this entry.
    LogCompacted(RaftTruncatedState),
    /// The peer was destroyed with its data. This is the last event. Its index and term are zero if the peer missed the
    /// entry that removed it.
    Removed,
    /// This peer has become the leader.
    Leads,
    /// This peer is no longer the leader.
    Deposed,
    /// This peer has begun a leader transfer. An aborted transfer has no event.
    HandsOver {
        /// The other peer.
        to: u64,
    },
}

/// A change of a region's metadata or of all its data.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `event::RegionChange`")]
pub struct Change {
    /// Why.
    pub cause: Cause,
    /// The region before the change. It has no peers if this peer was uninitialised.
    pub before: Arc<Region>,
    /// The region from now on.
    pub after: Arc<Region>,
}

impl Change {
    /// Whether it is a `PrepareMerge`, the only command that raises both parts of the epoch.
    pub fn freezes(&self) -> bool {
        let conf_ver = |region: &Region| region.region_epoch.unwrap_or_default().conf_ver;
        matches!(self.cause, Cause::Split(_)) && conf_ver(&self.after) > conf_ver(&self.before)
    }

    /// Whether it is a `CommitMerge`, the only command that adds keys to a region.
    pub fn absorbs(&self) -> bool {
        let (before, after) = (&self.before, &self.after);
        let ends_later = !before.end_key.is_empty() && (after.end_key.is_empty() || after.end_key > before.end_key);
        matches!(self.cause, Cause::Split(_)) && (after.start_key < before.start_key || ends_later)
    }

    /// In a few words, for logs.
    pub fn name(&self) -> &'static str {
        let is_marked = of_region(&self.before) != of_region(&self.after);
        match &self.cause {
            _ if self.freezes() => "prepare merge",
            _ if self.absorbs() => "merge",
            Cause::Split(split) if split.parts.len() == 1 && !is_marked => "cancelled merge or assignment",
            cause => cause.name(),
        }
    }
}

/// The cause of a [`Change`].
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `event::ChangeCause`")]
pub enum Cause {
    /// It was split. An [assignment](crate::assignment) to a keyspace is a split into one part, and so is each step
    /// of a [merge](crate::merge): see [`Change::freezes`] and [`Change::absorbs`].
    Split(Split),
    /// A conf change after which this peer is still a member, in the form that Raft needs.
    Members(ConfChangeV2),
    /// A snapshot has replaced its data, or a split has initialised an existing peer.
    Snapshot(SnapshotId),
    /// A flashback started or ended.
    Flashback,
}

impl Cause {
    /// In a word, for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Cause::Split(split) if split.parts.len() == 1 => "assignment",
            Cause::Split(_) => "split",
            Cause::Members(_) => "members",
            Cause::Snapshot(_) => "snapshot",
            Cause::Flashback => "flashback",
        }
    }
}

/// A component outside the peers that receives the events of a store's regions.
#[deprecated(note = "use `event::EventSubscriber`")]
pub trait Subscriber: Send + Sync {
    /// Handles the next event of a region. It runs on the peer's thread, and must not block.
    fn take(&self, event: &Event);
}

/// What the apply worker has done for one region in one round.
#[derive(Clone, Debug)]
#[deprecated(note = "reports are internal now; let `RaftPoller` deliver them")]
pub struct Applied {
    /// All entries up to this index are applied.
    pub index: u64,
    /// The region's events since the last report, in order. Their changes are already in the engine.
    pub events: Vec<Event>,
    /// What the entries since the last report did to the size of the region.
    pub growth: Growth,
}

impl From<RegionChange> for Change {
    fn from(RegionChange { cause, before, after }: RegionChange) -> Self {
        let cause = match cause {
            ChangeCause::Split(split) => Cause::Split(split),
            ChangeCause::ConfChange(change) => Cause::Members(change),
            ChangeCause::Snapshot(id) => Cause::Snapshot(id),
            ChangeCause::Extension(ExtensionCause::Flashback) => Cause::Flashback,
            ChangeCause::Extension(_) => Cause::Split(Split { parts: vec![after.clone()], skipped: Vec::new() }),
        };
        Self { cause, before, after }
    }
}

/// An assignment that found data becomes a `RollbackMerge`, which has the same effect.
impl From<Change> for RegionChange {
    fn from(change: Change) -> Self {
        let extension = match &change {
            change if change.freezes() => ExtensionCause::PrepareMerge,
            change if change.absorbs() => ExtensionCause::CommitMerge,
            change if of_region(&change.before) != of_region(&change.after) => ExtensionCause::AssignKeyspace,
            _ => ExtensionCause::RollbackMerge,
        };
        let cause = match change.cause {
            Cause::Split(split) if split.parts == [change.after.clone()] => ChangeCause::Extension(extension),
            Cause::Split(split) => ChangeCause::Split(split),
            Cause::Members(change) => ChangeCause::ConfChange(change),
            Cause::Snapshot(id) => ChangeCause::Snapshot(id),
            Cause::Flashback => ChangeCause::Extension(ExtensionCause::Flashback),
        };
        Self::new(cause, change.before, change.after)
    }
}

impl From<RegionEvent> for Event {
    fn from(RegionEvent { region_id, index, term, kind }: RegionEvent) -> Self {
        let what = match kind {
            EventKind::Written(writes) => What::Written(writes),
            EventKind::Followed { interest, after } => What::Followed { interest, after },
            EventKind::LogCompacted(truncated) => What::LogCompacted(truncated),
            EventKind::Removed => What::Removed,
            EventKind::Changed(change) => What::Changed(change.into()),
            EventKind::BecameLeader => What::Leads,
            EventKind::SteppedDown => What::Deposed,
            EventKind::TransferStarted { to } => What::HandsOver { to },
        };
        Self { region_id, index, term, what }
    }
}

impl From<Event> for RegionEvent {
    fn from(Event { region_id, index, term, what }: Event) -> Self {
        let kind = match what {
            What::Written(writes) => EventKind::Written(writes),
            What::Followed { interest, after } => EventKind::Followed { interest, after },
            What::LogCompacted(truncated) => EventKind::LogCompacted(truncated),
            What::Removed => EventKind::Removed,
            What::Changed(change) => EventKind::Changed(change.into()),
            What::Leads => EventKind::BecameLeader,
            What::Deposed => EventKind::SteppedDown,
            What::HandsOver { to } => EventKind::TransferStarted { to },
        };
        Self { region_id, index, term, kind }
    }
}

impl From<Applied> for ApplyReport {
    fn from(Applied { index, events, growth }: Applied) -> Self {
        Self { index, events: events.into_iter().map(Into::into).collect(), growth }
    }
}

struct Adapter(Arc<dyn Subscriber>);

impl EventSubscriber for Adapter {
    fn on_event(&self, event: &RegionEvent) {
        self.0.take(&event.clone().into());
    }
}

impl Subscribers {
    /// Adds a subscriber, which receives all later events.
    #[deprecated(note = "use `subscribe`")]
    pub fn add(&self, subscriber: Arc<dyn Subscriber>) {
        self.subscribe(Arc::new(Adapter(subscriber)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use proto::EpochVersion;

    use super::*;
    use crate::fixture::{REGION, epoch, region};

    impl Subscriber for Mutex<Vec<Event>> {
        fn take(&self, event: &Event) {
            self.lock().unwrap().push(event.clone());
        }
    }

    #[test]
    fn a_released_subscriber_gets_merges_and_assignments_as_splits_into_one_part() {
        let (subscribers, received) = (Subscribers::default(), Arc::new(Mutex::new(Vec::<Event>::new())));
        subscribers.add(received.clone());
        for (cause, region_epoch, end_key) in [
            (ExtensionCause::PrepareMerge, epoch(6, 6), "t"),
            (ExtensionCause::CommitMerge, epoch(5, 7), "z"),
            (ExtensionCause::RollbackMerge, epoch(5, 6), "t"),
            (ExtensionCause::AssignKeyspace, epoch(5, EpochVersion::new(6).with_keyspace(1).get()), "t"),
        ] {
            let after = Arc::new(Region { region_epoch, end_key: end_key.into(), ..region(&[11]) });
            let change = RegionChange::new(ChangeCause::Extension(cause), Arc::new(region(&[11])), after.clone());
            let event = RegionEvent::new(REGION, 7, 6, EventKind::Changed(change.clone()));
            subscribers.notify(&event);
            let released = received.lock().unwrap().pop().unwrap();
            let What::Changed(seen) = &released.what else { panic!("{released:?}") };
            assert_eq!(seen.cause, Cause::Split(Split { parts: vec![after], skipped: Vec::new() }));
            assert_eq!(seen.name(), change.name());
            assert_eq!(RegionEvent::from(released), event);
        }
    }
}
