//! Reports an unknown outcome in the form that the client understands.
//!
//! Commands report it as the region error `UndeterminedResult`, like TiKV. But client-rust, and client-go before May
//! 2025, retry that like any region error, and report a plain failure if the retries run out. After an RPC error,
//! client-go considers a commit undetermined, and client-rust at least reports an error that is not a key error. So the
//! form depends on the gRPC library that the request names:
//!
//! | Request | grpc-go | tonic | grpc-java | Other |
//! |---|---|---|---|---|
//! | unary prewrite or commit | `UNAVAILABLE` | `UNAVAILABLE` | region error | region error |
//! | the same in a batch | empty response | region error | region error | region error |
//! | compare-and-swap | text | text and region error | text and `RaftEntryTooLarge` | text |
//!
//! Owner: each request. Invariant: no official client gets a response after which it repeats a compare-and-swap.

use proto::errorpb;
use proto::kvrpcpb::RawCasResponse;
use proto::tikvpb::batch_commands_response::response::Cmd;
use storage::txn::TxnResponse;
use tonic::{Request, Status};

use super::region_error::Failure;

/// The gRPC library of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientLibrary {
    /// client-go, TiDB and TinySQL.
    Go,
    /// client-rust, which sends no batches, and this project's client.
    Tonic,
    Java,
    Other,
}

impl ClientLibrary {
    pub(super) fn of<T>(request: &Request<T>) -> Self {
        let agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        // The first one counts, because a forwarding store appends its own.
        let library = agent.split(' ').find_map(|product| match product {
            _ if product.starts_with("grpc-go/") => Some(Self::Go),
            _ if product.starts_with("tonic/") => Some(Self::Tonic),
            _ if product.starts_with("grpc-java") => Some(Self::Java),
            _ => product.starts_with("grpc-").then_some(Self::Other),
        });
        library.unwrap_or(Self::Other)
    }

    /// The result of a unary prewrite or commit.
    pub(super) fn unary<A: TxnResponse>(self, response: A) -> Result<A, Status> {
        match response.region_error() {
            Some(error) if matches!(self, Self::Go | Self::Tonic) && is_undetermined(error) => {
                Err(Status::unavailable(&error.message))
            }
            _ => Ok(response),
        }
    }

    /// The response to a command in a batch. client-go takes an empty one for an RPC error of that command alone.
    pub(super) fn batched(self, response: Cmd) -> Option<Cmd> {
        let error = match &response {
            Cmd::Prewrite(response) => response.region_error(),
            Cmd::Commit(response) => response.region_error(),
            _ => None,
        };
        (self != Self::Go || !error.is_some_and(is_undetermined)).then_some(response)
    }

    /// client-go repeats whatever has a region error. client-rust looks at the text first. client-java repeats after
    /// any text, and after every region error but one.
    pub(super) fn compare_and_swap(self, mut response: RawCasResponse) -> RawCasResponse {
        let hidden = response.region_error.take_if(|error| self != Self::Tonic && is_undetermined(error));
        if let Some(error) = hidden.filter(|_| self == Self::Java) {
            response.region_error = Some(Failure::Text(error.message).region_error());
        }
        response
    }
}

pub(super) fn is_undetermined(error: &errorpb::Error) -> bool {
    error.undetermined_result.is_some()
}
