//! Which senders a store listens to at all.
//!
//! Ids of stores, regions and peers begin anew in every cluster, so nothing inside a raft message tells a store that was forgotten when
//! its cluster was given up from a member of the cluster that has its neighbours' addresses now. What it says would be believed: that a
//! peer was removed, for one. So whoever opens a stream to a store names its cluster first, and is refused as a whole if that is another one,
//! or none.
//!
//! How the names travel is the transport's business; the decision is here, for every transport.

use proto::raft_serverpb::StoreIdent;

/// Whether the store `own` takes messages from `sender`; `None` is a sender that has not said who it is.
///
/// # Errors
/// Why not, and what to do about it, for the logs on both sides.
pub fn check_sender(own: &StoreIdent, sender: Option<&StoreIdent>) -> Result<(), String> {
    let StoreIdent { cluster_id, store_id, .. } = own;
    match sender {
        Some(sender) if sender.cluster_id == *cluster_id => Ok(()),
        Some(sender) => Err(format!(
            "store {} of cluster {} connected to store {store_id} of cluster {cluster_id}: another cluster now uses this address. Stop the \
             store of the cluster that is no longer in use",
            sender.store_id, sender.cluster_id
        )),
        None => Err(format!(
            "a sender without a cluster id connected to store {store_id} of cluster {cluster_id}; all stores must run the same version"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stores_of_the_same_cluster_are_heard() {
        let ident = |cluster_id, store_id| StoreIdent { cluster_id, store_id, ..Default::default() };
        assert_eq!(check_sender(&ident(7, 1), Some(&ident(7, 2))), Ok(()));
        let refused = check_sender(&ident(7, 1), Some(&ident(8, 2))).unwrap_err();
        assert!(refused.contains("store 2 of cluster 8") && refused.contains("store 1 of cluster 7"), "{refused}");
        assert!(check_sender(&ident(7, 1), None).unwrap_err().contains("without a cluster id"));
    }
}
