//! Spares a program the calls whose lines are known.
//!
//! A search performs tens of thousands of runs, in which nine of ten calls go to a node with a history that has
//! occurred before. A node is deterministic, so the cache answers those. When a node's history becomes new, its process
//! first gets the calls that it has missed.
//!
//! Invariant: the process gets a prefix of each node's calls, in order, and each call whole.

use std::collections::hash_map::{Entry, HashMap};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use design_harness::Checked;

use crate::call::Peer;
use crate::failure::broken;
use crate::process::Process;
use crate::transcript::repeat;

/// The reference solution's larger search takes less than half of this.
const CAPACITY: usize = 128 << 20;
const BYTES_PER_ENTRY: usize = 64;

/// The program's lines, by the digest of the history that precedes each.
#[derive(Default)]
pub struct Cache {
    lines: HashMap<u64, Box<[u8]>>,
    bytes: usize,
}

/// How far one node is.
#[derive(Default)]
pub struct Position {
    history: DefaultHasher,
    /// How many bytes of the node's transcript its process has really performed.
    pub performed: usize,
}

/// One node, behind the cache.
pub struct Cached<'a> {
    pub cache: &'a mut Cache,
    pub position: &'a mut Position,
    pub process: &'a mut Process,
    /// The end of each call, with the node's handle, which is no part of its history.
    pub address: &'a [u8],
    pub timeout: Duration,
}

impl Peer for Cached<'_> {
    fn send(&mut self, line: &[u8]) {
        self.position.history.write(line.strip_suffix(self.address).unwrap_or(line));
    }

    fn receive(&mut self, transcript: &[u8]) -> Checked<&[u8]> {
        self.position.history.write_u8(0);
        let vacant = match self.cache.lines.entry(self.position.history.finish()) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        if let Some(difference) = repeat(self.process, &transcript[self.position.performed..], self.timeout) {
            // A crash in the new call may have discarded the unflushed lines of the earlier ones.
            let details = format!("the program is not deterministic:\na node {difference}");
            return difference.repeated.and(Err(broken("REPLAY", details)));
        }
        let line = self.process.read_line()?;
        self.position.performed = transcript.len() + 1 + line.len();
        self.cache.bytes += BYTES_PER_ENTRY + line.len();
        Ok(if self.cache.bytes <= CAPACITY { vacant.insert(line.into()) } else { line })
    }
}
