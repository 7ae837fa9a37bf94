//! All subscriptions of a store.
//!
//! Owner: one thread, which gives it the events of all regions in their order.
//!
//! After its end a subscription gets nothing more, and its client begins another one. So whatever is in doubt ends it.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
};

use bytes::Bytes;
use proto::{
    cdcpb::{DuplicateRequest, Error, event::Row},
    errorpb::{EpochNotMatch, NotLeader},
    keyspace::of_region,
    metapb::Region,
};
use raftstore::event::{ChangeCause, DataChange, EventKind, RegionEvent};

use crate::{
    Open,
    errors::{busy, congested, gone},
    records::{Record, records},
    subscription::{Address, History, Subscription, Ticket, Wanted},
};

/// The most bytes of entries that wait for the snapshots of all subscriptions.
const HELD_BYTES: usize = 64 << 20;

/// Something for a client.
#[derive(Clone, Debug, PartialEq)]
pub struct Told {
    /// Whom it is for.
    pub to: Address,
    /// What it is.
    pub news: News,
}

/// See [`Told`].
#[derive(Clone, Debug, PartialEq)]
pub enum News {
    /// What an entry of the log has done.
    Rows {
        /// The entry; 0 for what was there before.
        index: u64,
        /// In the order of the entry.
        rows: Vec<Row>,
    },
    /// Nothing that was committed up to this timestamp will come any more.
    Resolved(u64),
    /// The subscription is over.
    Ended(Error),
}

/// See the module.
#[derive(Debug)]
pub struct Feeds<H> {
    history: H,
    /// By a number that no other one ever has: who scans for one that is over must not be taken for the scan of the next.
    subscriptions: BTreeMap<u64, Subscription>,
    by_address: BTreeMap<Address, u64>,
    by_region: BTreeMap<u64, BTreeSet<u64>>,
    last: u64,
    held_bytes: usize,
    told: Vec<Told>,
    /// Regions that have lost their last subscription.
    abandoned: BTreeSet<u64>,
}

impl<H: History> Feeds<H> {
    /// A store without subscriptions.
    pub fn new(history: H) -> Self {
        let (subscriptions, by_address, by_region) = Default::default();
        let (told, abandoned) = Default::default();
        Self { history, subscriptions, by_address, by_region, last: 0, held_bytes: 0, told, abandoned }
    }

    /// Begins a subscription. Its region has to be followed from now on, and then read. `None` if it is refused. Whatever is `kept` for it is dropped
    /// when it ends.
    pub fn subscribe(&mut self, wanted: Wanted, kept: impl Any + Send + Sync) -> Option<Ticket> {
        let (address, region_id) = (wanted.address, wanted.address.region_id);
        if self.by_address.contains_key(&address) {
            let duplicate_request = Some(DuplicateRequest { region_id });
            self.tell(address, News::Ended(Error { duplicate_request, ..Default::default() }));
            return None;
        }
        self.last += 1;
        let subscription = Subscription::new(wanted, kept);
        let ticket = subscription.ticket(self.last);
        self.subscriptions.insert(self.last, subscription);
        self.by_address.insert(address, self.last);
        self.by_region.entry(region_id).or_default().insert(self.last);
        self.abandoned.remove(&region_id);
        Some(ticket)
    }

    /// What is to be sent, in order.
    pub fn take_told(&mut self) -> Vec<Told> {
        std::mem::take(&mut self.told)
    }

    /// Passes everything that is to be sent to `send`, which returns false if the client's quota is exhausted. That
    /// ends the subscription, and nothing after the gap is sent.
    pub fn deliver(&mut self, mut send: impl FnMut(Told) -> bool) {
        let mut with_gap = BTreeSet::new();
        while !self.told.is_empty() {
            for told in self.take_told() {
                let (to, is_end) = (told.to, matches!(told.news, News::Ended(_)));
                if (is_end || !with_gap.contains(&to)) && !send(told) && with_gap.insert(to) {
                    self.congest(to);
                }
            }
        }
    }

    /// Regions that need not be followed any more.
    pub fn take_abandoned(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.abandoned)
    }

    /// Regions with subscriptions.
    pub fn regions(&self) -> impl Iterator<Item = u64> + '_ {
        self.by_region.keys().copied()
    }

    /// The region of each subscription of a stream.
    pub fn regions_of(&self, stream: u64) -> impl Iterator<Item = u64> + '_ {
        self.by_address.range(addresses_of(stream)).map(|(address, _)| address.region_id)
    }

    /// How many subscriptions there are.
    pub fn len(&self) -> usize {
        self.subscriptions.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.subscriptions.is_empty()
    }

    /// Handles the next event of a region.
    pub fn on_event(&mut self, event: &RegionEvent) {
        let region_id = event.region_id;
        let not_leader = || Error { not_leader: Some(NotLeader { region_id, leader: None }), ..Default::default() };
        let epoch_not_match = |regions: &[Arc<Region>]| {
            let current_regions = regions.iter().map(|region| (**region).clone()).collect();
            Error { epoch_not_match: Some(EpochNotMatch { current_regions }), ..Default::default() }
        };
        let error = match &event.kind {
            EventKind::Written(changes) => return self.written(region_id, event.index, changes),
            EventKind::Changed(change) => match change.successors() {
                Some(successors) => epoch_not_match(successors),
                // The subscriptions are those of API V1, which must not see what is written from now on.
                None if of_region(&change.before) != of_region(&change.after) => {
                    epoch_not_match(std::slice::from_ref(&change.after))
                }
                None if matches!(change.cause, ChangeCause::Snapshot(_)) => not_leader(),
                // The leader still has the same keys.
                None => return,
            },
            EventKind::SteppedDown => not_leader(),
            EventKind::Removed => gone(region_id),
            _ => return,
        };
        self.end_region(region_id, &error);
    }

    fn written(&mut self, region_id: u64, index: u64, changes: &[DataChange]) {
        let Some(numbers) = self.by_region.get(&region_id) else { return };
        let records = match records(changes) {
            Ok(records) if records.is_empty() => return,
            Ok(records) => Arc::new(records),
            Err(error) => return self.end_region(region_id, &busy(&error)),
        };
        for number in numbers.clone() {
            let Some(subscription) = self.subscriptions.get_mut(&number) else { continue };
            let to = subscription.wanted.address;
            if subscription.is_waiting() {
                if self.held_bytes >= HELD_BYTES {
                    self.end(number, congested(region_id));
                    continue;
                }
                let bytes: usize = changes.iter().map(|change| size_of::<Record>() + change.op.size_bytes()).sum();
                subscription.held_bytes += bytes;
                self.held_bytes += bytes;
            }
            match subscription.take(index, &records, &self.history) {
                Ok(Some(rows)) if rows.is_empty() => {}
                Ok(Some(rows)) => self.tell(to, News::Rows { index, rows }),
                Ok(None) => self.end(number, congested(region_id)),
                Err(error) => self.end(number, busy(&error)),
            }
        }
    }

    /// There is a snapshot for a subscription, which has the log up to `index`, and these locks. What was written since follows at once.
    pub fn begin(&mut self, number: u64, index: u64, locks: Vec<(Bytes, Open)>) {
        let Some(subscription) = self.subscriptions.get_mut(&number) else { return };
        let to = subscription.wanted.address;
        self.held_bytes -= std::mem::take(&mut subscription.held_bytes);
        match subscription.begin(index, locks, &self.history) {
            Ok(entries) => entries.into_iter().for_each(|(index, rows)| self.tell(to, News::Rows { index, rows })),
            Err(error) => self.end(number, busy(&error)),
        }
    }

    /// All that the snapshot has was sent.
    pub fn initialized(&mut self, number: u64) {
        let Some(subscription) = self.subscriptions.get_mut(&number) else { return };
        let (to, rows) = (subscription.wanted.address, vec![subscription.initialized()]);
        self.tell(to, News::Rows { index: 0, rows });
    }

    /// The leader of a region was asked behind `ts` up to where the log goes, and all events up to there have come.
    pub fn confirm(&mut self, region_id: u64, ts: u64) {
        for number in self.by_region.get(&region_id).into_iter().flatten() {
            if let Some(subscription) = self.subscriptions.get_mut(number)
                && let Some(resolved) = subscription.confirm(ts)
            {
                self.told.push(Told { to: subscription.wanted.address, news: News::Resolved(resolved) });
            }
        }
    }

    /// Resolves the subscriptions without keys up to `ts`. They need no confirmation, so a keyspace's region that
    /// cannot give one does not delay a feed of API V1.
    pub fn confirm_empty(&mut self, ts: u64) {
        for subscription in self.subscriptions.values_mut().filter(|subscription| subscription.wanted.is_empty()) {
            let to = subscription.wanted.address;
            self.told.extend(subscription.confirm(ts).map(|resolved| Told { to, news: News::Resolved(resolved) }));
        }
    }

    /// Events of a region were lost, because there was no room for them.
    pub fn missed(&mut self, region_id: u64) {
        self.end_region(region_id, &congested(region_id));
    }

    /// Ends the subscriptions of a region so that their clients try another store.
    pub fn redirect(&mut self, region_id: u64) {
        let not_leader = Some(NotLeader { region_id, leader: None });
        self.end_region(region_id, &Error { not_leader, ..Default::default() });
    }

    /// Ends a subscription.
    pub fn end(&mut self, number: u64, error: Error) {
        if let Some(address) = self.forget(number) {
            self.tell(address, News::Ended(error));
        }
    }

    /// The client of this address does not read as fast as the region is written.
    pub fn congest(&mut self, address: Address) {
        if let Some(number) = self.by_address.get(&address) {
            self.end(*number, congested(address.region_id));
        }
    }

    /// A client has enough of a region, or of all regions of a request if the region is 0. As in TiKV, each
    /// subscription ends with `region_not_found`.
    pub fn unsubscribe(&mut self, first: Address) {
        let last = if first.region_id == 0 { Address { region_id: u64::MAX, ..first } } else { first };
        for address in self.forget_those(first..=last) {
            self.tell(address, News::Ended(gone(address.region_id)));
        }
    }

    /// A stream is gone.
    pub fn close(&mut self, stream: u64) {
        self.forget_those(addresses_of(stream));
    }

    fn forget_those(&mut self, addresses: RangeInclusive<Address>) -> Vec<Address> {
        let numbers: Vec<u64> = self.by_address.range(addresses).map(|(_, number)| *number).collect();
        numbers.into_iter().filter_map(|number| self.forget(number)).collect()
    }

    fn end_region(&mut self, region_id: u64, error: &Error) {
        for number in self.by_region.get(&region_id).cloned().unwrap_or_default() {
            let mut error = error.clone();
            // Until its epoch has been accepted, a subscription may be that of a client of another keyspace.
            if let Some(mismatch) = &mut error.epoch_not_match
                && self.subscriptions.get(&number).is_some_and(Subscription::is_waiting)
            {
                mismatch.current_regions.clear();
            }
            self.end(number, error);
        }
    }

    fn forget(&mut self, number: u64) -> Option<Address> {
        let Subscription { wanted: Wanted { address, .. }, held_bytes, .. } = self.subscriptions.remove(&number)?;
        self.held_bytes -= held_bytes;
        self.by_address.remove(&address);
        if let Some(others) = self.by_region.get_mut(&address.region_id) {
            others.remove(&number);
            if others.is_empty() {
                self.by_region.remove(&address.region_id);
                self.abandoned.insert(address.region_id);
            }
        }
        Some(address)
    }

    fn tell(&mut self, to: Address, news: News) {
        self.told.push(Told { to, news });
    }
}

fn addresses_of(stream: u64) -> RangeInclusive<Address> {
    Address { stream, request_id: 0, region_id: 0 }..=Address { stream, request_id: u64::MAX, region_id: u64::MAX }
}
