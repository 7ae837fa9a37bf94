//! The epoch table: which counters of a region's epoch each command checks, and which it increases.
//!
//! | Command | Checks version | Checks conf_ver | Increases |
//! |---|---|---|---|
//! | read, write | yes | no | nothing |
//! | log compaction, leader transfer | no | no | nothing |
//! | conf change | no | yes | conf_ver |
//! | split | yes | yes | version |
//!
//! The rows of the extensions' commands are in `ext/hooks/admin.rs`.
//!
//! A command is checked when it is proposed and again when it is applied. The second check decides. It has the same
//! result on every replica, because it depends only on the entry and on the region at that log index (invariant
//! S-EPOCH-APPLY). A row must never change: replicas of different releases apply the same log.

use std::collections::VecDeque;

use proto::{
    metapb::{Region, RegionEpoch},
    raft_cmdpb::{AdminCmdType, AdminRequest},
};

use crate::{error::Result, ext::hooks, refusal::Refusal};

/// A row of the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EpochRule {
    /// The command depends on the range of the region.
    pub checks_version: bool,
    /// The command depends on the peers of the region.
    pub checks_conf_ver: bool,
    /// The command changes the range of the region.
    pub moves_version: bool,
    /// The command changes the peers of the region.
    pub moves_conf_ver: bool,
}

impl EpochRule {
    /// The row of reads and writes.
    pub const DATA: EpochRule =
        EpochRule { checks_version: true, checks_conf_ver: false, moves_version: false, moves_conf_ver: false };

    /// The row of an admin command; `None` for one that this version does not know.
    pub fn of_admin(request: &AdminRequest) -> Option<EpochRule> {
        let nothing = EpochRule::default();
        let split = EpochRule { checks_version: true, checks_conf_ver: true, moves_version: true, ..nothing };
        match request.cmd_type() {
            AdminCmdType::CompactLog | AdminCmdType::TransferLeader => Some(nothing),
            AdminCmdType::ChangePeer | AdminCmdType::ChangePeerV2 => {
                Some(EpochRule { checks_conf_ver: true, moves_conf_ver: true, ..nothing })
            }
            AdminCmdType::Split | AdminCmdType::BatchSplit => Some(split),
            _ => hooks::epoch_rule(request),
        }
    }

    /// Does the command change the epoch?
    pub fn moves_epoch(self) -> bool {
        self.moves_version || self.moves_conf_ver
    }

    /// Whether a command of this row is certain to be rejected if it is applied after `earlier`.
    pub fn is_overtaken_by(self, earlier: EpochRule) -> bool {
        (self.checks_version && earlier.moves_version) || (self.checks_conf_ver && earlier.moves_conf_ver)
    }

    /// Checks a command's epoch, `sent`, against the region's.
    ///
    /// # Errors
    /// [`Refusal::EpochNotMatch`] with the current region.
    pub fn check(self, region: &Region, sent: &RegionEpoch) -> Result<(), Refusal> {
        // lab:begin 2B epoch::check  hint="Ok if the epochs agree in what this rule checks; otherwise EpochNotMatch with this region"
        // A newer request is rejected too: this store has not yet applied the change that its client knows.
        let current = region.region_epoch.unwrap_or_default();
        let version = !self.checks_version || current.version == sent.version;
        let conf_ver = !self.checks_conf_ver || current.conf_ver == sent.conf_ver;
        if version && conf_ver {
            return Ok(());
        }
        Err(Refusal::EpochNotMatch { current: vec![region.clone()] })
        // lab:end
    }

    /// Panics unless an applied command increased exactly the counters that its row names (invariant S-EPOCH-STEP).
    pub fn assert_moved(self, before: &RegionEpoch, after: &RegionEpoch, region_id: u64) {
        let moved = (after.version > before.version, after.conf_ver > before.conf_ver);
        let back = after.version < before.version || after.conf_ver < before.conf_ver;
        let numbers = |epoch: &RegionEpoch| format!("version {}, conf_ver {}", epoch.version, epoch.conf_ver);
        let has_to = |moves| if moves { "must increase" } else { "must not change" };
        assert!(
            !back && moved == (self.moves_version, self.moves_conf_ver),
            "invariant S-EPOCH-STEP: region {region_id}: a command changed the epoch from ({}) to ({}); version {}, conf_ver {}",
            numbers(before),
            numbers(after),
            has_to(self.moves_version),
            has_to(self.moves_conf_ver)
        );
    }
}

/// Proposed commands that will change the epoch and are not yet applied.
///
/// A command that would fail after one of them is not proposed. It waits, and is then checked against the new epoch.
#[derive(Debug, Default)]
pub struct ChangesInFlight {
    changes: VecDeque<(u64, EpochRule)>,
}

impl ChangesInFlight {
    /// Records a proposed command, if it changes the epoch.
    pub fn proposed(&mut self, index: u64, rule: EpochRule) {
        if rule.moves_epoch() {
            self.changes.push_back((index, rule));
        }
    }

    /// The index of a pending change that would make a command of this row fail.
    pub fn overtaking(&self, rule: EpochRule) -> Option<u64> {
        self.changes.iter().find(|(_, change)| rule.is_overtaken_by(*change)).map(|(index, _)| *index)
    }

    /// Whether no change is pending.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Forgets the changes up to `index`, which are applied.
    pub fn applied_to(&mut self, index: u64) {
        while self.changes.front().is_some_and(|(at, _)| *at <= index) {
            self.changes.pop_front();
        }
    }

    /// Forgets all changes. Only a leader needs to track them.
    pub fn clear(&mut self) {
        self.changes.clear();
    }
}

#[cfg(test)]
mod tests;
