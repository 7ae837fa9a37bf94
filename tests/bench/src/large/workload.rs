//! Performs the YCSB steps of `tinykv bench` on a [`DataSet`], in a cluster or in etcd.
//!
//! Invariant: a read that returns the wrong number of records is an error.

use futures_util::TryStreamExt;

use super::ycsb::Step;
use crate::common::connection::Connection::{self, Etcd, Own};
use crate::common::data::{DataSet, Kind};
use crate::common::etcd;
use crate::common::load::{Outcome, expect_pairs};

/// A prime that spreads the popular records over the whole key range.
const SCRAMBLE: u64 = 2_654_435_761;

pub async fn perform(connection: &Connection, data: DataSet, step: Step) -> Outcome {
    let record = match step {
        Step::Insert(number) => number,
        Step::Read(rank) | Step::Update(rank) | Step::Scan(rank, _) | Step::Change(rank) => {
            (rank + 1).wrapping_mul(SCRAMBLE) % data.pairs
        }
    };
    let (key, value) = (data.key(record), || data.pair(record).1);
    let length = if let Step::Scan(_, length) = step { (data.pairs - record).min(length as u64) } else { 1 };
    let end = || data.key(record + length);
    match (connection, step) {
        (Etcd(channel), Step::Read(_)) => etcd::get(channel, key, false).await.map(drop),
        (Etcd(channel), Step::Scan(..)) => expect_pairs(length, etcd::scan(channel, key, end()).await?),
        (Etcd(channel), Step::Update(_) | Step::Insert(_)) => etcd::put(channel, key, value()).await,
        (Own(client), Step::Read(_)) => expect_pairs(1, data.kind.get(client, key).await?.iter().len()),
        (Own(client), Step::Scan(..)) => {
            let pairs: Vec<_> = match data.kind {
                Kind::Raw => client.raw().scan(key..end()).try_collect().await?,
                Kind::Transactional => client.transactions().snapshot().await?.scan(key..end()).try_collect().await?,
            };
            expect_pairs(length, pairs.len())
        }
        (Own(client), Step::Update(_) | Step::Insert(_)) => match data.kind {
            Kind::Raw => Ok(client.raw().put(key, value()).await?),
            Kind::Transactional => Ok(client.transactions().write([(key, Some(value()))]).await?),
        },
        (_, step) => panic!("this client has no {step:?}"),
    }
}
