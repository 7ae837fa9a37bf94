//! The released form of [`RegionCommand`].

use proto::kvrpcpb::Context;

use super::Storage;
use crate::Result;
use crate::ext::{RegionCommand, keyspace::txn::admits_region_command};
use crate::txn::{TxnResponse, TxnStore};

#[deprecated(note = "use `ext::RegionCommand`")]
pub trait Chore: Send + 'static {
    type Answer: TxnResponse;

    fn take_context(&mut self) -> Context;
    fn run<S: Storage>(self, store: &TxnStore<S>, ctx: &Context) -> impl Future<Output = Result<()>> + Send;
}

impl<C: RegionCommand> Chore for C {
    type Answer = C::Response;

    fn take_context(&mut self) -> Context {
        RegionCommand::take_context(self)
    }

    fn run<S: Storage>(self, store: &TxnStore<S>, ctx: &Context) -> impl Future<Output = Result<()>> + Send {
        RegionCommand::run(self, store, ctx)
    }
}

impl<S: Storage> TxnStore<S> {
    #[deprecated(note = "use `run_on_region`")]
    pub async fn carry_out<C: Chore>(&self, ctx: &Context, chore: C) -> C::Answer {
        self.respond(ctx, chore.run(self, ctx).await.map(|()| C::Answer::default()))
    }
}

#[deprecated(note = "use `ext::keyspace::run_on_region`")]
pub async fn carry_out<S: Storage, C: Chore>(store: &TxnStore<S>, ctx: &Context, chore: C) -> C::Answer {
    match admits_region_command(store.storage(), ctx).await {
        Ok(true) => store.carry_out(ctx, chore).await,
        skipped => store.respond(ctx, skipped.map(|_| C::Answer::default())),
    }
}
