//! The names of admin commands in logs and tables. Stateless.

use proto::extpb::AdminCmdTypeExt;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest};

/// The name of a command of kvproto or of `extpb.proto`, or `?` for one of a later release.
pub(crate) fn of(request: &AdminRequest) -> &'static str {
    // Not `request.cmd_type()`, which reads every added command as InvalidAdmin.
    let released = AdminCmdType::try_from(request.cmd_type).map(|kind| kind.as_str_name());
    released.or_else(|_| AdminCmdTypeExt::try_from(request.cmd_type).map(|kind| kind.as_str_name())).unwrap_or("?")
}
