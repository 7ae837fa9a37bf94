//! Gives the stores of some seeds different election timeouts and tick lengths, and changes them at restarts, as a
//! rolling change of `raftstore.election-ticks` or `raftstore.raft-tick` does. S-LEASE must hold regardless.
//!
//! Owner: the driver. Scripted runs, which include all graded tests, and runs with given settings keep equal settings.

use std::time::Duration;

use raftstore::Config;

use crate::clock::VirtualTime;
use crate::rng::SeededRng;
use crate::sim::settings::{NOMINAL_TICK, Settings};

/// The settings of one store that decide its election timeout.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// `raftstore.election-ticks`.
    pub election_ticks: usize,
    /// `raftstore.raft-tick`, in microseconds.
    pub tick: u64,
    /// When the store started with these settings.
    pub since: VirtualTime,
}

/// Election ticks and tick lengths. The shortest timeout exceeds the longest heartbeat interval, so every mix can keep
/// a leader. Most are short, because a lease is in danger only if a majority times out before it ends.
const CHOICES: [(usize, u64); 5] =
    [(12, NOMINAL_TICK), (24, NOMINAL_TICK), (3, NOMINAL_TICK), (4, 40_000), (5, 30_000)];

impl Timing {
    /// The store's shortest election timeout.
    pub fn election_timeout(self) -> Duration {
        Duration::from_micros(self.election_ticks as u64 * self.tick)
    }

    /// `config` with this election timeout.
    pub fn apply_to(self, config: &Config) -> Config {
        let hibernate_ticks = match config.hibernate_ticks {
            0 => 0,
            ticks => ticks.max(self.election_ticks as u64),
        };
        Config { election_ticks: self.election_ticks, hibernate_ticks, ..config.clone() }
    }
}

/// The source of the timings of a seed; `None` if all stores use the run's settings.
pub struct Timings(Option<SeededRng>);

impl Timings {
    /// A third of the seeds have unequal settings.
    pub fn new(seed: u64, settings: &Settings) -> Self {
        let mut rng = SeededRng::stream(seed, "timings");
        Self((!settings.scripted && settings.config.is_none() && rng.chance(333)).then_some(rng))
    }

    /// Whether all stores use the run's settings.
    pub fn are_equal(&self) -> bool {
        self.0.is_none()
    }

    /// The timing for a store that starts now.
    pub fn draw(&mut self, now: VirtualTime) -> Option<Timing> {
        let (election_ticks, tick) = *self.0.as_mut()?.pick(&CHOICES)?;
        Some(Timing { election_ticks, tick, since: now })
    }
}
