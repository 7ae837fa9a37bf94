//! What clients and stores share of write sessions; see [`WriteId`].
//!
//! Invariant: the wording of the errors is part of the protocol.

use crate::errorpb;
use crate::extpb::{CommandFields, RawWriteExt, WriteId, command_fields};
use crate::tikvpb::batch_commands_request::request::Cmd;

/// The slots of a session.
pub const SLOTS: u32 = 32;

/// The reason of the `ServerIsBusy` error for a write id in a cluster without sessions.
pub const DISABLED: &str = "write ids need cluster format 7; finish the upgrade";
const EXPIRED: &str = "the write session has expired; use a stamp above ";

/// The reason of the `ServerIsBusy` error for a write that is too old for its region to recognise a repetition.
pub fn expired(horizon: u64) -> String {
    format!("{EXPIRED}{horizon}")
}

/// The horizon that an [`expired`] error names.
pub fn horizon_in(error: &errorpb::Error) -> Option<u64> {
    error.server_is_busy.as_ref()?.reason.strip_prefix(EXPIRED)?.parse().ok()
}

/// Whether this is the error [`DISABLED`].
pub fn is_disabled(error: &errorpb::Error) -> bool {
    error.server_is_busy.as_ref().is_some_and(|busy| busy.reason == DISABLED)
}

impl From<Option<WriteId>> for RawWriteExt {
    fn from(id: Option<WriteId>) -> Self {
        Self { id }
    }
}

impl CommandFields {
    /// The fields that give `command` this id. Only a raw write can have one.
    pub fn with_write_id(command: &Cmd, id: WriteId) -> Self {
        let member = match command {
            Cmd::RawPut(_) => command_fields::Cmd::RawPut,
            Cmd::RawBatchPut(_) => command_fields::Cmd::RawBatchPut,
            Cmd::RawDelete(_) => command_fields::Cmd::RawDelete,
            Cmd::RawBatchDelete(_) => command_fields::Cmd::RawBatchDelete,
            Cmd::RawDeleteRange(_) => command_fields::Cmd::RawDeleteRange,
            _ => return Self::default(),
        };
        Self { cmd: Some(member(Some(id).into())) }
    }

    /// The id of a raw write.
    pub fn write_id(&self) -> Option<WriteId> {
        use command_fields::Cmd::{RawBatchDelete, RawBatchPut, RawDelete, RawDeleteRange, RawPut};
        let (RawPut(it) | RawBatchPut(it) | RawDelete(it) | RawBatchDelete(it) | RawDeleteRange(it)) = self.cmd?;
        it.id
    }
}
