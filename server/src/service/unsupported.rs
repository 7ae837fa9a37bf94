//! The responses to commands of TiKV that stores do not implement.
//!
//! client-go takes every gRPC error and every empty response for a network failure, and retries for up to 40 seconds.
//! So the error goes into the command's own response message, in the field that the client reports at once.

use bytes::{BufMut, Bytes};
use prost::Message;
use proto::codec::{Incoming, Outgoing};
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

/// Where a response has its error, by field number.
#[derive(Clone, Copy)]
enum ErrorField {
    /// A string.
    Text(u32),
    /// An `mpp.Error`, whose field 2 is the text.
    Mpp(u32),
}

/// A command that only TiFlash serves.
const fn tiflash(rpc: &'static str, error_field: ErrorField) -> Unsupported {
    Unsupported { rpc, number: None, error_field, remedy: "the cluster has no TiFlash; use Coprocessor" }
}

static COMMANDS: [Unsupported; 9] = [
    Unsupported { rpc: "KvImport", number: Some(5), error_field: ErrorField::Text(2), remedy: "use transactions" },
    Unsupported { rpc: "RawCoprocessor", number: Some(34), error_field: ErrorField::Text(2), remedy: "use RawScan" },
    Unsupported { rpc: "CoprocessorStream", number: None, error_field: ErrorField::Text(4), remedy: "use Coprocessor" },
    tiflash("BatchCoprocessor", ErrorField::Text(2)),
    tiflash("DelegateCoprocessor", ErrorField::Text(5)),
    tiflash("DispatchMPPTask", ErrorField::Mpp(1)),
    tiflash("CancelMPPTask", ErrorField::Mpp(1)),
    tiflash("ReportMPPTaskStatus", ErrorField::Mpp(1)),
    tiflash("EstablishMPPConnection", ErrorField::Mpp(2)),
];

/// An encoded response that has nothing but an error.
pub(super) struct Rejection(Vec<u8>);

/// A message with one length-delimited field.
fn field(number: u32, body: Vec<u8>) -> Vec<u8> {
    let mut message = Vec::new();
    prost::encoding::bytes::encode(number, &body, &mut message);
    message
}

impl Unsupported {
    /// The command that this RPC of `tikvpb.Tikv` carries.
    pub fn of_rpc(name: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|command| command.rpc == name)
    }

    /// Its response.
    pub fn reject(&self) -> Rejection {
        let text = format!("{} is not supported by this server; {}", self.rpc, self.remedy).into_bytes();
        Rejection(match self.error_field {
            ErrorField::Text(number) => field(number, text),
            ErrorField::Mpp(number) => field(number, field(2, text)),
        })
    }
}

/// The encoded response to the member `number` of `BatchCommands`.
pub(super) fn reject_in_batch(number: u32) -> Vec<u8> {
    match COMMANDS.iter().find(|command| command.number == Some(number)) {
        Some(command) => command.reject().0,
        // A command of a later protocol. By kvproto's convention, field 1 of its response is the region error.
        None => {
            let text =
                format!("command {number} of BatchCommands is not supported by this server; use an older client");
            field(1, Failure::Text(text).region_error().encode_to_vec())
        }
    }
}

impl Outgoing for Rejection {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        buffer.put_slice(&self.0);
    }
}

/// A request whose content does not matter.
pub(super) struct Unread;

impl Incoming for Unread {
    fn read(_bytes: Bytes) -> Result<Self, Status> {
        Ok(Self)
    }
}
