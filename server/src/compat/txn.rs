//! The parts of [`crate::service::txn`] that are built on the released traits of `storage`.

use storage::txn::Chore;
use storage::{Storage, keyspace};

use crate::metrics;
use crate::service::answers::AnswerRoom;
use crate::service::txn::{RegionRpc, TxnCommands};

/// A request that processes a whole region.
#[deprecated(note = "use `RegionRpc`")]
pub trait LongRpc: Chore {
    /// Its name in the metrics.
    const NAME: metrics::Command;
}

impl<C: RegionRpc> LongRpc for C {
    const NAME: metrics::Command = <C as RegionRpc>::NAME;
}

impl<S: Storage> TxnCommands<S> {
    /// Runs a request that processes a whole region.
    #[deprecated(note = "use `run_on_region`")]
    pub async fn carry_out<C: LongRpc>(&self, mut request: C, room: &AnswerRoom) -> C::Answer {
        self.run_in_pool(C::NAME, request.take_context(), room, |store, ctx| {
            Box::pin(async move { keyspace::carry_out(&store, &ctx, request).await })
        })
        .await
    }
}
