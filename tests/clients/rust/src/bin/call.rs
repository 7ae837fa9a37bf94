//! Makes one call for `tests/clients/go/outcomes/main.go` with TiKV's or etcd's client, and prints its result.

use std::error::Error;
use std::time::Duration;

use tikv_client::{Config, RawClient, TransactionClient, TransactionOptions};

async fn call(name: &str, first: String, second: String) -> Result<String, Box<dyn Error>> {
    let schedulers = vec![std::env::var("SCHEDULER")?];
    // With the default, the client may resend a request before the store reports an unknown outcome.
    let config = Config::default().with_timeout(Duration::from_secs(10));
    match name {
        "etcd-put" => drop(etcd_client::Client::connect(schedulers, None).await?.put(first, "mine", None).await?),
        "put" => RawClient::new_with_config(schedulers, config).await?.put(first, "mine").await?,
        "batch-put" => RawClient::new_with_config(schedulers, config).await?.batch_put([(first, "mine")]).await?,
        "swap" => {
            let client = RawClient::new_with_config(schedulers, config).await?.with_atomic_for_cas();
            if let (found, false) = client.compare_and_swap(first, b"old".to_vec(), "mine").await? {
                return Ok(format!("mismatch: {}", String::from_utf8(found.unwrap_or_default())?));
            }
        }
        _ => {
            let options = match name {
                "one-phase" => TransactionOptions::new_optimistic().try_one_pc(),
                "async" => TransactionOptions::new_optimistic().use_async_commit(),
                _ => TransactionOptions::new_optimistic(),
            };
            let client = TransactionClient::new_with_config(schedulers, config).await?;
            let mut txn = client.begin_with_options(options).await?;
            txn.put(first, "mine").await?;
            if matches!(name, "commit" | "rollback") {
                txn.put(second, "mine").await?;
            }
            let committed = txn.commit().await;
            if committed.is_err() && name == "rollback" {
                txn.rollback().await?;
            }
            committed?;
        }
    }
    Ok("ok".to_owned())
}

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, first, second] = arguments.try_into().expect("usage: call CALL KEY KEY");
    match call(&name, first, second).await.map_err(|error| format!("{error:?}")) {
        Ok(result) => println!("{result}"),
        Err(error) if error.starts_with("UndeterminedError") => println!("undetermined"),
        Err(error) if error.contains("KeyError(") => println!("key error: {error}"),
        Err(error) => println!("error: {error}"),
    }
}
