//! `make store-shell`: the raw commands of project 1, on a store in memory.

mod prompt;

use std::sync::Arc;

use pollster::block_on;
use prompt::{Reply, bytes};
use proto::kvrpcpb::Context;
use storage::raw::{Limits, RawStore, Scan};
use storage::text::escape;
use storage::{MemEngine, Standalone};

const HELP: &str = "Your store of project 1.
  put KEY VALUE
  get KEY
  delete KEY
  scan [START [END]]    the first 100 pairs from START up to, but not including, END";

type Store = RawStore<Standalone<MemEngine>>;

fn main() -> std::io::Result<()> {
    let store = empty_store();
    prompt::run(HELP, |words| block_on(run(&store, words)))
}

fn empty_store() -> Store {
    // No command sets a TTL, so the clock can stand still.
    RawStore::new(Standalone::new(MemEngine::new()), Limits::default(), Arc::new(|| 1))
}

async fn run(store: &Store, words: &[&str]) -> Reply {
    let ctx = &Context::default();
    match words {
        ["put", key, value @ ..] if !value.is_empty() => {
            store.put(ctx, "", bytes(key)?, bytes(&value.join(" "))?, 0).await?;
        }
        ["delete", key] => store.delete(ctx, "", bytes(key)?).await?,
        ["get", key] => return Ok(prompt::found(store.get(ctx, "", &bytes(key)?).await?)),
        ["scan", bounds @ ..] if bounds.len() <= 2 => {
            let bound = |index| bytes(bounds.get(index).copied().unwrap_or_default());
            let scan = Scan { start_key: bound(0)?, end_key: bound(1)?, limit: 100, ..Scan::default() };
            let pairs = store.scan(ctx, "", &scan).await?;
            let lines = Vec::from_iter(pairs.iter().map(|(key, value)| format!("{} = {}", escape(key), escape(value))));
            return Ok(if lines.is_empty() { "(no pairs)".to_owned() } else { lines.join("\n") });
        }
        _ => return prompt::unknown(),
    }
    Ok("ok".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_reach_the_store() {
        let store = empty_store();
        let reply = |line: &str| block_on(run(&store, &Vec::from_iter(line.split(' ')))).ok();
        for line in ["put c 3", "put a 1", "put b 2", "put d 4", "delete a"] {
            assert_eq!(reply(line).unwrap(), "ok");
        }
        let replies = ["get a", "get b", "scan c", "scan a c"].map(|line| reply(line).unwrap());
        assert_eq!(replies, ["(not found)", "2", "c = 3\nd = 4", "b = 2"]);
        assert_eq!(["put a", "scan c a", r"get \q"].map(reply), [None, None, None]);
    }
}
