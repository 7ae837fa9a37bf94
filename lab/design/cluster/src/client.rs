//! A client of the gateway's [own API](crate::gateway::api).
//!
//! Invariant: it sends no call twice. If a write gets no answer, the error is [`Error::Undetermined`].

use std::time::Duration;

use bytes::Bytes;
use store_interface::{Command, Reply};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::directory::Manifest;
use crate::gateway::CALL_LIMIT;
use crate::gateway::api::{
    Answer, AnswerMessage, Call, CallMessage, Error, Execute, SESSION, Samples, Status, Workload,
};
use crate::member::Member;
use crate::net::grpc;

/// Leaves the gateway time to answer that it has reached its own limit.
const ANSWER_LIMIT: Duration = CALL_LIMIT.saturating_add(Duration::from_secs(2));

#[derive(Clone)]
pub struct Client {
    cluster: u64,
    channel: Channel,
}

impl Client {
    pub fn new(manifest: &Manifest) -> Self {
        Self { cluster: manifest.id, channel: grpc::channel(manifest.address(Member::GATEWAY)) }
    }

    pub async fn session(&self) -> Result<Session, Error> {
        match timeout(ANSWER_LIMIT, grpc::open(self.channel.clone(), SESSION)).await {
            Ok(Ok(stream)) => Ok(Session { cluster: self.cluster, stream: Some(stream), is_in_transaction: false }),
            _ => Err(Error::Failed("the gateway is unreachable".to_owned())),
        }
    }

    /// Reads through every layer, and checks that every region has reported.
    pub async fn probe(&self) -> Result<(), Error> {
        let (mut session, read) = (self.session().await?, Command::Get { key: "probe".into() });
        session.execute(read.clone()).await?;
        session.begin().await?;
        session.execute(read).await?;
        let is_complete = session.status().await?.is_complete;
        if is_complete { Ok(()) } else { Err(Error::Failed("a region has no leader yet".to_owned())) }
    }
}

/// Dropping a session abandons its transaction.
pub struct Session {
    cluster: u64,
    /// `None` after a call without an answer, which could otherwise pass for the answer to the next call.
    stream: Option<(mpsc::Sender<CallMessage>, Streaming<AnswerMessage>)>,
    is_in_transaction: bool,
}

impl Session {
    /// Runs a command in the open transaction, or on the raw keys if there is none.
    pub async fn execute(&mut self, command: Command) -> Result<Reply, Error> {
        let has_effect = !self.is_in_transaction && !matches!(command, Command::Get { .. } | Command::Scan { .. });
        match self.call(Call::Execute(Execute { command: Some(command.into()) }), has_effect).await? {
            Answer::Reply(response) => response.outcome.and_then(|it| it.into_result().ok()).ok_or_else(mismatch),
            _ => Err(mismatch()),
        }
    }

    /// Returns the start timestamp.
    pub async fn begin(&mut self) -> Result<u64, Error> {
        let Answer::Timestamp(start_ts) = self.call(Call::Begin(()), false).await? else { return Err(mismatch()) };
        self.is_in_transaction = true;
        Ok(start_ts)
    }

    /// Returns the commit timestamp.
    pub async fn commit(&mut self) -> Result<u64, Error> {
        self.is_in_transaction = false;
        let Answer::Timestamp(commit_ts) = self.call(Call::Commit(()), true).await? else { return Err(mismatch()) };
        Ok(commit_ts)
    }

    pub async fn split(&mut self, key: Bytes) -> Result<(), Error> {
        self.call(Call::Split(key), true).await.map(drop)
    }

    pub async fn collect_garbage(&mut self) -> Result<(), Error> {
        self.call(Call::CollectGarbage(()), false).await.map(drop)
    }

    pub async fn measure(&mut self, workload: Workload) -> Result<Samples, Error> {
        let Answer::Samples(samples) = self.call(Call::Measure(workload.into()), false).await? else {
            return Err(mismatch());
        };
        Ok(samples)
    }

    pub async fn status(&mut self) -> Result<Status, Error> {
        let Answer::Status(status) = self.call(Call::Status(()), false).await? else { return Err(mismatch()) };
        Ok(status)
    }

    async fn call(&mut self, call: Call, has_effect: bool) -> Result<Answer, Error> {
        let lost = || "the session with the gateway is lost".to_owned();
        let (calls, mut answers) = self.stream.take().ok_or_else(|| Error::Failed(lost()))?;
        calls.send(CallMessage { cluster: self.cluster, call: Some(call) }).await.map_err(|_| Error::Failed(lost()))?;
        let Ok(Ok(Some(AnswerMessage { answer: Some(answer) }))) = timeout(ANSWER_LIMIT, answers.message()).await
        else {
            return Err(if has_effect { Error::Undetermined(lost()) } else { Error::Failed(lost()) });
        };
        self.stream = Some((calls, answers));
        match answer {
            Answer::Invalid(reason) => Err(Error::Invalid(reason)),
            Answer::Failed(reason) => Err(Error::Failed(reason)),
            Answer::Undetermined(reason) => Err(Error::Undetermined(reason)),
            answer => Ok(answer),
        }
    }
}

fn mismatch() -> Error {
    Error::Undetermined("the gateway's answer does not fit the call".to_owned())
}
