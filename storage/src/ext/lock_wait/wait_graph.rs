//! The wait-for graph, whose cycles are deadlocks. It does no I/O, and serves one store or a whole cluster.
//!
//! The victim of a cycle is its youngest transaction, whichever closed it, so the oldest always makes progress.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::deadlock::WaitForEntry;

/// The waits of transactions.
#[derive(Debug, Default)]
pub struct WaitGraph {
    /// By waiting transaction, awaited transaction, key and source.
    waits: BTreeMap<EdgeKey, WaitForEntry>,
    /// The bytes of each source's waits.
    sizes: BTreeMap<u64, usize>,
}

type EdgeKey = (u64, u64, Bytes, u64);

/// A wait that must be aborted to break a cycle.
#[derive(Clone, Debug, PartialEq)]
pub struct Victim {
    /// The source that reported it.
    pub source: u64,
    /// The waits of the cycle, each for the transaction of the next. The last is the victim.
    pub circle: Vec<WaitForEntry>,
}

impl WaitGraph {
    /// Adds a wait that `source` reports. Removes and returns a victim for each cycle that it closes, possibly itself.
    pub fn add(&mut self, source: u64, wait: WaitForEntry) -> Vec<Victim> {
        let mut victims = Vec::new();
        self.insert(source, wait.clone());
        while let Some(cycle) = self.path(wait.wait_for_txn, wait.txn) {
            let mut cycle: Vec<(u64, WaitForEntry)> = cycle.into_iter().chain([(source, wait.clone())]).collect();
            let youngest = (0..cycle.len()).max_by_key(|index| cycle[*index].1.txn).unwrap_or_default();
            cycle.rotate_left(youngest + 1);
            let (reporter, victim) = &cycle[cycle.len() - 1];
            let (source, is_itself) = (*reporter, victim.txn == wait.txn);
            self.remove(source, victim);
            victims.push(Victim { source, circle: cycle.into_iter().map(|(_, wait)| wait).collect() });
            if is_itself {
                break;
            }
        }
        victims
    }

    /// Removes a wait.
    pub fn remove(&mut self, source: u64, wait: &WaitForEntry) {
        if let Some(known) = self.waits.remove(&edge_key(source, wait)) {
            let size = self.sizes.entry(source).or_default();
            *size -= size_of_wait(&known);
            if *size == 0 {
                self.sizes.remove(&source);
            }
        }
    }

    fn insert(&mut self, source: u64, wait: WaitForEntry) {
        // An earlier report of it may have another size.
        self.remove(source, &wait);
        *self.sizes.entry(source).or_default() += size_of_wait(&wait);
        self.waits.insert(edge_key(source, &wait), wait);
    }

    /// Like [`add`](Self::add), within a total of `most` bytes. A source may use no more than it leaves free, so that
    /// it cannot crowd out the others.
    pub fn add_within(&mut self, most: usize, source: u64, wait: WaitForEntry) -> Vec<Victim> {
        let (all, own) = (self.sizes.values().sum::<usize>(), self.sizes.get(&source).copied().unwrap_or_default());
        match all + own + 2 * size_of_wait(&wait) <= most {
            true => self.add(source, wait),
            false => Vec::new(),
        }
    }

    /// Removes all waits of `source`.
    pub fn forget(&mut self, source: u64) {
        self.waits.retain(|(_, _, _, reporter), _| *reporter != source);
        self.sizes.remove(&source);
    }

    /// All waits.
    pub fn waits(&self) -> impl Iterator<Item = &WaitForEntry> {
        self.waits.values()
    }

    /// The waits that lead from one transaction to another, with their sources. Empty if the two are the same.
    fn path(&self, from: u64, to: u64) -> Option<Vec<(u64, WaitForEntry)>> {
        let (mut open, mut parents) = (vec![from], BTreeMap::<u64, (u64, &WaitForEntry)>::new());
        while let Some(txn) = open.pop() {
            if txn == to {
                let mut path: Vec<(u64, WaitForEntry)> = Vec::new();
                while let Some((source, wait)) = parents.get(&path.last().map_or(to, |(_, wait)| wait.txn)) {
                    path.push((*source, (*wait).clone()));
                }
                path.reverse();
                return Some(path);
            }
            let waits = self.waits.range((txn, 0, Bytes::new(), 0)..).take_while(|(_, wait)| wait.txn == txn);
            for ((_, awaited, _, source), wait) in waits {
                if *awaited != from && !parents.contains_key(awaited) {
                    parents.insert(*awaited, (*source, wait));
                    open.push(*awaited);
                }
            }
        }
        None
    }
}

fn edge_key(source: u64, wait: &WaitForEntry) -> EdgeKey {
    (wait.txn, wait.wait_for_txn, wait.key.clone(), source)
}

/// Bytes that a wait takes.
fn size_of_wait(wait: &WaitForEntry) -> usize {
    size_of::<(EdgeKey, WaitForEntry)>() + wait.key.len() + wait.resource_group_tag.len()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn wait(txn: u64, wait_for_txn: u64) -> WaitForEntry {
        WaitForEntry { txn, wait_for_txn, key: format!("{txn}-{wait_for_txn}").into(), ..Default::default() }
    }

    #[test]
    fn the_youngest_gives_up_and_hears_the_whole_cycle() {
        let mut graph = WaitGraph::default();
        for (txn, other) in [(1, 2), (1, 5), (2, 3), (4, 1), (5, 6)] {
            assert_eq!(graph.add(7, wait(txn, other)), []);
        }
        let itself = Victim { source: 8, circle: vec![wait(1, 2), wait(2, 3), wait(3, 1)] };
        assert_eq!(graph.add(8, wait(3, 1)), [itself]);
        // It has not been taken in: the others wait on.
        assert_eq!(graph.add(8, wait(3, 6)), []);
        // An older one stays, whoever was there before.
        // Nor does the oldest one give up if it comes last.
        let younger = Victim { source: 7, circle: vec![wait(1, 4), wait(4, 1)] };
        assert_eq!(graph.add(8, wait(1, 4)), [younger]);
        graph.forget(7);
        assert_eq!(graph.waits().collect::<Vec<_>>(), [&wait(1, 4), &wait(3, 6)]);
    }

    #[test]
    fn who_tells_of_everything_leaves_room_for_others() {
        let mut graph = WaitGraph::default();
        let most = 60 * size_of_wait(&wait(100, 999));
        let mut fill = |source: u64| {
            for txn in 100..200 {
                graph.add_within(most, source, wait(txn, 999));
                // Twice is once.
                graph.add_within(most, source, wait(txn, 999));
            }
            graph.waits().count()
        };
        assert_eq!((fill(1), fill(2)), (30, 45));
        graph.forget(1);
        graph.remove(2, &wait(100, 999));
        assert_eq!(graph.sizes, BTreeMap::from([(2, 14 * size_of_wait(&wait(100, 999)))]));
    }

    proptest! {
        /// There is never a cycle, nobody gives up without one, and never the oldest.
        #[test]
        fn cycles_are_broken_at_the_youngest(waits in prop::collection::vec((0..8u64, 0..8u64), 0..40)) {
            let mut graph = WaitGraph::default();
            for (txn, other) in waits {
                let closes_cycle = reaches(&graph, other, txn);
                let victims = graph.add(0, wait(txn, other));
                prop_assert_eq!(!victims.is_empty(), closes_cycle);
                for Victim { circle: cycle, .. } in victims {
                    for (index, wait) in cycle.iter().enumerate() {
                        prop_assert_eq!(wait.wait_for_txn, cycle[(index + 1) % cycle.len()].txn);
                    }
                    let victim = cycle.last().expect("a circle has waits");
                    prop_assert!(cycle.iter().all(|wait| wait.txn <= victim.txn));
                    prop_assert!(!graph.waits().any(|wait| wait == victim));
                }
                let open: Vec<_> = graph.waits().cloned().collect();
                prop_assert!(open.iter().all(|wait| !reaches(&graph, wait.wait_for_txn, wait.txn)));
            }
        }
    }

    /// Whether one transaction waits for another, be it by way of others. Step by step.
    fn reaches(graph: &WaitGraph, from: u64, to: u64) -> bool {
        let mut reached = BTreeSet::from([from]);
        for _ in 0..8 {
            let next: Vec<u64> = graph.waits().filter(|w| reached.contains(&w.txn)).map(|w| w.wait_for_txn).collect();
            reached.extend(next);
        }
        reached.contains(&to)
    }
}
