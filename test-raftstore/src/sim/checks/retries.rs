//! L-CLIENT: after healing, each operation succeeds within a bounded number of region errors.
//!
//! Each error should correct the client's idea of the leader or of the regions. Errors do not count while the region
//! has no leader, even if followers still name one that has stepped down. L-LEADER limits that time.

use proto::metapb::Region;

use crate::show::error_counts;
use crate::sim::client::Client;

/// Refusals of one operation. Two are seen; the rest is for splits and transfers that come in between.
const REFUSALS: u32 = 10;

/// Does a refusal with this cause, which names this leader and these regions, say no more than that nobody leads here
/// yet?
pub fn means_no_leader(cause: &str, leader: Option<u64>, regions: &[Region]) -> bool {
    let silent = ["not leader", "region not found", "read index not ready", "connection refused"];
    leader.is_none() && regions.is_empty() && silent.contains(&cause)
}

/// Counts the refusals of the operation that a client is at.
///
/// # Errors
/// That they are too many, and why attempts of this client came to nothing.
pub fn check_refusals(client: &Client) -> Result<(), String> {
    let Some(current) = client.current.as_ref().filter(|current| current.refusals > REFUSALS) else { return Ok(()) };
    Err(format!(
        "client {} got {} region errors for `{}`, and the limit is {REFUSALS}; its errors in this run: {}",
        client.id,
        current.refusals,
        current.operation,
        error_counts(&client.causes)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Operation;
    use crate::rng::SeededRng;
    use crate::sim::client::Current;

    #[test]
    fn a_client_that_is_refused_again_and_again_is_noticed() {
        let mut client = Client::new(1, SeededRng::stream(1, "client"));
        assert_eq!(check_refusals(&client), Ok(()));
        let operation = Operation::Get { key: "k".into() };
        let after =
            |refusals| Current { id: 0, operation: operation.clone(), call: 0, region: 1, refusals, in_doubt: false };
        client.current = Some(after(REFUSALS));
        assert_eq!(check_refusals(&client), Ok(()));
        client.current = Some(after(REFUSALS + 1));
        client.causes.insert("epoch not match", 11);
        assert!(check_refusals(&client).expect_err("too many").contains("epoch not match"));
    }

    #[test]
    fn to_be_told_that_nobody_leads_does_not_count() {
        assert!(means_no_leader("not leader", None, &[]));
        assert!(!means_no_leader("not leader", Some(2), &[]), "that one is to be asked");
        assert!(!means_no_leader("epoch not match", None, &[Region::default()]));
        assert!(!means_no_leader("key not in region", None, &[]));
    }
}
