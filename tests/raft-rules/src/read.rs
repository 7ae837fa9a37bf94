//! R-READ: a read sees everything that was committed anywhere when it was asked (thesis, section 6.4).
//!
//! The highest commit index of any node counts: the state machine behind it may have answered a client. The same holds for a read that
//! was forwarded to a leader, however often the request or the answer arrives. A leader gives exactly one word about each read that was
//! asked of it: an index, or that it is given up. Only a crash ends its duty.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::Hash;

use crate::{Look, Node, Rule};

/// A read that may be answered.
#[derive(Clone, Copy, Debug, Hash)]
struct Asked {
    node: u64,
    /// What was committed when it was asked.
    committed: u64,
    /// The life in which the node owes a word, if it does.
    owed_in: Option<u64>,
}

/// Remembers the highest commit index, and what it was when each read was asked. `K` tells reads apart.
#[derive(Clone, Debug, Hash)]
pub struct ReadsAreFresh<K> {
    committed: u64,
    asked: BTreeMap<K, Asked>,
}

impl<K> Default for ReadsAreFresh<K> {
    fn default() -> Self {
        ReadsAreFresh { committed: 0, asked: BTreeMap::new() }
    }
}

impl<K: Clone + Ord + Hash> Rule for ReadsAreFresh<K> {
    const ID: &'static str = "R-READ";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        self.committed = self.committed.max(look.node().numbers().commit);
        Ok(())
    }
}

impl<K: Clone + Ord + Display> ReadsAreFresh<K> {
    /// The reads about which `node` owes a word in this life.
    pub fn owed(&self, node: u64, life: u64) -> impl Iterator<Item = &K> {
        let owed = move |asked: &Asked| asked.node == node && asked.owed_in == Some(life);
        self.asked.iter().filter(move |(_, asked)| owed(asked)).map(|(read, _)| read)
    }

    /// `node` has taken in a read. It owes a word about it in the life `owed_in`: a leader does, one that asked another node does not.
    pub fn asked(&mut self, node: u64, read: K, owed_in: Option<u64>) {
        self.asked.insert(read, Asked { node, committed: self.committed, owed_in });
    }

    /// `node` says that a read may be served once `index` is applied.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn answered(&mut self, node: u64, read: &K, index: u64) -> Result<(), String> {
        let asked = self.asked.get(read).filter(|asked| asked.node == node);
        let Some(asked) = asked.copied() else {
            return Err(format!("node {node} returned a read index for read {read}, which is not pending there"));
        };
        if asked.owed_in.is_some() {
            self.asked.remove(read);
        }
        if index < asked.committed {
            let committed = asked.committed;
            return Err(format!(
                "node {node} returned read index {index} for read {read}, but index {committed} was already \
                 committed when the read was requested"
            ));
        }
        Ok(())
    }

    /// `node` says that a read will not be served.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn dropped(&mut self, node: u64, read: &K) -> Result<(), String> {
        match self.asked.remove(read) {
            Some(asked) if asked.node == node && asked.owed_in.is_some() => Ok(()),
            _ => Err(format!("node {node} reported read {read} as dropped, but has no such read pending as leader")),
        }
    }
}
