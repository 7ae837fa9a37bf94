//! What members send each other about their disks.

use proto::extpb::Envelope;

/// How well a member's disk responds, from best to worst. The numbers are sent to other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DiskCondition {
    /// It is about as fast as the disks of the other members.
    #[default]
    Healthy = 0,
    /// It is much slower than those or stalls much more, or did a moment ago.
    Slow = 1,
    /// A read or write has been waiting for seconds.
    Hung = 2,
}

impl DiskCondition {
    /// The condition with this number; healthy if there is none.
    pub fn from_wire(number: u32) -> Self {
        [Self::Slow, Self::Hung].into_iter().find(|condition| *condition as u32 == number).unwrap_or_default()
    }
}

/// A member's report on its disk. The default describes a member that measures nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LatencyReport {
    /// Its own verdict.
    pub condition: DiskCondition,
    /// It asks the others to measure their latency.
    pub is_suspect: bool,
    /// The latency of its bad windows; 0 if it is not measured.
    pub ticks: u32,
    /// Its mean wait over two minutes, in hundredths of a tick; 0 if it is not measured. It fits into 16 bits.
    pub mean_wait: u32,
}

impl LatencyReport {
    /// Adds the report to a message.
    pub fn write_to(self, envelope: &mut Envelope) {
        envelope.disk_condition = self.condition as u32;
        envelope.is_disk_suspect = self.is_suspect;
        envelope.disk_latency_ticks = self.ticks;
        envelope.disk_mean_wait = self.mean_wait;
    }
}

impl From<&Envelope> for LatencyReport {
    fn from(envelope: &Envelope) -> Self {
        Self {
            condition: DiskCondition::from_wire(envelope.disk_condition),
            is_suspect: envelope.is_disk_suspect,
            ticks: envelope.disk_latency_ticks,
            mean_wait: envelope.disk_mean_wait,
        }
    }
}
