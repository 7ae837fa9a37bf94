//! The key `max-clock-drift`. Invariant: a value is from 1 to 100.

use serde::{Deserialize, Serialize};

/// The assumed bound on the error of a clock's rate, in percent. At 100 the leader holds no lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u64")]
pub struct ClockDrift(pub(crate) u64);

impl Default for ClockDrift {
    fn default() -> Self {
        Self(10)
    }
}

impl TryFrom<u64> for ClockDrift {
    type Error = String;

    fn try_from(percent: u64) -> Result<Self, String> {
        match percent {
            1..=100 => Ok(Self(percent)),
            _ => Err(format!("max-clock-drift is {percent}, but must be from 1 to 100")),
        }
    }
}
