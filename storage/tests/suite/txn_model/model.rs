//! What the commands of transactions mean, without records, encodings and timestamps that take each other's place: at each key there is at most one
//! exclusive lock or any number of shared ones, and every transaction is decided or it is not. An exclusive lock that was only taken is in the memory of the leader, and lost with it.

use std::collections::BTreeMap;

/// What a command answers, as far as it matters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Said {
    Done,
    /// The transaction cannot go on like this.
    Refused,
    /// This other transaction has the key.
    Locked(u64),
    /// Which transaction wrote what is read.
    Value(Option<u64>),
    Committed(u64),
    RolledBack,
    /// The transaction has its lock, for so many milliseconds.
    Alive(u64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Put,
    Delete,
    Lock,
    Pessimistic,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Way {
    TwoPhases,
    Async,
    AtOnce,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Lock {
    txn: u64,
    kind: Kind,
    ttl: u64,
    for_update_ts: u64,
    /// It is not committed earlier.
    least: u64,
    is_async: bool,
    /// It is committed by being there: there are no other keys.
    is_alone: bool,
    /// The flush that wrote it, or 0.
    generation: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    RolledBack,
    Committed(u64, Kind),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Key {
    lock: Option<Lock>,
    /// What is left of that when the leader is gone.
    written: Option<Lock>,
    /// The holders of a shared lock, by start timestamp. No leader loses them.
    shared: BTreeMap<u64, Lock>,
    /// By start timestamp.
    ended: BTreeMap<u64, End>,
}

/// A prewrite of one key.
pub struct Prewrite {
    pub txn: u64,
    pub kind: Kind,
    /// 0: the transaction is optimistic.
    pub for_update_ts: u64,
    pub way: Way,
    pub is_alone: bool,
    /// What the store has promised, if it was asked to.
    pub promise: u64,
    pub ttl: u64,
}

impl Key {
    /// The lock of a transaction, if it is the one that has the key.
    fn own(&mut self, txn: u64) -> Option<&mut Lock> {
        self.lock.as_mut().filter(|lock| lock.txn == txn).or(self.shared.get_mut(&txn))
    }

    /// Removes a transaction's lock, of either kind.
    fn release(&mut self, txn: u64) -> Lock {
        self.written = None;
        self.shared.remove(&txn).or(self.lock.take()).expect("somebody has looked at it")
    }

    pub fn is_shared_by(&self, txn: u64) -> bool {
        self.shared.contains_key(&txn)
    }

    /// Commits what the lock says.
    fn commit_lock(&mut self, txn: u64, at: u64) {
        let lock = self.release(txn);
        self.ended.insert(lock.txn, End::Committed(at, lock.kind));
    }

    /// The newest commit up to `ts` that is a version.
    fn version(&self, ts: u64) -> Option<(u64, u64, Kind)> {
        let versions = self.ended.iter().filter_map(|(txn, end)| match end {
            End::Committed(at, kind @ (Kind::Put | Kind::Delete)) if *at <= ts => Some((*at, *txn, *kind)),
            _ => None,
        });
        versions.max_by_key(|(at, ..)| *at)
    }

    /// Whether a transaction has been here.
    pub fn knows(&self, txn: u64) -> bool {
        self.ended.contains_key(&txn) || self.is_shared_by(txn) || self.lock.is_some_and(|lock| lock.txn == txn)
    }

    fn is_committed(&self, txn: u64) -> bool {
        matches!(self.ended.get(&txn), Some(End::Committed(..)))
    }

    /// When a transaction is committed that has the key, if that was promised.
    pub fn promised(&self, txn: u64) -> Option<u64> {
        self.lock.filter(|lock| lock.txn == txn && lock.is_async).map(|lock| lock.least)
    }

    pub fn get(&self, ts: u64) -> Said {
        match self.lock {
            Some(lock) if matches!(lock.kind, Kind::Put | Kind::Delete) && lock.txn.max(lock.least) <= ts => {
                Said::Locked(lock.txn)
            }
            _ => Said::Value(self.version(ts).filter(|(.., kind)| *kind == Kind::Put).map(|(_, txn, _)| txn)),
        }
    }

    pub fn lock(&mut self, txn: u64, for_update_ts: u64, ttl: u64, is_shared: bool) -> Said {
        let since = |end: &End| matches!(end, End::Committed(at, _) if *at > for_update_ts);
        if let Some(oldest) = self.shared.keys().next().filter(|_| !is_shared) {
            return if self.is_shared_by(txn) { Said::Refused } else { Said::Locked(*oldest) };
        }
        match self.lock.as_mut().or(self.shared.get_mut(&txn)) {
            Some(lock) if lock.txn != txn => return Said::Locked(lock.txn),
            Some(lock) if lock.kind != Kind::Pessimistic => return Said::Refused,
            Some(lock) if lock.for_update_ts < for_update_ts => {
                (lock.for_update_ts, lock.ttl) = (for_update_ts, lock.ttl.max(ttl));
            }
            Some(_) => {}
            None if self.ended.contains_key(&txn) || self.ended.values().any(since) => return Said::Refused,
            None => {
                let (kind, least, is_async, is_alone) = (Kind::Pessimistic, 1, false, false);
                let lock = Lock { txn, kind, ttl, for_update_ts, least, is_async, is_alone, generation: 0 };
                if is_shared { _ = self.shared.insert(txn, lock) } else { self.lock = Some(lock) }
            }
        }
        Said::Done
    }

    pub fn prewrite(&mut self, asked: &Prewrite) -> Said {
        let (txn, is_pessimistic) = (asked.txn, asked.for_update_ts != 0);
        let is_newer = |(start, end): (&u64, &End)| match end {
            End::RolledBack => *start > txn,
            End::Committed(at, _) => *at > txn,
        };
        if self.is_shared_by(txn) {
            return Said::Refused;
        }
        let own = match self.lock.or(self.shared.values().next().copied()) {
            Some(lock) if lock.txn != txn && !is_pessimistic && !self.is_committed(txn) => {
                return Said::Locked(lock.txn);
            }
            Some(lock) if lock.txn == txn && lock.kind != Kind::Pessimistic => {
                return if lock.is_async && asked.way == Way::Async { Said::Committed(lock.least) } else { Said::Done };
            }
            Some(lock) if lock.txn == txn => Some(lock),
            other if other.is_some() || self.ended.contains_key(&txn) || self.ended.iter().any(is_newer) => {
                return match self.ended.get(&txn) {
                    Some(End::Committed(_, _)) if asked.way == Way::TwoPhases => Said::Done,
                    Some(End::Committed(at, _)) => Said::Committed(*at),
                    _ => Said::Refused,
                };
            }
            _ => None,
        };
        // Nothing is promised to who has lost its lock.
        let way = if is_pessimistic && own.is_none() { Way::TwoPhases } else { asked.way };
        let least = if way == Way::TwoPhases { txn + 1 } else { asked.promise };
        self.lock = Some(Lock {
            txn,
            kind: asked.kind,
            ttl: asked.ttl.max(own.map_or(0, |lock| lock.ttl)),
            for_update_ts: asked.for_update_ts,
            least,
            is_async: way == Way::Async,
            is_alone: asked.is_alone,
            generation: 0,
        });
        self.written = self.lock;
        if way == Way::AtOnce {
            self.commit_lock(txn, least);
        }
        if way == Way::TwoPhases { Said::Done } else { Said::Committed(least) }
    }

    /// The prewrite of a shared lock, which the transaction must still have. It is never promised anything.
    pub fn prewrite_shared(&mut self, txn: u64, ttl: u64) -> Said {
        let is_committed = self.is_committed(txn);
        let Some(lock) = self.own(txn) else { return if is_committed { Said::Done } else { Said::Refused } };
        if lock.kind == Kind::Pessimistic {
            (lock.kind, lock.ttl, lock.least) = (Kind::Lock, lock.ttl.max(ttl), txn + 1);
            self.written = self.lock;
        }
        Said::Done
    }

    pub fn flush(&mut self, txn: u64, kind: Kind, generation: u64) -> Said {
        let said = match self.own(txn) {
            Some(lock) if lock.generation == 0 => return Said::Refused,
            Some(lock) if lock.generation >= generation => return Said::Done,
            Some(_) => Said::Done,
            None => {
                let way = Way::TwoPhases;
                self.prewrite(&Prewrite { txn, kind, for_update_ts: 0, way, is_alone: false, promise: 0, ttl: 1 })
            }
        };
        if let Some(lock) = self.own(txn) {
            (lock.generation, lock.kind) = (generation, if kind == Kind::Lock { lock.kind } else { kind });
            self.written = self.lock;
        }
        said
    }

    /// What a transaction has written and not committed.
    pub fn buffered(&mut self, txn: u64) -> Said {
        match self.own(txn).map(|lock| lock.kind) {
            Some(Kind::Put) => Said::Value(Some(txn)),
            Some(Kind::Delete) => Said::Value(None),
            _ => Said::Done,
        }
    }

    pub fn commit(&mut self, txn: u64, at: u64) -> Said {
        match (self.own(txn).copied(), self.ended.get(&txn)) {
            (Some(lock), _) if lock.least > at => Said::Refused,
            (Some(_), _) => {
                self.commit_lock(txn, at);
                Said::Done
            }
            (None, Some(End::Committed(..))) => Said::Done,
            (None, _) => Said::Refused,
        }
    }

    /// Ends the transaction here, unless it is committed.
    pub fn roll_back(&mut self, txn: u64) -> Said {
        if self.own(txn).is_some() {
            self.release(txn);
        }
        match self.ended.entry(txn).or_insert(End::RolledBack) {
            End::Committed(at, _) => Said::Committed(*at),
            End::RolledBack => Said::RolledBack,
        }
    }

    pub fn unlock(&mut self, txn: u64) -> Said {
        if self.own(txn).is_some_and(|lock| lock.kind == Kind::Pessimistic) {
            self.release(txn);
        }
        Said::Done
    }

    pub fn heart_beat(&mut self, txn: u64, ttl: u64) -> Said {
        let Some(lock) = self.own(txn) else { return Said::Refused };
        if ttl > lock.ttl {
            lock.ttl = ttl;
            self.written = self.lock;
        }
        Said::Alive(self.own(txn).map_or(0, |lock| lock.ttl))
    }

    /// What has become of a transaction, asked by a reader at `reader`.
    pub fn status(&mut self, txn: u64, reader: u64, is_expired: bool) -> Said {
        match self.own(txn) {
            Some(lock) if lock.is_async || !is_expired => {
                let ttl = lock.ttl;
                if !lock.is_async && lock.least != 0 && lock.least <= reader {
                    lock.least = reader + 1;
                    self.written = self.lock;
                }
                Said::Alive(ttl)
            }
            _ => self.roll_back(txn),
        }
    }

    pub fn secondary(&mut self, txn: u64) -> Said {
        match self.own(txn) {
            Some(lock) if lock.kind != Kind::Pessimistic => Said::Alive(lock.ttl),
            _ => self.roll_back(txn),
        }
    }

    /// `at` 0: the transaction was rolled back.
    pub fn resolve(&mut self, txn: u64, at: u64) -> Said {
        match self.own(txn).copied() {
            Some(lock) if lock.is_async && lock.is_alone => self.commit_lock(txn, lock.least),
            Some(_) if at != 0 => self.commit_lock(txn, at),
            Some(_) => _ = self.roll_back(txn),
            None => {}
        }
        Said::Done
    }

    /// Another store leads from now on; the old one has written everything down, or is gone.
    pub fn change_leader(&mut self, in_order: bool) {
        if in_order {
            self.written = self.lock;
        }
        self.lock = self.written;
    }

    /// Forgets what nobody sees who reads at `safe_point` or later.
    pub fn collect(&mut self, safe_point: u64) {
        let seen = self.version(safe_point).filter(|(.., kind)| *kind == Kind::Put).map(|(_, txn, _)| txn);
        self.ended.retain(|txn, end| match end {
            End::RolledBack => *txn > safe_point,
            End::Committed(at, _) => *at > safe_point || seen == Some(*txn),
        });
    }

    /// Whether a transaction is open that began up to `safe_point`: then nothing may be collected.
    pub fn is_open(&self, safe_point: u64) -> bool {
        self.lock.iter().chain(self.shared.values()).any(|lock| lock.txn <= safe_point)
    }
}
