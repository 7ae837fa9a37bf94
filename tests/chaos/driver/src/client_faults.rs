//! The faults between a client and the cluster.
//!
//! Owned by one fault. Invariant: a stalled client changes no register and no account.

use std::any::Any;
use std::time::Duration;

use chaos::{SeededRng, bank};
use futures_util::{StreamExt, stream};
use kv_types::codec::encode_bound;
use proto::kvrpcpb::{BatchRollbackRequest, RawGetRequest};
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use test_cluster::proxy::{Direction, Proxy};
use test_cluster::{Cluster, rpc};
use tokio::time::sleep;

use crate::{Result, connect};

const LOSS_BURSTS: usize = 4;
/// Together, the responses exceed a stream's window.
const UNREAD_VALUES: usize = 128;
const VALUE_BYTES: usize = 64 << 10;
/// The writes that queue for each account's latch.
const QUEUED_WRITES: usize = 20;

/// Loses the load's packets for long enough that it gives up its connections. Their data then arrives late.
pub async fn lose_packets(proxy: &Proxy, rng: &mut SeededRng) {
    for _ in 0..LOSS_BURSTS {
        proxy.hold(if rng.chance(500) { Direction::Requests } else { Direction::Responses });
        sleep(Duration::from_millis(rng.within(2_000..=7_000))).await;
        proxy.release();
        sleep(Duration::from_millis(1_500)).await;
    }
}

/// Sends large reads and contended writes for all accounts, and reads no response while the result exists. A frozen
/// client does not respond to pings either.
pub async fn stall(cluster: &Cluster, is_frozen: bool) -> Result<Vec<Box<dyn Any>>> {
    let (client, mut stalled) = (connect(cluster).await?, Vec::<Box<dyn Any>>::new());
    for account in bank::keys() {
        // As a raw key, the encoding is in the account's region.
        let key = encode_bound(&account);
        client.raw().put_with_ttl(key.clone(), vec![0; VALUE_BYTES], 60).await?;
        let (located, mut commands) = (cluster.locate(&key).await, Vec::new());
        for _ in 0..QUEUED_WRITES {
            let (context, start_version) = (Some(located.context()), client.transactions().snapshot().await?.ts());
            let keys = vec![account.clone()];
            commands.push(Cmd::BatchRollback(BatchRollbackRequest {
                context,
                start_version,
                keys,
                ..Default::default()
            }));
        }
        let read = RawGetRequest { context: Some(located.context()), key, ..Default::default() };
        commands.extend(vec![Cmd::RawGet(read); UNREAD_VALUES]);
        let (request_ids, requests) = (0..).zip(commands.into_iter().map(|cmd| Request { cmd: Some(cmd) })).unzip();
        let messages = stream::iter([BatchCommandsRequest { requests, request_ids, ..Default::default() }]);

        let proxy = Proxy::start(located.address.clone()).await;
        let mut store = rpc::store_client(proxy.addr()).await?;
        let mut responses = store.batch_commands(messages.chain(stream::pending())).await?.into_inner();
        responses.message().await?;
        if is_frozen {
            proxy.cut(&[std::process::id()]);
        }
        stalled.push(Box::new((responses, store, proxy)));
    }
    Ok(stalled)
}
