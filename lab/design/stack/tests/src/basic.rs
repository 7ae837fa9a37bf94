//! The basic run of a test, which shows whether the test's layers work together at all.
//!
//! It has one client and no fault, and repeats each request until the result is right.

use bytes::Bytes;
use design_harness::{Checked, World};
use design_stack::{Layer, Layers, Settings};
use store_interface::{Command, Reply};
use test_design_store::Event;

use crate::audit::every_change;
use crate::clients::Client;
use crate::cluster::Cluster;

pub fn run(world: &mut World<Event>, layers: Layers) -> Checked {
    let mut cluster = Cluster::new(world, Settings::new(layers, 0))?;
    cluster.require(write_and_read)?;
    if layers.is_given(Layer::Store) { Ok(()) } else { cluster.require(every_change) }
}

async fn write_and_read(client: &mut Client) {
    let (database, keys, value) = (client.database.clone(), ["b", "k"].map(Bytes::from), Bytes::from("1"));
    client.note("writes the raw key b, and reads it back".to_owned());
    while database.raw(Command::Put { key: "b".into(), value: value.clone() }).await.is_err()
        || database.raw(Command::Get { key: "b".into() }).await != Ok(Reply::Value(Some(value.clone())))
    {
        client.pause(1000).await;
    }
    while !client.commit(client.begin().await, keys.clone().map(|key| (key, Some(value.clone()))).into()).await {
        client.pause(1000).await;
    }
    client.note("reads back what its transaction has committed".to_owned());
    for key in keys {
        while database.begin().await.get(key.clone()).await != Ok(Some(value.clone())) {
            client.pause(1000).await;
        }
    }
}
