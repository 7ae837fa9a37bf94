//! `KvDeleteRange`, which a store announces first, so that backups and exports do not save a torn snapshot.

use std::sync::Arc;

use proto::keyspace;
use proto::kvrpcpb::{DeleteRangeRequest, DeleteRangeResponse};
use storage::kv::AnyStorage;
use storage::txn::TxnResponse;

use super::answers::AnswerRoom;
use super::txn::TxnCommands;

impl<S: AnyStorage> TxnCommands<S> {
    pub(super) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        room: &Arc<AnswerRoom>,
    ) -> DeleteRangeResponse {
        let keyspace = request.context.as_ref().and_then(keyspace::of_context);
        let may_delete = !request.notify_only && keyspace.is_none_or(|id| id <= keyspace::MAX_ID);
        let Some(announcer) = self.range_deletions.clone().filter(|_| may_delete) else {
            return self.run(request, room).await;
        };
        let (commands, room) = (self.clone(), room.clone());
        // A proposal outlives a cancelled request, so its announcement must too.
        let task = tokio::spawn(async move { announcer.run(keyspace, commands.run(request, &room)).await });
        match task.await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => DeleteRangeResponse::failed(storage::Error::server_is_busy(format!(
                "nothing was deleted, because the scheduler has not recorded the range deletion: {error}"
            ))),
            Err(_) => DeleteRangeResponse::failed(storage::Error::Stopped),
        }
    }
}
