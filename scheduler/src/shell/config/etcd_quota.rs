//! The key `etcd-quota-mib`. Invariant: a value is within its range.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ext::etcd::{MAX_BYTES, MAX_QUOTA_MIB};

/// Large enough that the alert at 80% precedes a full quota.
const MIN_QUOTA_MIB: usize = 16;

/// The memory limit of the etcd API's current keys and values, in MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "usize")]
pub struct EtcdQuota(usize);

impl EtcdQuota {
    pub(crate) fn bytes(self) -> usize {
        self.0 << 20
    }
}

impl Default for EtcdQuota {
    fn default() -> Self {
        Self(MAX_BYTES >> 20)
    }
}

impl TryFrom<usize> for EtcdQuota {
    type Error = String;

    fn try_from(mib: usize) -> Result<Self, String> {
        match mib {
            MIN_QUOTA_MIB..=MAX_QUOTA_MIB => Ok(Self(mib)),
            _ => Err(format!("etcd-quota-mib is {mib}, but must be from {MIN_QUOTA_MIB} to {MAX_QUOTA_MIB}")),
        }
    }
}

impl FromStr for EtcdQuota {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse::<usize>().map_err(|_| "expected a number of MiB without a unit, such as 128")?.try_into()
    }
}
