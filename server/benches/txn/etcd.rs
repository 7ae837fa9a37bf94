//! etcd's transaction with one comparison: "put, if the key is there". `proto` has the few calls that our scheduler answers, and this is none.

use bytes::Bytes;
use prost::Message;
use proto::codec::{Codec, Incoming, Outgoing};
use proto::etcdserverpb::PutRequest;
use tonic::client::Grpc;
use tonic::codec::EncodeBuf;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// `Compare.CompareResult.NOT_EQUAL`
const NOT_EQUAL: i32 = 3;
/// `Compare.CompareTarget.CREATE`: the revision in which the key was made; 0 if it is not there.
const CREATED: i32 = 1;

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<Operation>,
}

#[derive(Clone, PartialEq, Message)]
struct Compare {
    #[prost(int32, tag = "1")]
    result: i32,
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    #[prost(int64, optional, tag = "5")]
    create_revision: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct Operation {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

impl Outgoing for TxnRequest {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}

impl Incoming for TxnResponse {
    fn read(bytes: Bytes) -> Result<Self, Status> {
        Self::decode(bytes).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Puts `value` if `key` is there.
pub async fn compare_and_put(channel: &Channel, key: Bytes, value: Bytes) -> Result<(), String> {
    let compare = Compare { result: NOT_EQUAL, target: CREATED, key: key.clone(), create_revision: Some(0) };
    let put = Some(PutRequest { key, value, ..Default::default() });
    let request = TxnRequest { compare: vec![compare], success: vec![Operation { put }] };
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.map_err(|error| error.to_string())?;
    let path = PathAndQuery::from_static("/etcdserverpb.KV/Txn");
    let answer = grpc.unary(Request::new(request), path, Codec::<TxnRequest, TxnResponse>::default()).await;
    match answer.map_err(|status| status.to_string())?.into_inner().succeeded {
        true => Ok(()),
        false => Err("a preloaded key is missing".to_owned()),
    }
}
