//! A source of ids or timestamps on the gateway's disk.
//!
//! Invariant: numbers increase, also across a crash. The disk holds a limit that no number has passed, so one sync
//! serves many numbers, and a restart skips the rest of them.

use std::cell::Cell;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use store_interface::{Engine, Mutation};

/// Numbers up to this one are for the first region and its peers.
const RESERVED: u64 = 9;

pub struct Counter {
    disk: Rc<dyn Engine>,
    key: &'static str,
    per_sync: u64,
    last: Cell<u64>,
    limit: Cell<u64>,
}

impl Counter {
    pub fn open(disk: &Rc<dyn Engine>, key: &'static str, per_sync: u64) -> Self {
        let limit = disk.get(key.as_bytes()).map_or(RESERVED, |mut stored| stored.get_u64());
        Self { disk: disk.clone(), key, per_sync, last: limit.into(), limit: limit.into() }
    }

    pub fn next(&self) -> u64 {
        if self.last == self.limit {
            let limit = self.limit.get() + self.per_sync;
            self.disk.write(vec![Mutation::Put(self.key.into(), Bytes::copy_from_slice(&limit.to_be_bytes()))]);
            self.disk.sync();
            self.limit.set(limit);
        }
        self.last.set(self.last.get() + 1);
        self.last.get()
    }
}
