//! Moves money between accounts: `cargo run -p client --example transfer [SCHEDULERS]`.
//!
//! Invariants: the total never changes, no balance is negative, and a transfer with one id happens at most once.

use client::{CallError, Database, Txn};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0} has too little money")]
    Overdrawn(String),
    #[error("{0} has no account")]
    NoAccount(String),
    #[error("a stored balance is invalid: {0}")]
    InvalidBalance(#[from] std::num::ParseIntError),
    #[error(transparent)]
    Store(#[from] CallError),
}

async fn add(txn: &mut Txn, name: &str, amount: i64) -> Result<(), Error> {
    let key = format!("account/{name}");
    let stored = txn.get(&key).await?.ok_or_else(|| Error::NoAccount(name.to_owned()))?;
    let balance = String::from_utf8_lossy(&stored).parse::<i64>()? + amount;
    if balance < 0 {
        return Err(Error::Overdrawn(name.to_owned()));
    }
    Ok(txn.put(&key, balance.to_string()).await?)
}

pub async fn transfer(db: &Database, id: &str, from: &str, to: &str, amount: u32) -> Result<(), Error> {
    let receipt = format!("receipt/{id}");
    db.transact(async |txn| {
        if txn.get(&receipt).await?.is_none() {
            txn.put(&receipt, "done").await?;
            add(txn, from, -i64::from(amount)).await?;
            add(txn, to, i64::from(amount)).await?;
        }
        Ok(())
    })
    .await
}

/// Repeats a transfer until its result is known, however long an outage lasts.
pub async fn settle(db: &Database, id: &str, from: &str, to: &str, amount: u32) -> Result<(), Error> {
    loop {
        match transfer(db, id, from, to, amount).await {
            Err(Error::Store(CallError::Undetermined(_) | CallError::TimedOut { .. })) => continue,
            result => return result,
        }
    }
}

/// Creates an account with 100, unless it exists.
pub async fn open_account(db: &Database, name: &str) -> Result<(), CallError> {
    match db.transact(async |txn| txn.insert(format!("account/{name}"), "100").await).await {
        Err(CallError::Exists { .. }) => Ok(()),
        result => result,
    }
}

pub async fn demo(db: &Database) -> Result<(), Error> {
    open_account(db, "alice").await?;
    open_account(db, "bob").await?;
    for (id, to) in [("rent", "bob"), ("rent", "bob"), ("gift", "carol")] {
        match settle(db, id, "alice", to, 30).await {
            Ok(()) => println!("{id}: paid"),
            Err(error) => println!("{id}: {error}"),
        }
    }
    for (key, value) in db.snapshot().await?.scan_prefix("account/").collect().await? {
        println!("{} = {}", key.escape_ascii(), value.escape_ascii());
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let db = Database::connect(std::env::args().nth(1).unwrap_or("127.0.0.1:2379".to_owned())).await?;
    demo(&db).await?;
    db.finish_commits().await;
    Ok(())
}
