//! Executes each request of TiKV's raw API as commands of the store.
//!
//! Invariant: an option that the store cannot honour is refused by name, before anything is written. A request with
//! several keys is not atomic, as in TiKV when they are in several regions.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use proto::errorpb;
use proto::kvrpcpb::{self, Context, KvPair};
use store_interface::{Command, Reply};

use super::pd::BOUNDARY;
use crate::gateway::Handle;
use crate::gateway::api::Error;
use crate::net::grpc::Message;

/// The commands of one request that run at once.
const CONCURRENCY: usize = 128;

pub trait RawRequest: Message {
    type Response: Message;

    fn execute(self, call: &Call) -> impl Future<Output = Result<Self::Response, Error>> + Send;

    fn region_error(error: errorpb::Error) -> Self::Response;

    /// A response that the client passes to its caller without a retry. The default is for reads whose response has no
    /// error field that clients check: it uses the one region error that they treat as final.
    fn final_error(message: String) -> Self::Response {
        Self::region_error(errorpb::Error {
            message,
            raft_entry_too_large: Some(Default::default()),
            ..Default::default()
        })
    }
}

/// Names the response of a [`RawRequest`], and its field for final errors if it has one.
macro_rules! response {
    ($name:ident $(, $field:ident)?) => {
        type Response = kvrpcpb::$name;

        fn region_error(error: errorpb::Error) -> Self::Response {
            kvrpcpb::$name { region_error: Some(error), ..Default::default() }
        }

        $(fn final_error(message: String) -> Self::Response {
            kvrpcpb::$name { $field: message, ..Default::default() }
        })?
    };
}

impl RawRequest for kvrpcpb::RawGetRequest {
    response!(RawGetResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        let value = call.value(Command::Get { key: self.key }).await?;
        Ok(Self::Response { not_found: value.is_none(), value: value.unwrap_or_default(), ..Default::default() })
    }
}

impl RawRequest for kvrpcpb::RawBatchGetRequest {
    response!(RawBatchGetResponse);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        let mut pairs = Vec::new();
        for keys in self.keys.chunks(CONCURRENCY) {
            let values = try_join_all(keys.iter().map(|key| call.value(Command::Get { key: key.clone() }))).await?;
            pairs.extend(keys.iter().zip(values).filter_map(|(key, value)| Some(pair(key.clone(), value?))));
        }
        Ok(Self::Response { pairs, region_error: None })
    }
}

impl RawRequest for kvrpcpb::RawPutRequest {
    response!(RawPutResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        refuse_if(self.ttl != 0, "TTL")?;
        call.run(Command::Put { key: self.key, value: self.value }).await?;
        Ok(Default::default())
    }
}

impl RawRequest for kvrpcpb::RawBatchPutRequest {
    response!(RawBatchPutResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        refuse_if(self.ttl != 0 || self.ttls.iter().any(|ttl| *ttl != 0), "TTL")?;
        // The puts run concurrently, so keep only the last value of a repeated key.
        let pairs = BTreeMap::from_iter(self.pairs.into_iter().map(|pair| (pair.key, pair.value)));
        call.write_all(pairs.into_iter().map(|(key, value)| Command::Put { key, value }).collect()).await?;
        Ok(Default::default())
    }
}

impl RawRequest for kvrpcpb::RawDeleteRequest {
    response!(RawDeleteResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        call.run(Command::Delete { key: self.key }).await?;
        Ok(Default::default())
    }
}

impl RawRequest for kvrpcpb::RawBatchDeleteRequest {
    response!(RawBatchDeleteResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        call.write_all(self.keys.into_iter().map(|key| Command::Delete { key }).collect()).await?;
        Ok(Default::default())
    }
}

impl RawRequest for kvrpcpb::RawDeleteRangeRequest {
    response!(RawDeleteRangeResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        let pairs = call.scan(self.start_key, self.end_key, usize::MAX).await?;
        call.write_all(pairs.into_iter().map(|(key, _)| Command::Delete { key }).collect()).await?;
        Ok(Default::default())
    }
}

impl RawRequest for kvrpcpb::RawScanRequest {
    response!(RawScanResponse);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        refuse_if(self.reverse, "reverse scans")?;
        let pairs = call.scan(self.start_key, self.end_key, self.limit as usize).await?;
        let kvs = pairs.into_iter().map(|(key, value)| pair(key, if self.key_only { Bytes::new() } else { value }));
        Ok(Self::Response { kvs: kvs.collect(), region_error: None })
    }
}

impl RawRequest for kvrpcpb::RawCasRequest {
    response!(RawCasResponse, error);

    async fn execute(self, call: &Call) -> Result<Self::Response, Error> {
        check_options(&self.context, &self.cf)?;
        refuse_if(self.ttl != 0, "TTL")?;
        refuse_if(self.delete, "compare-and-delete")?;
        let expected = (!self.previous_not_exist).then_some(self.previous_value);
        let swap = Command::CompareAndSwap { key: self.key, expected: expected.clone(), value: self.value };
        let previous = call.value(swap).await?;
        Ok(Self::Response {
            succeed: previous == expected,
            previous_not_exist: previous.is_none(),
            previous_value: previous.unwrap_or_default(),
            ..Default::default()
        })
    }
}

impl RawRequest for kvrpcpb::RawGetKeyTtlRequest {
    response!(RawGetKeyTtlResponse, error);

    async fn execute(self, _: &Call) -> Result<Self::Response, Error> {
        Err(unsupported("TTL"))
    }
}

impl RawRequest for kvrpcpb::RawChecksumRequest {
    response!(RawChecksumResponse);

    async fn execute(self, _: &Call) -> Result<Self::Response, Error> {
        Err(unsupported("checksums"))
    }
}

/// One request's access to the store.
pub struct Call {
    pub gateway: Handle,
    pub deadline: Instant,
}

impl Call {
    async fn run(&self, command: Command) -> Result<Reply, Error> {
        self.gateway.raw(command, self.deadline).await
    }

    async fn value(&self, command: Command) -> Result<Option<Bytes>, Error> {
        match self.run(command).await? {
            Reply::Value(value) => Ok(value),
            reply => Err(Error::Undetermined(format!("the store replied {reply:?} instead of a value"))),
        }
    }

    /// Stops at the end of the region that the client sees, since the client continues from there.
    async fn scan(&self, start: Bytes, end: Bytes, limit: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let end = if start < BOUNDARY && (end.is_empty() || end > BOUNDARY) { BOUNDARY } else { end };
        match self.run(Command::Scan { start, end, limit }).await? {
            Reply::Pairs(pairs) => Ok(pairs),
            reply => Err(Error::Invalid(format!("the store replied {reply:?} to a scan"))),
        }
    }

    async fn write_all(&self, commands: Vec<Command>) -> Result<(), Error> {
        let mut results = Vec::new();
        for chunk in commands.chunks(CONCURRENCY) {
            results.extend(join_all(chunk.iter().map(|command| self.run(command.clone()))).await);
            combine(&results)?;
        }
        Ok(())
    }
}

/// Several writes have had no effect only if none of them has.
fn combine(results: &[Result<Reply, Error>]) -> Result<(), Error> {
    let Some(error) = results.iter().find_map(|result| result.as_ref().err()) else { return Ok(()) };
    let has_effect = results.iter().any(|result| matches!(result, Ok(_) | Err(Error::Undetermined(_))));
    Err(match error {
        Error::Invalid(reason) | Error::Failed(reason) if has_effect => {
            Error::Undetermined(format!("the request stopped after some of its keys: {reason}"))
        }
        error => error.clone(),
    })
}

fn check_options(context: &Option<Context>, column_family: &str) -> Result<(), Error> {
    refuse_if(context.as_ref().is_some_and(|context| context.api_version != 0), "API versions other than V1")?;
    refuse_if(!matches!(column_family, "" | "default"), "column families")
}

fn refuse_if(is_requested: bool, feature: &str) -> Result<(), Error> {
    if is_requested { Err(unsupported(feature)) } else { Ok(()) }
}

fn unsupported(feature: &str) -> Error {
    Error::Invalid(format!("my-cluster does not support {feature}"))
}

fn pair(key: Bytes, value: Bytes) -> KvPair {
    KvPair { key, value, ..KvPair::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_safe_to_retry_only_if_none_of_it_was_written() {
        let failed = || Err(Error::Failed(String::new()));
        assert!(matches!(combine(&[failed(), failed()]), Err(Error::Failed(_))));
        for other in [Ok(Reply::Done), Err(Error::Undetermined(String::new()))] {
            assert!(matches!(combine(&[failed(), other]), Err(Error::Undetermined(_))));
        }
    }
}
