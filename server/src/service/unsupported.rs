//! The responses to commands of TiKV that stores do not implement.
//!
//! client-go takes every gRPC error and every empty response for a network failure, and retries for up to 40 seconds.
//! So the error goes into the command's own response message, in the field that the client reports at once.

use bytes::Bytes;
use prost::Message;
use proto::codec::{Incoming, Outgoing};
use proto::kvrpcpb::KeyError;
use tonic::Status;
use tonic::codec::EncodeBuf;

use super::region_error::Failure;

/// One such command.
pub(super) struct Unsupported {
    /// The name of its RPC.
    rpc: &'static str,
    /// Its field number in `BatchCommands`, if it has one.
    number: Option<u32>,
    error_field: ErrorField,
    remedy: &'static str,
}

/// Where a response has its error.
#[derive(Clone, Copy)]
enum ErrorField {
    /// A `KeyError` in field 2.
    Key,
    /// A string in field 2.
    Text,
    /// `other_error` of a coprocessor response.
    Coprocessor,
    /// The response has no fields: the request is a hint that a store may drop.
    None,
}

const NO_PIPELINING: &str = "turn pipelined transactions off in the client";

static COMMANDS: [Unsupported; 6] = [
    Unsupported { rpc: "KvFlush", number: Some(37), error_field: ErrorField::Key, remedy: NO_PIPELINING },
    Unsupported { rpc: "KvBufferBatchGet", number: Some(38), error_field: ErrorField::Key, remedy: NO_PIPELINING },
    Unsupported { rpc: "BroadcastTxnStatus", number: Some(40), error_field: ErrorField::None, remedy: NO_PIPELINING },
    Unsupported { rpc: "KvImport", number: Some(5), error_field: ErrorField::Text, remedy: "use transactions" },
    Unsupported { rpc: "RawCoprocessor", number: Some(34), error_field: ErrorField::Text, remedy: "use RawScan" },
    Unsupported {
        rpc: "CoprocessorStream",
        number: None,
        error_field: ErrorField::Coprocessor,
        remedy: "use Coprocessor",
    },
];

/// The error fields of all these responses.
#[derive(Message)]
pub(super) struct Rejection {
    #[prost(message, optional, tag = "1")]
    region_error: Option<proto::errorpb::Error>,
    #[prost(bytes = "bytes", tag = "2")]
    error: Bytes,
    #[prost(string, tag = "4")]
    other_error: String,
}

impl Unsupported {
    /// The command that this RPC of `tikvpb.Tikv` carries.
    pub fn of_rpc(name: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|command| command.rpc == name)
    }

    /// Its response.
    pub fn reject(&self) -> Rejection {
        let text = format!("{} is not supported by this server; {}", self.rpc, self.remedy);
        let empty = Rejection::default();
        match self.error_field {
            ErrorField::Key => {
                Rejection { error: KeyError { abort: text, ..Default::default() }.encode_to_vec().into(), ..empty }
            }
            ErrorField::Text => Rejection { error: text.into(), ..empty },
            ErrorField::Coprocessor => Rejection { other_error: text, ..empty },
            ErrorField::None => empty,
        }
    }
}

/// The encoded response to the member `number` of `BatchCommands`.
pub(super) fn reject_in_batch(number: u32) -> Bytes {
    let rejection = match COMMANDS.iter().find(|command| command.number == Some(number)) {
        Some(command) => command.reject(),
        // A command of a later protocol. By kvproto's convention, field 1 of its response is the region error.
        None => {
            let text =
                format!("command {number} of BatchCommands is not supported by this server; use an older client");
            Rejection { region_error: Some(Failure::Text(text).region_error()), ..Default::default() }
        }
    };
    rejection.encode_to_vec().into()
}

impl Outgoing for Rejection {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}

/// A request whose content does not matter.
pub(super) struct Unread;

impl Incoming for Unread {
    fn read(_bytes: Bytes) -> Result<Self, Status> {
        Ok(Self)
    }
}
