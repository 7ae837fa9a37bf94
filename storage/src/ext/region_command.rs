//! Requests that work their way through a region instead of naming keys: some of it at a time, with a write for each.

use std::future::Future;

use proto::kvrpcpb::Context;

use crate::Result;
use crate::kv::AnyStorage;
use crate::txn::{TxnResponse, TxnStore};

/// Such a request.
pub trait RegionCommand: Send + 'static {
    /// The protocol's answer to it, which says nothing but that all is done.
    type Response: TxnResponse;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Does all of it. It may be done again.
    ///
    /// # Errors
    /// What was done before stays done. The client sends the request once more.
    fn run<S: AnyStorage>(self, store: &TxnStore<S>, ctx: &Context) -> impl Future<Output = Result<()>> + Send;
}

impl<S: AnyStorage> TxnStore<S> {
    /// Carries out a request whose context was taken out. Errors are in the answer.
    pub async fn run_on_region<C: RegionCommand>(&self, ctx: &Context, command: C) -> C::Response {
        let done = command.run(self, ctx).await;
        self.respond(ctx, done.map(|()| C::Response::default()))
    }
}
