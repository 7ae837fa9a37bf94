//! The etcd workload: writers contend for a few keys through all schedulers, and a watcher follows each scheduler.
//!
//! Owned by the run. Invariant: a write counts as failed whenever its error claims so, which tests that claim.

use std::time::Duration;

use bytes::Bytes;
use chaos::{Error, Load};
use futures_util::{StreamExt, stream};
use proto::client::Carrier;
use proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use proto::etcdserverpb::response_op::Response::{ResponsePut, ResponseRange};
use proto::etcdserverpb::{self as pb, compare, kv_client::KvClient, watch_client::WatchClient};
use tokio::sync::watch::Sender;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use crate::Result;
use crate::revisions::{Entry, Event, History, PREFIX, Request, Response};

const WRITERS: usize = 32;
const KEYS: u64 = 16;
/// All writers start their rounds together, so that they share commits although the average load is low.
const ROUND: Duration = Duration::from_millis(150);
/// Half of the writers soon try the next leader. The others outwait a fault, for the deposed leader's response.
const TIMEOUTS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
const NOT_APPLIED: [&str; 2] = ["etcdserver: leader changed", "etcdserver: no leader"];
/// Of each kind of response.
const MIN_RESPONSES: usize = 50;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Etcd {
    history: Sender<History>,
    /// They outlive the load, until they have its last revision. One ends only with a violation.
    watchers: JoinSet<String>,
}

impl Etcd {
    pub async fn start(load: &mut Load, schedulers: &[String]) -> Result<Self> {
        let (history, mut watchers, start) = (Sender::new(History::default()), JoinSet::new(), Instant::now());
        let urls: Vec<_> = schedulers.iter().map(|address| format!("http://{address}")).collect();
        for (number, url) in urls.iter().enumerate() {
            watchers.spawn(watch(number, url.clone(), history.clone()));
        }
        let (reads, writes) = (load.workload("etcd reads"), load.workload("etcd writes"));
        for id in 0..WRITERS {
            let mut client = KvClient::connect(urls[id % urls.len()].clone()).await?;
            let (history, reads, writes) = (history.clone(), reads.clone(), writes.clone());
            let (mut rng, mut rounds) = (load.rng(&format!("etcd {id}")), interval_at(start, ROUND));
            rounds.set_missed_tick_behavior(MissedTickBehavior::Skip);
            load.spawn(async move {
                for round in 0..=u64::MAX {
                    rounds.tick().await;
                    let (key, value) = (format!("{PREFIX}{}", rng.below(KEYS)), format!("{id}-{round}"));
                    let request = match rng.below(5) {
                        0 => Request::Delete,
                        1 | 2 => Request::Put(value),
                        _ => match reads.measure(call(&mut client, id, &history, &key, Request::Get)).await {
                            Some(read) => Request::Swap(read.found.map_or(0, |entry| entry.modified), value),
                            None => continue,
                        },
                    };
                    writes.measure(call(&mut client, id, &history, &key, request)).await;
                }
            });
        }
        Ok(Self { history, watchers })
    }

    /// Checks the history, once the load has finished.
    pub async fn finish(mut self, expects_failover: bool) -> Result<String> {
        let (newest, count, mut changes) =
            (self.history.borrow().newest(), self.watchers.len(), self.history.subscribe());
        let lagging = |history: &History| (0..count).map(|it| (it, history.position(it))).find(|it| it.1 < newest);
        tokio::select! {
            biased;
            Some(violation) = self.watchers.join_next() => return Err(violation?.into()),
            _ = timeout(CATCH_UP_TIMEOUT, changes.wait_for(|history| lagging(history).is_none())) => {}
        }
        let history = self.history.borrow();
        if let Some((watcher, position)) = lagging(&history) {
            return Err(format!("watcher {watcher} stopped at revision {position} of {newest}").into());
        }
        Ok(history.check(MIN_RESPONSES, 1 + usize::from(expects_failover))?)
    }
}

/// Executes a request, and adds it to the history.
async fn call(
    client: &mut KvClient<impl Carrier>,
    writer: usize,
    history: &Sender<History>,
    key: &str,
    request: Request,
) -> Result<Response, Error> {
    let mut id = 0;
    history.send_modify(|history| id = history.invoke(key.to_owned(), request.clone()));
    let key = Bytes::from(key.to_owned());
    let get = pb::RangeRequest { key: key.clone(), ..Default::default() };
    let put =
        |value: String| pb::PutRequest { key: key.clone(), value: value.into(), prev_kv: true, ..Default::default() };
    let send = async {
        match request {
            Request::Get => client.range(get).await.map(|it| it.map(|mut it| (it.header, it.kvs.pop(), false))),
            Request::Put(value) => client.put(put(value)).await.map(|it| it.map(|it| (it.header, it.prev_kv, true))),
            Request::Delete => {
                let request = pb::DeleteRangeRequest { key: key.clone(), prev_kv: true, ..Default::default() };
                client
                    .delete_range(request)
                    .await
                    .map(|it| it.map(|mut it| (it.header, it.prev_kvs.pop(), it.deleted > 0)))
            }
            Request::Swap(expected, value) => {
                let (target, operand) =
                    (compare::CompareTarget::Mod.into(), compare::TargetUnion::ModRevision(expected));
                let compare =
                    vec![pb::Compare { key: key.clone(), target, target_union: Some(operand), ..Default::default() }];
                let [success, failure] =
                    [RequestPut(put(value)), RequestRange(get)].map(|it| vec![pb::RequestOp { request: Some(it) }]);
                let found = |responses: &mut Vec<pb::ResponseOp>| match responses.pop()?.response? {
                    ResponsePut(put) => put.prev_kv,
                    ResponseRange(mut range) => range.kvs.pop(),
                    other => panic!("a swap returned {other:?}"),
                };
                let response = client.txn(pb::TxnRequest { compare, success, failure }).await;
                response.map(|it| it.map(|mut it| (it.header, found(&mut it.responses), it.succeeded)))
            }
        }
    };
    let outcome = match timeout(TIMEOUTS[writer % 2], send).await {
        Ok(Ok(response)) => {
            let (header, found, has_written) = response.into_inner();
            let pb::ResponseHeader { revision, raft_term: term, .. } = header.expect("a header");
            Ok(Response { revision, term, found: found.map(entry), has_written })
        }
        Ok(Err(status)) if NOT_APPLIED.contains(&status.message()) => Err(Error::Failed(status.message().to_owned())),
        Ok(Err(status)) => Err(Error::Undetermined(status.to_string())),
        Err(elapsed) => Err(Error::Undetermined(elapsed.to_string())),
    };
    history.send_modify(|history| history.complete(id, outcome.clone()));
    outcome
}

/// Watches all keys, since the cluster's own records take revisions too, and resumes whenever the stream breaks.
async fn watch(number: usize, url: String, history: Sender<History>) -> String {
    loop {
        let (key, start_revision) = (Bytes::from_static(&[0]), history.borrow().position(number) + 1);
        let create =
            pb::WatchCreateRequest { range_end: key.clone(), key, start_revision, prev_kv: true, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
        let requests = stream::iter([request]).chain(stream::pending());
        if let Ok(client) = WatchClient::connect(url.clone()).await
            && let Ok(mut responses) = client.max_decoding_message_size(usize::MAX).watch(requests).await
        {
            while let Ok(Some(response)) = responses.get_mut().message().await {
                if response.canceled {
                    return format!("watcher {number} was cancelled: {response:?}");
                }
                let (events, mut result) = (Vec::from_iter(response.events.into_iter().map(event)), Ok(()));
                history.send_modify(|history| result = history.receive(number, &events));
                if let Err(violation) = result {
                    return format!("watcher {number}: {violation}");
                }
            }
        }
        sleep(ROUND).await;
    }
}

fn event(event: pb::Event) -> Event {
    let (is_put, pair) = (event.r#type == pb::event::EventType::Put as i32, event.kv.expect("an event's key"));
    let (key, revision) = (pair.key.escape_ascii().to_string(), pair.mod_revision);
    Event { key, revision, entry: is_put.then(|| entry(pair)), previous: event.prev_kv.map(entry) }
}

fn entry(pair: pb::KeyValue) -> Entry {
    let value = pair.value.escape_ascii().to_string();
    Entry { value, created: pair.create_revision, modified: pair.mod_revision, version: pair.version }
}
