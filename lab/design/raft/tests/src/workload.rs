//! Random requests under random faults, followed by recovery.

use design_harness::sim_kit::external::External;
use design_harness::sim_kit::faults::FaultMix;
use design_harness::{Checked, MILLISECOND, SECOND};
use raft_interface::eraftpb::ConfChangeType;

use crate::basic::uses;
use crate::cluster::Cluster;
use crate::size::{BURST, Size, command};

/// How long faults occur.
pub const FAULT_PHASE: u64 = 12 * SECOND;

/// Partitions, unreliable links and slow disks.
pub const NO_CRASHES: FaultMix = FaultMix { partitions: true, unreliable: true, slow_disks: true, ..FaultMix::NONE };

/// The same, and crashes.
pub const ALL_FAULTS: FaultMix = FaultMix { crashes: true, ..NO_CRASHES };

/// No node is added to a run that has had this many.
const MOST_NODES: u64 = 12;

/// A leader may resend its log with each proposal while faults last, so a large run has only a few large requests.
const LARGE_REQUESTS: u64 = 3;
const LARGE_COMMAND: usize = 66 << 10;

/// What a client, the application or an administrator asks of a node.
#[derive(Clone, Copy, PartialEq)]
pub enum Request {
    /// One to three proposals.
    Propose,
    /// A compaction.
    Compact,
    /// A leader transfer.
    Transfer,
    /// A conf change that takes the group towards three to five voters.
    ConfChange,
    /// A read.
    Read,
}

impl Request {
    fn milestone(self) -> u64 {
        match self {
            Self::Propose => 2,
            Self::Compact => 4,
            Self::Transfer => 5,
            Self::ConfChange => 6,
            Self::Read => 7,
        }
    }
}

/// Every request, with its weight.
pub const EVERYTHING: &[(Request, u64)] = &[
    (Request::Propose, 20),
    (Request::Read, 15),
    (Request::Compact, 8),
    (Request::Transfer, 1),
    (Request::ConfChange, 2),
];

impl Cluster<'_> {
    /// Makes requests, drawn by their weights, while faults occur. Then the group must recover.
    pub fn run_under_faults(&mut self, faults: FaultMix, weights: &[(Request, u64)]) -> Checked {
        let milestone = weights.iter().map(|(request, _)| request.milestone()).fold(2, u64::max);
        let weights = weights.iter().filter(|(request, _)| uses(milestone, request.milestone()));
        let requests = Vec::from_iter(weights.flat_map(|&(request, weight)| (0..weight).map(move |_| request)));
        self.world.plan_faults(faults, FAULT_PHASE);
        self.sync_crash_permille = if faults.crashes { 10 } else { 0 };
        self.prefix_permille = if faults.unreliable { 100 } else { 0 };
        let end = self.world.now() + FAULT_PHASE;
        let mut schedule = self.world.rng("requests");
        let mut number = 0;
        while self.world.now() < end {
            number += 1;
            // Each request has its own random numbers, so that shrinking one away leaves the others as they are.
            self.rng = schedule.fork("request");
            let request = *self.rng.pick(&requests).expect("the workload has requests");
            if !self.running().is_empty() && self.world.admits(External::Operation { client: 1, number }) {
                if number % 100 == 0 && number <= 100 * LARGE_REQUESTS {
                    self.make_large_request()?;
                } else {
                    self.make(request)?;
                }
            }
            self.run_for(schedule.within(MILLISECOND..=60 * MILLISECOND))?;
        }
        self.recover_and_serve(milestone)
    }

    /// Every voter must serve a read. The group has a leader that has committed an entry of its term.
    pub fn read_everywhere(&mut self) -> Checked {
        let reads = self.voters().into_iter().map(|id| Ok((id, self.read(id)?))).collect::<Checked<Vec<_>>>()?;
        reads.iter().try_for_each(|(id, context)| self.await_read(*id, context))
    }

    fn make_large_request(&mut self) -> Checked {
        for id in self.running() {
            let accepts = |cluster: &Self| cluster.world.is_up(id) && cluster.node(id).leads();
            match self.size {
                Size::Long => {
                    (0..BURST).try_for_each(|_| if accepts(self) { self.propose(id).map(drop) } else { Ok(()) })?
                }
                Size::Wide if accepts(self) => drop(self.propose_data(id, command(LARGE_COMMAND))?),
                _ => {}
            }
        }
        Ok(())
    }

    fn make(&mut self, request: Request) -> Checked {
        let running = self.running();
        // Deposed leaders that do not know it yet get requests too.
        let leaders = Vec::from_iter(running.iter().copied().filter(|&id| self.node(id).leads()));
        let anywhere = match request {
            Request::Compact => 700,
            Request::Read => 400,
            _ => 100,
        };
        let is_anywhere = self.rng.chance(anywhere) || leaders.is_empty();
        let id = self.pick(if is_anywhere { &running } else { &leaders });
        let voters = self.node(id).machine.voters.clone();
        let voter = self.pick(&voters);
        match request {
            Request::Propose => {
                for _ in 0..self.rng.within(1..=3) {
                    if self.world.is_up(id) {
                        self.propose(id)?;
                    }
                }
                Ok(())
            }
            Request::Compact => self.compact(id),
            Request::Transfer if self.rng.chance(200) => {
                let anyone = self.rng.within(0..=MOST_NODES);
                self.transfer_leader(id, anyone)
            }
            Request::Transfer => self.transfer_leader(id, voter),
            Request::Read => self.read(id).map(drop),
            Request::ConfChange => self.change_voters(id, voters.len() as u64, voter),
        }
    }

    fn change_voters(&mut self, id: u64, size: u64, voter: u64) -> Checked {
        let new = self.observer.nodes.len() as u64 + 1;
        if size > self.rng.within(3..=4) {
            self.propose_conf_change(id, ConfChangeType::RemoveNode, voter)?;
        } else if new <= MOST_NODES && self.propose_conf_change(id, ConfChangeType::AddNode, new)?.is_some() {
            self.add_node(new)?;
        }
        if self.rng.chance(300) { self.shut_down_removed() } else { Ok(()) }
    }
}
