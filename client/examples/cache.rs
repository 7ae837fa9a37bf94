//! An in-memory copy of a prefix that follows a change feed: `cargo run -p client --example cache [SCHEDULERS]`.
//!
//! Invariant: between two calls, the copy equals the cluster's data at the timestamp `ts`.

use std::collections::BTreeMap;

use client::{Bytes, CallError, ChangeFeed, Database, KeyRange};

pub struct Cache {
    pub pairs: BTreeMap<Bytes, Bytes>,
    pub ts: u64,
    feed: ChangeFeed,
}

impl Cache {
    pub async fn load(db: &Database, prefix: &str) -> Result<Self, CallError> {
        let snapshot = db.snapshot().await?;
        let feed = db.changes(KeyRange::prefix(prefix), snapshot.ts());
        let pairs = BTreeMap::from_iter(snapshot.scan_prefix(prefix).collect().await?);
        Ok(Self { pairs, ts: snapshot.ts(), feed })
    }

    pub async fn advance(&mut self) -> Result<(), CallError> {
        let batch = self.feed.next().await?;
        for change in batch.changes {
            match change.value {
                Some(value) => self.pairs.insert(change.key, value),
                None => self.pairs.remove(&change.key),
            };
        }
        self.ts = batch.resolved_ts;
        Ok(())
    }
}

pub async fn demo(db: &Database) -> Result<(), CallError> {
    let mut cache = Cache::load(db, "price/").await?;
    for price in ["3", "4"] {
        db.transact(async |txn| txn.put("price/tea", price).await).await?;
        let now = db.snapshot().await?.ts();
        while cache.ts < now {
            cache.advance().await?;
        }
        println!("{:?}", cache.pairs);
    }
    cache.feed.close().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), CallError> {
    let db = Database::connect(std::env::args().nth(1).unwrap_or("127.0.0.1:2379".to_owned())).await?;
    demo(&db).await?;
    db.finish_commits().await;
    Ok(())
}
