//! The kinds of reads.

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::kvrpcpb::{Context, RawBatchGetRequest, RawScanRequest};
use proto::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::batched::Batched;
use crate::common::load::{Client, PRELOADED_KEYS, Random, key};
use crate::common::target::Target;

/// Pairs of a batch get and of a scan.
const PAIRS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// A call that does nothing.
    Empty,
    Get,
    /// The same, where clients share messages.
    GetTogether,
    /// The same where no leader has a lease.
    GetAfterARound,
    /// The same while other clients put as fast as they can.
    GetBesidePuts,
    BatchGet,
    Scan,
    Etcd,
    /// Without asking the other members.
    EtcdSerializable,
    EtcdBesidePuts,
}

impl Work {
    pub const ALL: [Self; 10] = [
        Self::Empty,
        Self::Get,
        Self::GetTogether,
        Self::GetAfterARound,
        Self::GetBesidePuts,
        Self::BatchGet,
        Self::Scan,
        Self::Etcd,
        Self::EtcdSerializable,
        Self::EtcdBesidePuts,
    ];

    pub fn is_of_etcd(self) -> bool {
        matches!(self, Self::Etcd | Self::EtcdSerializable | Self::EtcdBesidePuts)
    }

    pub fn is_beside_puts(self) -> bool {
        matches!(self, Self::GetBesidePuts | Self::EtcdBesidePuts)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty call",
            Self::Get => "get",
            Self::GetTogether => "get, BatchCommands",
            Self::GetAfterARound => "get without leases",
            Self::GetBesidePuts => "get beside puts",
            Self::BatchGet => "batch get, 100 keys",
            Self::Scan => "scan, 100 pairs",
            Self::Etcd => "etcd: get",
            Self::EtcdSerializable => "etcd: serializable get",
            Self::EtcdBesidePuts => "etcd: get beside puts",
        }
    }
}

/// A connection, and what is asked through it.
#[derive(Clone)]
pub enum Reader {
    Empty(HealthClient<Channel>),
    Key(Target),
    Serializable(KvClient<Channel>),
    Together(Batched),
    Keys(TikvClient<Channel>, Box<Context>),
    Range(TikvClient<Channel>, Box<Context>),
}

impl Client for Reader {
    async fn work(&mut self, random: &mut Random) -> Result<(), String> {
        let found = match self {
            Reader::Empty(client) => {
                let answer = client.check(HealthCheckRequest::default()).await;
                return answer.map(drop).map_err(|status| status.to_string());
            }
            Reader::Key(target) => return target.get(key(random.below(PRELOADED_KEYS))).await,
            Reader::Serializable(client) => {
                let key = key(random.below(PRELOADED_KEYS));
                let answer = client.range(RangeRequest { key, serializable: true, ..Default::default() }).await;
                return answer.map(drop).map_err(|status| status.to_string());
            }
            Reader::Together(stream) => return stream.get(key(random.below(PRELOADED_KEYS))).await,
            Reader::Keys(client, context) => {
                let keys = (0..PAIRS).map(|_| key(random.below(PRELOADED_KEYS))).collect();
                let request = RawBatchGetRequest { context: Some((**context).clone()), keys, ..Default::default() };
                client.raw_batch_get(request).await.map(|answer| answer.into_inner().pairs.len() as u64)
            }
            Reader::Range(client, context) => {
                let start_key = key(random.below(PRELOADED_KEYS - PAIRS));
                let (context, limit) = (Some((**context).clone()), PAIRS as u32);
                let request = RawScanRequest { context, start_key, limit, ..Default::default() };
                client.raw_scan(request).await.map(|answer| answer.into_inner().kvs.len() as u64)
            }
        };
        match found.map_err(|status| status.to_string())? {
            PAIRS => Ok(()),
            found => Err(format!("found {found} of {PAIRS} preloaded pairs")),
        }
    }
}
