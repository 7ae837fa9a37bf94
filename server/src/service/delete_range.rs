//! `KvDeleteRange`, which a store announces first, so that backups and exports do not save a torn snapshot.

use std::sync::Arc;

use proto::keyspace;
use proto::kvrpcpb::{DeleteRangeRequest, DeleteRangeResponse};
use storage::ext::watchdog::Wait;
use storage::kv::AnyStorage;
use storage::txn::TxnResponse;
use tokio::sync::mpsc;

use super::answers::AnswerRoom;
use super::txn::TxnCommands;

/// What a deletion's task reports to its request.
enum Step {
    Announced,
    Done(Box<DeleteRangeResponse>),
}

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
        let region_id = request.context.as_ref().map_or(0, |ctx| ctx.region_id);
        let (progress, mut steps) = mpsc::unbounded_channel();
        // A proposal outlives a cancelled or undetermined request, so its announcement must too.
        tokio::spawn(async move {
            let deletion = async {
                progress.send(Step::Announced).ok()?;
                let response = commands.run(request, &room).await;
                if !response.is_misplaced() {
                    return Some(response);
                }
                let may_be_pending = response.region_error().is_some_and(|error| error.stale_command.is_some());
                let _cancelled = progress.send(Step::Done(Box::new(response)));
                if may_be_pending {
                    commands.store().wait_for_range_writes().await;
                }
                None
            };
            let response = announcer.run(keyspace, deletion).await.unwrap_or_else(|error| {
                Some(DeleteRangeResponse::failed(storage::Error::server_is_busy(format!(
                    "nothing was deleted, because the scheduler has not recorded the range deletion: {error}"
                ))))
            });
            if let Some(response) = response {
                let _cancelled = progress.send(Step::Done(Box::new(response)));
            }
        });
        let mut has_begun = false;
        let error = loop {
            match self.store().watched(region_id, Wait::Scheduler, steps.recv()).await {
                Ok(Some(Step::Announced)) => has_begun = true,
                Ok(Some(Step::Done(response))) => return *response,
                Ok(None) => break storage::Error::Stopped,
                Err(error) => break error,
            }
        };
        // From here on, the deletion cannot begin.
        steps.close();
        DeleteRangeResponse::failed(match has_begun || steps.recv().await.is_some() {
            true => storage::Error::Undetermined { reason: error.to_string() },
            false => error,
        })
    }
}
