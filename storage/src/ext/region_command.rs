//! Requests that process a whole region instead of naming keys, with one write for each batch.

use std::future::Future;

use proto::kvrpcpb::Context;

use crate::Result;
use crate::kv::AnyStorage;
use crate::txn::{TxnResponse, TxnStore};

/// A request that processes a whole region.
pub trait RegionCommand: Send + 'static {
    /// The type of its response, which is empty on success.
    type Response: TxnResponse;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Processes the region. Must be idempotent.
    ///
    /// # Errors
    /// Those of the storage, and key errors. Earlier batches stay written, and the client retries.
    fn run<S: AnyStorage>(self, store: &TxnStore<S>, ctx: &Context) -> impl Future<Output = Result<()>> + Send;
}

impl<S: AnyStorage> TxnStore<S> {
    /// Runs a region-wide command whose context was taken out. Errors are returned in the response.
    pub async fn run_on_region<C: RegionCommand>(&self, ctx: &Context, command: C) -> C::Response {
        let done = command.run(self, ctx).await;
        self.respond(ctx, done.map(|()| C::Response::default()))
    }
}
