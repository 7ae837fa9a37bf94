//! Requests that work their way through a region instead of naming keys: some of it at a time, with a write for each.

use std::future::Future;

use proto::kvrpcpb::Context;

use super::{Answer, TxnStore};
use crate::{Result, Storage};

/// Such a request.
pub trait Chore: Send + 'static {
    /// The protocol's answer to it, which says nothing but that all is done.
    type Answer: Answer;

    /// Takes the context out of the request.
    fn take_context(&mut self) -> Context;

    /// Does all of it. It may be done again.
    ///
    /// # Errors
    /// What was done before stays done. The client sends the request once more.
    fn run<S: Storage>(self, store: &TxnStore<S>, ctx: &Context) -> impl Future<Output = Result<()>> + Send;
}

impl<S: Storage> TxnStore<S> {
    /// Carries out a request whose context was taken out. Errors are in the answer.
    pub async fn carry_out<C: Chore>(&self, ctx: &Context, chore: C) -> C::Answer {
        let done = chore.run(self, ctx).await;
        self.answer(ctx, done.map(|()| C::Answer::default()))
    }
}
