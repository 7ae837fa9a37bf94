//! Connects the workloads to the etcd API. Requests go to each scheduler in turn, so followers forward some.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chaos::{Answer, Error, Operation};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use tonic::transport::{Channel, Endpoint};

#[derive(Clone)]
pub struct Etcd {
    clients: Vec<KvClient<Channel>>,
    turn: Arc<AtomicUsize>,
}

impl Etcd {
    pub fn new(schedulers: Vec<String>, timeout: Duration) -> Self {
        let endpoint = |address| Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let client = |address| KvClient::new(endpoint(address).timeout(timeout).connect_lazy());
        Self { clients: schedulers.into_iter().map(client).collect(), turn: Arc::default() }
    }
}

impl chaos::Registers for Etcd {
    async fn execute(&self, operation: Operation) -> Result<Answer, Error> {
        let mut client = self.clients[self.turn.fetch_add(1, Ordering::Relaxed) % self.clients.len()].clone();
        let answer = match operation {
            Operation::Put { key, value } => {
                client.put(PutRequest { key, value, ..Default::default() }).await.map(|_| Answer::Done)
            }
            Operation::Get { key } => {
                let response = client.range(RangeRequest { key, ..Default::default() }).await;
                response.map(|it| Answer::Value(it.into_inner().kvs.pop().map(|pair| pair.value)))
            }
            Operation::Scan { start, end, limit } => {
                let request = RangeRequest { key: start, range_end: end, limit: limit as i64, ..Default::default() };
                let pairs = client.range(request).await.map(|response| response.into_inner().kvs);
                pairs.map(|pairs| Answer::Pairs(pairs.into_iter().map(|pair| (pair.key, pair.value)).collect()))
            }
            other => unreachable!("keys with one writer have no {other}"),
        };
        answer.map_err(|status| Error::Undetermined(status.to_string()))
    }
}
