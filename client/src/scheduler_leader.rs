//! Transfers the leadership of the schedulers' Raft group.
//!
//! The scheduler only begins the transfer. Its result is the next leader that serves a request.

use proto::memberpb::{TransferLeaderRequest, TransferLeaderResponse};
use proto::pdpb;

use crate::connection::Answer;
use crate::error::{Error, Result};
use crate::scheduler_client::SchedulerClient;

impl Answer for TransferLeaderResponse {
    fn header(&self) -> Option<&pdpb::ResponseHeader> {
        self.header.as_ref()
    }
}

impl SchedulerClient {
    /// Makes the scheduler with this member id the leader, and waits until it serves requests. It may lead already.
    ///
    /// # Errors
    /// [`Error::Status`] with `FailedPrecondition` if that scheduler cannot lead, and with `Aborted` if the transfer
    /// began but did not make it the leader.
    pub async fn transfer_scheduler_leader(&self, member_id: u64) -> Result<()> {
        const METHOD: &str = "TransferLeader";
        let request = TransferLeaderRequest { header: self.connection.header(), member_id };
        let send = |_, request| async move { self.connection.members().transfer_leader(request).await };
        self.connection.call(METHOD, request, send).await?;
        // Any member answers `GetMembers`, but only a leader answers this. The old one has stopped serving.
        self.is_bootstrapped().await?;
        let result = match self.get_members().await?.1 {
            Some(leader) if leader.member_id == member_id => return Ok(()),
            Some(leader) => format!("scheduler {} leads instead", leader.member_id),
            None => "the schedulers are electing a leader".to_owned(),
        };
        let message = format!("scheduler {member_id} did not take over, and {result}; check its log, and try again");
        Err(Error::Status { method: METHOD, code: tonic::Code::Aborted, message })
    }
}
