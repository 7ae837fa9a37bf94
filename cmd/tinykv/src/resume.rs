//! Keeps a named `watch` from resuming in another keyspace than the one that its checkpoint comes from.
//!
//! Timestamps are the same in all keyspaces, so a checkpoint does not tell. The feed's service safe point does.

use client::Client;

use crate::error::{Error, Result};

/// Checks that the feed `name` exists in the client's keyspace, or else in no other.
///
/// # Errors
/// [`Error::Usage`] if it belongs elsewhere, or the other keyspaces cannot be checked.
pub async fn check_feed(client: &Client, name: &str) -> Result<()> {
    if client.has_named_changes(name).await? {
        return Ok(());
    }
    let remedy = "To start a new feed here, use --all, or --from with a time instead of a timestamp";
    let cause = match find_elsewhere(client, name).await {
        Ok(None) => return Ok(()),
        Ok(Some(keyspace)) => format!("resume it with --keyspace '{keyspace}'"),
        // A certificate that is limited to keyspaces may not list them.
        Err(error) => format!("the others could not be checked ({error})"),
    };
    Err(Error::Usage(format!("the feed `{name}` does not exist in this keyspace; {cause}. {remedy}")))
}

/// The name of another keyspace with this feed. It is empty for the data outside all keyspaces.
async fn find_elsewhere(client: &Client, name: &str) -> Result<Option<String>> {
    let keyspaces = client.scheduler().keyspaces().await?.into_iter().map(|meta| (Some(meta.id), meta.name));
    for (id, keyspace) in std::iter::once((None, String::new())).chain(keyspaces) {
        if id != client.keyspace_id() && client.in_keyspace_id(id).has_named_changes(name).await? {
            return Ok(Some(keyspace));
        }
    }
    Ok(None)
}
