//! Serves the gateway's [own API](super::api).
//!
//! Invariants: a session's calls run one after another. A transaction whose call timed out can no longer commit.

use std::cell::RefCell;
use std::collections::BTreeMap;

use design_stack::{Txn, describe_boundary};
use futures_util::StreamExt;
use store_interface::{Command, Reply};
use tokio::sync::mpsc;
use tokio::task::Id;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};
use txn_interface::{KeyRange, Outcome};

use super::api::{Answer, AnswerMessage, Call, CallMessage, Error, RegionStatus, SESSION, Status};
use super::{CALL_LIMIT, Handle, State};
use crate::net::grpc::Methods;
use crate::net::inbox::check_cluster;
use crate::net::wire::Response;

/// The open transactions, by the task of their session. `None` during a call, and after one that timed out.
pub type Transactions = RefCell<BTreeMap<Id, Option<Txn>>>;

pub fn register(methods: &mut Methods, cluster: u64, gateway: Handle) {
    methods.streaming(SESSION, move |request: Request<Streaming<CallMessage>>| {
        let (sender, answers) = mpsc::channel(1);
        tokio::spawn(serve(cluster, gateway.clone(), request.into_inner(), sender));
        ReceiverStream::new(answers).map(|answer| Ok(AnswerMessage { answer: Some(answer) })).boxed()
    });
}

async fn serve(ours: u64, gateway: Handle, mut calls: Streaming<CallMessage>, answers: mpsc::Sender<Answer>) {
    let session = tokio::task::id();
    while let Ok(Some(CallMessage { cluster, call: Some(call) })) = calls.message().await {
        let answer = match check_cluster(ours, cluster) {
            Ok(()) => gateway.run(move |state| async move { state.answer(session, call).await }).await,
            Err(status) => Err(Error::Invalid(status.message().to_owned())),
        };
        if answers.send(answer.unwrap_or_else(Answer::from)).await.is_err() {
            break;
        }
    }
    gateway.run(move |state| async move { drop(state.transactions.borrow_mut().remove(&session)) }).await;
}

impl State {
    async fn answer(&self, session: Id, call: Call) -> Result<Answer, Error> {
        let reply = |reply| Answer::Reply(Response::new(0, Ok(reply)));
        match call {
            Call::Execute(execute) => {
                let command = execute.command.ok_or_else(|| Error::Invalid("the call has no command".to_owned()))?;
                self.execute(session, command.into()).await.map(reply)
            }
            Call::Begin(()) => {
                let txn = self.within_limit(self.database.begin()).await.map_err(Error::Failed)?;
                let start_ts = txn.start_ts();
                self.transactions.borrow_mut().insert(session, Some(txn));
                Ok(Answer::Timestamp(start_ts))
            }
            Call::Commit(()) => {
                let txn = self.transactions.borrow_mut().remove(&session).flatten().ok_or_else(abandoned)?;
                commit_ts(self.within_limit(txn.commit()).await.map_err(Error::Undetermined)?).map(Answer::Timestamp)
            }
            Call::Split(key) => {
                self.within_limit(self.database.split(key)).await.map_err(Error::Undetermined)??;
                Ok(reply(Reply::Done))
            }
            Call::CollectGarbage(()) => {
                self.within_limit(self.database.collect_garbage()).await.map_err(Error::Failed)?;
                Ok(reply(Reply::Done))
            }
            Call::Measure(number) => {
                let workload =
                    number.try_into().map_err(|_| Error::Invalid(format!("there is no workload {number}")))?;
                Ok(Answer::Samples(self.measure(workload).await))
            }
            Call::Status(()) => Ok(Answer::Status(self.status())),
        }
    }

    async fn execute(&self, session: Id, command: Command) -> Result<Reply, Error> {
        let open = self.transactions.borrow_mut().get_mut(&session).map(Option::take);
        let Some(txn) = open else { return self.raw(command, CALL_LIMIT).await };
        let mut txn = txn.ok_or_else(abandoned)?;
        let result = self.within_limit(execute_in(&mut txn, command)).await.map_err(Error::Failed)?;
        self.transactions.borrow_mut().insert(session, Some(txn));
        result
    }

    pub(super) async fn within_limit<T>(&self, call: impl Future<Output = T>) -> Result<T, String> {
        let result = self.database.timeout(CALL_LIMIT, call).await;
        result.ok_or_else(|| format!("no result in {CALL_LIMIT:?}; `regions` shows whether each region has a leader"))
    }

    fn status(&self) -> Status {
        let status = self.database.status();
        let is_complete = status.covers_all_keys();
        let describe =
            |key: &[u8], unbounded: &str| if key.is_empty() { unbounded.to_owned() } else { describe_boundary(key) };
        let regions =
            status.regions.into_iter().map(|design_stack::RegionStatus { region, leader, term, .. }| RegionStatus {
                id: region.id,
                start: describe(&region.start, "start"),
                end: describe(&region.end, "end"),
                stores: region.peers.iter().map(|peer| peer.store).collect(),
                leader,
                term,
            });
        let live_stores = status.stores.iter().filter(|store| store.is_up).map(|store| store.id);
        Status { live_stores: live_stores.collect(), regions: regions.collect(), is_complete }
    }
}

async fn execute_in(txn: &mut Txn, command: Command) -> Result<Reply, Error> {
    Ok(match command {
        Command::Get { key } => Reply::Value(txn.get(key).await?),
        Command::Put { key, value } => txn.put(key, value).map(|()| Reply::Done)?,
        Command::Delete { key } => txn.delete(key).map(|()| Reply::Done)?,
        Command::Scan { start, end, limit } => {
            Reply::Pairs(txn.scan(KeyRange { start, end: (!end.is_empty()).then_some(end) }, limit).await?)
        }
        Command::CompareAndSwap { .. } => {
            return Err(Error::Invalid("`cas` is for raw keys; in a transaction, use `get` and `put`".to_owned()));
        }
    })
}

pub fn commit_ts(outcome: Outcome) -> Result<u64, Error> {
    match outcome {
        Outcome::Committed(commit_ts) => Ok(commit_ts),
        Outcome::Aborted => Err(Error::Failed("the transaction aborted; run it again".to_owned())),
        Outcome::Undetermined => Err(Error::Undetermined("the commit got no response".to_owned())),
    }
}

fn abandoned() -> Error {
    Error::Failed("the transaction was rolled back after a timeout".to_owned())
}
