//! Items that only programs written for earlier releases use.

use crate::EpochVersion;
use crate::extpb::{AdminCmdTypeExt, CheckPolicyExt};

/// The `pdpb.SplitRegion.policy` that assigns a region to a keyspace.
#[deprecated(note = "use `extpb::CheckPolicyExt::Assign`")]
pub const ASSIGN_POLICY: i32 = CheckPolicyExt::Assign as i32;

/// The `raft_cmdpb.AdminRequest.cmd_type` that assigns a region to a keyspace.
#[deprecated(note = "use `extpb::AdminCmdTypeExt::AssignKeyspace`")]
pub const ASSIGN_COMMAND: i32 = AdminCmdTypeExt::AssignKeyspace as i32;

/// A version without its keyspace.
#[deprecated(note = "use `EpochVersion::new(version).without_keyspace()`")]
pub const fn plain_version(version: u64) -> u64 {
    EpochVersion::new(version).without_keyspace()
}

/// A version in the keyspace `id`.
#[deprecated(note = "use `EpochVersion::new(version).with_keyspace(id).get()`")]
pub const fn marked_version(version: u64, id: u32) -> u64 {
    EpochVersion::new(version).with_keyspace(id).get()
}
