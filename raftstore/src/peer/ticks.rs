//! The schedule of a peer's periodic work, in ticks. The driver decides how long a tick is.

use crate::config::Config;

/// Something that a peer does from time to time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerTick {
    /// The clock of raft-core: elections and heartbeats.
    Raft,
    /// A leader reports its region to the scheduler.
    RegionHeartbeat,
    /// A leader checks whether its log can be compacted.
    LogGc,
    /// A leader checks whether its region is too large.
    SplitCheck,
}

impl PeerTick {
    /// All of them, in the order in which those that are due at the same tick are handled.
    pub const ALL: [PeerTick; 4] = [PeerTick::Raft, PeerTick::RegionHeartbeat, PeerTick::LogGc, PeerTick::SplitCheck];

    /// Ticks between two of its kind.
    pub fn interval(self, config: &Config) -> u64 {
        match self {
            PeerTick::Raft => 1,
            PeerTick::RegionHeartbeat => config.region_heartbeat_ticks,
            PeerTick::LogGc => config.log_gc_ticks,
            PeerTick::SplitCheck => config.split_check_ticks,
        }
    }
}

/// The clock of one peer.
#[derive(Debug)]
pub(crate) struct Ticks {
    now: u64,
    /// Spreads the periodic work of different regions over different ticks. Missed ticks are added to it.
    offset: u64,
}

impl Ticks {
    pub(crate) fn new(region_id: u64) -> Self {
        Ticks { now: 0, offset: region_id }
    }

    /// Ticks since the peer was loaded.
    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// One tick later. Returns what is due, or would have been in the `missed` ticks before it, each kind once.
    pub(crate) fn advance(&mut self, missed: u64, config: &Config) -> impl Iterator<Item = PeerTick> + use<> {
        self.now += 1;
        self.offset = self.offset.wrapping_add(missed);
        let count = self.now.wrapping_add(self.offset);
        let due = PeerTick::ALL.map(|tick| (count % tick.interval(config) <= missed).then_some(tick));
        due.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_comes_at_its_interval_and_regions_take_turns() {
        let config = Config { region_heartbeat_ticks: 4, log_gc_ticks: 3, ..Config::default() };
        let ticks_of = |region_id: u64, wanted: PeerTick| {
            let mut ticks = Ticks::new(region_id);
            let due = (1..=12).filter(|_| ticks.advance(0, &config).any(|tick| tick == wanted));
            due.collect::<Vec<u64>>()
        };
        assert_eq!(ticks_of(7, PeerTick::Raft).len(), 12);
        assert_eq!(ticks_of(8, PeerTick::RegionHeartbeat), [4, 8, 12]);
        assert_eq!(ticks_of(9, PeerTick::RegionHeartbeat), [3, 7, 11]);
        assert_eq!(ticks_of(9, PeerTick::LogGc), [3, 6, 9, 12]);
    }

    #[test]
    fn what_was_due_in_missed_ticks_is_done_once() {
        let config = Config { log_gc_ticks: 10, ..Config::default() };
        let mut ticks = Ticks::new(0);
        let due = [3, 3, 3, 3, 29].map(|missed| ticks.advance(missed, &config).any(|tick| tick == PeerTick::LogGc));
        assert_eq!((due, ticks.now()), ([false, false, true, false, true], 5));
    }
}
