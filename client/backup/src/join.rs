//! The merge join of a cluster's keys with a chain's. It finds the changes for an incremental backup, and checks the
//! target of a resumed restore.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use crate::chain::Chain;
use crate::cluster::{Scan, Source};
use crate::error::Result;
use crate::merge::Merge;
use crate::model::{Dataset, Entry, KeyRange};

/// One key.
pub(crate) enum Row {
    OnlyInCluster(Entry),
    OnlyInChain(Entry),
    Both { cluster: Entry, chain: Entry },
}

impl Row {
    /// The cluster's entry, or else the chain's.
    pub(crate) fn entry(&self) -> &Entry {
        let (Self::OnlyInCluster(entry) | Self::OnlyInChain(entry) | Self::Both { cluster: entry, .. }) = self;
        entry
    }
}

/// The current page of one input.
#[derive(Default)]
struct Side {
    page: VecDeque<Entry>,
    has_ended: bool,
}

impl Side {
    fn needs_page(&self) -> bool {
        self.page.is_empty() && !self.has_ended
    }

    fn of(page: Option<Vec<Entry>>) -> Self {
        Self { has_ended: page.is_none(), page: page.unwrap_or_default().into() }
    }

    fn pop(&mut self) -> Entry {
        self.page.pop_front().expect("invariant: the side's first key was just compared")
    }
}

/// See the module.
pub(crate) struct Join<S> {
    scan: Scan<S>,
    merge: Merge,
    cluster: Side,
    chain: Side,
}

impl<S: Source> Join<S> {
    /// Each side has its own dataset, because a keyspace may have another id in the cluster than in the chain.
    pub(crate) fn new(cluster: (&S, Dataset), timestamp: u64, chain: (&Arc<Chain>, Dataset), range: &KeyRange) -> Self {
        let (scan, merge) = (Scan::new(cluster.0, cluster.1, range, timestamp), Merge::new(chain.0, chain.1, range));
        Self { scan, merge, cluster: Side::default(), chain: Side::default() }
    }

    /// The next rows in key order.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Row>>> {
        if self.cluster.needs_page() {
            self.cluster = Side::of(self.scan.next().await?);
        }
        if self.chain.needs_page() {
            self.chain = Side::of(self.merge.next().await?);
        }
        let mut rows = Vec::with_capacity(self.cluster.page.len());
        while !self.cluster.needs_page() && !self.chain.needs_page() {
            let order = match (self.cluster.page.front(), self.chain.page.front()) {
                (Some(cluster), Some(chain)) => cluster.key.cmp(&chain.key),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Ok(None),
            };
            rows.push(match order {
                Ordering::Less => Row::OnlyInCluster(self.cluster.pop()),
                Ordering::Greater => Row::OnlyInChain(self.chain.pop()),
                Ordering::Equal => Row::Both { cluster: self.cluster.pop(), chain: self.chain.pop() },
            });
        }
        Ok(Some(rows))
    }
}
