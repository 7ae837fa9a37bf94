//! The size of a run's inputs, which is a parameter of the scenarios with crashes, phases and administrative requests.

use design_harness::Checked;
use raft_interface::Bytes;

use crate::cluster::Cluster;

/// The limits of the specification.
pub const LARGEST_COMMAND: usize = 2 << 20;
pub const BURST: u64 = 300;
pub const BURSTS: u64 = 4;

#[derive(Clone, Copy, PartialEq)]
pub enum Size {
    Small,
    /// Bursts of requests, and long logs.
    Long,
    /// Large commands.
    Wide,
}

impl Size {
    /// Any 25 consecutive seeds have every size. The first ones are small, for an early verdict with a short trace.
    pub fn of_seed(seed: u64) -> Self {
        match seed % 25 {
            3 => Self::Long,
            4 => Self::Wide,
            _ => Self::Small,
        }
    }

    /// How many entries a scripted leader adds to its log.
    pub fn padding(self) -> u64 {
        match self {
            Self::Small => 0,
            Self::Long => BURSTS * BURST - 10,
            Self::Wide => 1,
        }
    }
}

pub fn command(bytes: usize) -> Bytes {
    Bytes::from(Vec::from_iter(0..=u8::MAX).repeat(bytes.div_ceil(256))).slice(..bytes)
}

impl Cluster<'_> {
    /// Proposes a burst or the largest command, or nothing in a small run. The node may reject them.
    pub(crate) fn load(&mut self, id: u64) -> Checked {
        match self.size {
            Size::Small => Ok(()),
            // The scenario adds a few requests of its own.
            Size::Long => (0..BURST - 10).try_for_each(|_| self.propose(id).map(drop)),
            Size::Wide => self.propose_data(id, command(LARGEST_COMMAND)).map(drop),
        }
    }

    /// Has `nodes` apply a long log or the largest command, or nothing in a small run.
    pub(crate) fn replicate_load(&mut self, nodes: &[u64]) -> Checked {
        for _ in 0..self.size.padding().div_ceil(BURST) {
            let leader = self.await_leader(nodes)?;
            self.load(leader)?;
            self.replicate(nodes, 1)?;
        }
        Ok(())
    }
}
