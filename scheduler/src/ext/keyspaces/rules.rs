//! Which names, ids, configs and state transitions are valid. Names and transitions follow PD.

use std::collections::BTreeMap;

use proto::keyspace::{DEFAULT_NAME, MAX_ID};
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};

use super::ConfigEntries;
use super::error::{KeyspaceError, KeyspaceResult, quoted};

pub(super) const MAX_NAME_LEN: usize = 20;
/// The keys and values of one config, in total.
const MAX_CONFIG_BYTES: usize = 4096;
const MAX_CONFIG_KEYS: usize = 64;

/// The scheduler names a recovered keyspace with this and its id.
pub(super) const RECOVERED_PREFIX: &str = "recovered-";

pub(super) const GC_TYPE: &str = "gc_management_type";
pub(super) const OWN_GC: &str = "keyspace_level";
const UNIFIED_GC: &str = "unified";

/// Whether the keyspace has GC safe points of its own, by the rule of PD's client.
pub fn has_own_gc(keyspace: &KeyspaceMeta) -> bool {
    let has = |key: &str, value: &str| keyspace.config.get(key).is_some_and(|set| set == value);
    has(GC_TYPE, OWN_GC) || has("safe_point_version", "v2")
}

pub(super) fn check_name(name: &str) -> KeyspaceResult<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let rule = if !(1..=MAX_NAME_LEN).contains(&name.len()) || !name.bytes().all(is_allowed) {
        format!("use 1 to {MAX_NAME_LEN} ASCII letters, digits, hyphens and underscores")
    } else if name.strip_prefix(RECOVERED_PREFIX).is_some_and(|id| id.parse::<u32>().is_ok()) {
        "it is reserved for a recovered keyspace".to_owned()
    } else {
        return Ok(());
    };
    Err(KeyspaceError::invalid(format!("illegal keyspace name {}: {rule}", quoted(name))))
}

/// client-java uses id 0 without loading it, so no other name may have that id.
pub(super) fn check_id(id: u32, name: &str) -> KeyspaceResult<()> {
    if id > MAX_ID || (id == 0 && name != DEFAULT_NAME) {
        return Err(KeyspaceError::invalid(format!(
            "illegal keyspace id {id}: ids run from 1 to {MAX_ID}, and 0 is reserved for {DEFAULT_NAME}"
        )));
    }
    Ok(())
}

pub(super) fn check_config(config: &BTreeMap<String, String>) -> KeyspaceResult<()> {
    let bytes: usize = config.iter().map(|(key, value)| key.len() + value.len()).sum();
    if config.len() > MAX_CONFIG_KEYS || bytes > MAX_CONFIG_BYTES {
        return Err(KeyspaceError::invalid(format!(
            "a keyspace's config is limited to {MAX_CONFIG_KEYS} keys and {MAX_CONFIG_BYTES} bytes"
        )));
    }
    match config.get(GC_TYPE).filter(|kind| *kind != OWN_GC && *kind != UNIFIED_GC) {
        Some(kind) => {
            Err(KeyspaceError::invalid(format!("{GC_TYPE} is {}, but must be {UNIFIED_GC} or {OWN_GC}", quoted(kind))))
        }
        None => check_gc_key(config),
    }
}

/// Rejects what looks like a mistyped [`GC_TYPE`]. It would be stored like any other key, and the keyspace would have
/// unified GC permanently.
fn check_gc_key(config: &BTreeMap<String, String>) -> KeyspaceResult<()> {
    let letters = |text: &str| text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphabetic(), "");
    let is_suspect = |key: &str, value: &str| letters(key).starts_with("gcman") || letters(value) == letters(OWN_GC);
    match config.iter().find(|(key, value)| is_suspect(key, value)) {
        Some((key, _)) if !config.contains_key(GC_TYPE) => Err(KeyspaceError::invalid(format!(
            "the config key {} looks like a mistyped {GC_TYPE}; correct it, or keep it and also set {GC_TYPE} to \
             {UNIFIED_GC} or {OWN_GC}",
            quoted(key)
        ))),
        _ => Ok(()),
    }
}

pub(super) fn check_transition(keyspace: &KeyspaceMeta, to: KeyspaceState) -> KeyspaceResult<()> {
    use KeyspaceState::{Archived, Disabled, Enabled, Tombstone};
    match (keyspace.state(), to) {
        (Enabled, Disabled) | (Disabled, Enabled | Archived) | (Archived, Tombstone) => Ok(()),
        (from, to) => Err(KeyspaceError::invalid(format!(
            "cannot change keyspace state from {} to {}: the order is ENABLED, DISABLED, ARCHIVED, TOMBSTONE, and only \
             DISABLED can go back",
            from.as_str_name(),
            to.as_str_name()
        ))),
    }
}

pub(super) fn with_changed_config(
    old: &KeyspaceMeta,
    changes: ConfigEntries,
    preconditions: &ConfigEntries,
) -> KeyspaceResult<KeyspaceMeta> {
    if !matches!(old.state(), KeyspaceState::Enabled | KeyspaceState::Disabled) {
        let state = old.state().as_str_name();
        return Err(KeyspaceError::invalid(format!("cannot change config for keyspace with state {state}")));
    }
    if let Some((key, _)) = preconditions.iter().find(|(key, value)| old.config.get(*key) != value.as_ref()) {
        let actual = old.config.get(key).map_or("absent".to_owned(), |value| quoted(value));
        let reason = format!("keyspace config precondition failed, {} is {actual}", quoted(key));
        return Err(KeyspaceError::Conflict { reason });
    }
    let mut new = old.clone();
    for (key, value) in changes {
        match value {
            Some(value) => new.config.insert(key, value),
            None => new.config.remove(&key),
        };
    }
    check_config(&new.config)?;
    // Its safe point would jump, possibly backwards.
    if has_own_gc(&new) != has_own_gc(old) {
        return Err(KeyspaceError::invalid(format!("{GC_TYPE} is set when a keyspace is created, and cannot change")));
    }
    Ok(new)
}
