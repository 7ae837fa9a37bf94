//! The store as TinySQL knows it, which speaks to TinyKV's `tinykvpb.TinyKv`.
//!
//! Nearly all of its calls are those of `tikvpb.Tikv` byte for byte, and go there under that name (`server/src/node/dispatch.rs`). The two here say the same
//! with other numbers.

use std::sync::Arc;

use proto::kvrpcpb::{self, Op, PrewriteRequest, PrewriteResponse};
use proto::tinykvpb::tinykv_server::TinyKv;
use proto::tinykvpb::{CheckTxnStatusRequest, CheckTxnStatusResponse};
use storage::kv::AnyStorage;
use tonic::{Request, Response, Status};

use super::RpcResult;
use super::answers::{AnswerMemory, Unsent};
use super::txn::TxnCommands;

/// See the module.
pub struct TinySql<S> {
    txn: TxnCommands<S>,
    answers: Arc<AnswerMemory>,
}

impl<S: AnyStorage> TinySql<S> {
    /// The same commands under their other name.
    pub fn new(txn: TxnCommands<S>, answers: Arc<AnswerMemory>) -> Self {
        Self { txn, answers }
    }
}

/// Describes the key error of a status check, which TinySQL's response has no field for.
fn cause(error: &kvrpcpb::KeyError) -> &str {
    if error.primary_mismatch.is_some() {
        return "the key is not the transaction's primary";
    }
    if error.txn_not_found.is_some() {
        return "the transaction was not found";
    }
    [error.abort.as_str(), error.retryable.as_str()]
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or("unexpected key error")
}

#[tonic::async_trait]
impl<S: AnyStorage> TinyKv for TinySql<S> {
    async fn kv_prewrite(&self, request: Request<PrewriteRequest>) -> RpcResult<PrewriteResponse> {
        const ROLLBACK: i32 = 2;
        const LOCK: i32 = 3;
        let (room, mut prewrite) = (self.answers.room(request.remote_addr()), request.into_inner());
        for mutation in &mut prewrite.mutations {
            mutation.op = match mutation.op {
                ROLLBACK => Op::Rollback as i32,
                LOCK => Op::Lock as i32,
                same => same,
            };
        }
        Ok(Unsent::response(self.txn.run(prewrite, &room).await, room))
    }

    async fn kv_check_txn_status(&self, request: Request<CheckTxnStatusRequest>) -> RpcResult<CheckTxnStatusResponse> {
        let room = self.answers.room(request.remote_addr());
        let CheckTxnStatusRequest { context, primary_key, lock_ts, current_ts } = request.into_inner();
        // In TinyKV a transaction that nothing is known of is rolled back at once.
        let rollback_if_not_exist = true;
        let request = kvrpcpb::CheckTxnStatusRequest {
            context,
            primary_key,
            lock_ts,
            current_ts,
            rollback_if_not_exist,
            ..Default::default()
        };
        let answer = self.txn.run(request, &room).await;
        match answer.error {
            Some(error) => Err(Status::internal(format!("cannot check the transaction's status: {}", cause(&error)))),
            None => Ok(Response::new(CheckTxnStatusResponse {
                region_error: answer.region_error,
                lock_ttl: answer.lock_ttl,
                commit_version: answer.commit_version,
                action: answer.action,
            })),
        }
    }
}
