//! Limits on what stores and clients send. The scheduler keeps that data in memory and on disk, and serves it to every
//! client.

use proto::metapb::Store;

use super::error::{Error, Result};

/// The longest region boundary.
pub(crate) const MAX_BOUND_BYTES: usize = storage::boundary::MAX_BYTES;
/// Most regions that one split may create.
pub(crate) const MAX_SPLIT_COUNT: u32 = storage::boundary::MAX_PER_SPLIT as u32;
/// Most peers of a region.
pub(crate) const MAX_PEERS: usize = 64;
/// Most replicas of a region that can be asked for.
pub const MAX_REPLICAS: u32 = 9;
/// Longest name of a service that wants old versions kept.
pub(crate) const MAX_SERVICE_NAME_BYTES: usize = 256;
/// Most such services at a time.
pub(crate) const MAX_SERVICES: usize = 1000;
/// Longest `host:port`: the longest name that the domain name system knows, and a port.
const MAX_ADDRESS_BYTES: usize = 253 + 6;
/// Longest path of a data folder.
const MAX_PATH_BYTES: usize = 4096;
/// Longest version, hash, and key or value of a label.
const MAX_WORD_BYTES: usize = 256;
const MAX_LABELS: usize = 64;

/// Validates a store's registration.
pub(crate) fn check_store(store: &Store) -> Result<()> {
    check_address("address", &store.address)?;
    for (what, address) in [("status address", &store.status_address), ("peer address", &store.peer_address)] {
        if !address.is_empty() {
            check_address(what, address)?;
        }
    }
    check_length("deploy path", &store.deploy_path, MAX_PATH_BYTES)?;
    check_length("version", &store.version, MAX_WORD_BYTES)?;
    check_length("git hash", &store.git_hash, MAX_WORD_BYTES)?;
    if store.labels.len() > MAX_LABELS {
        return Err(Error::invalid(format!(
            "the store has {} labels, but the limit is {MAX_LABELS}",
            store.labels.len()
        )));
    }
    for label in &store.labels {
        check_length("label key", &label.key, MAX_WORD_BYTES)?;
        check_length("label value", &label.value, MAX_WORD_BYTES)?;
    }
    Ok(())
}

/// Clients dial `host:port`; anything else would only fail much later, at them.
fn check_address(what: &str, address: &str) -> Result<()> {
    check_length(what, address, MAX_ADDRESS_BYTES)?;
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']' | '%');
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        let in_brackets = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
        let form = host.chars().all(fits) && (in_brackets || !host.contains([':', '[', ']', '%']));
        !host.is_empty() && form && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if valid { Ok(()) } else { Err(Error::invalid(format!("store {what} {address:?} is not host:port"))) }
}

fn check_length(what: &str, text: &str, limit: usize) -> Result<()> {
    match text.len() {
        length if length > limit => {
            Err(Error::invalid(format!("the store's {what} has {length} bytes, but the limit is {limit}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::StoreLabel;

    use super::*;

    #[test]
    fn addresses_are_what_can_be_dialled() {
        for good in ["localhost:1", "10.0.0.1:20160", "[::1]:20160", "[fe80::1%eth0]:1", "store-1.example_net:65535"] {
            check_address("address", good).unwrap();
        }
        let long = format!("{}:1", "a".repeat(300));
        for bad in
            ["", "a", "a:", ":1", "a:0", "a:65536", "::1:1", "[]:1", "a b:1", "a/b:1", "a\n:1", "ä:1", "a@b:1", &long]
        {
            check_address("address", bad).unwrap_err();
        }
    }

    #[test]
    fn long_texts_and_many_labels_are_refused() {
        let store = Store { address: "a:1".into(), ..Default::default() };
        check_store(&store).unwrap();
        let label = StoreLabel { key: "zone".into(), value: "a".repeat(257) };
        for bad in [
            Store { deploy_path: "/".repeat(5000), ..store.clone() },
            Store { version: "7".repeat(300), ..store.clone() },
            Store { status_address: "nowhere".into(), ..store.clone() },
            Store { labels: vec![label], ..store.clone() },
            Store { labels: vec![StoreLabel::default(); 65], ..store },
        ] {
            assert!(matches!(check_store(&bad), Err(Error::InvalidRequest { .. })), "{bad:?}");
        }
    }
}
