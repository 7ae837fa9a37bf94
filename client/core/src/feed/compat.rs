//! What only programs written for an earlier release use.

use bytes::Bytes;

use super::Feed;

impl Feed {
    /// A locked key of the oldest undecided transaction, if that began before `ts`. The feed cannot advance until the
    /// lock is resolved.
    #[deprecated(note = "use `locks_before`")]
    pub fn held_up_by(&self, ts: u64) -> Option<Bytes> {
        let subscriptions = self.parts.values().filter_map(|part| part.subscription.as_ref());
        let oldest = subscriptions.filter_map(|subscription| subscription.matcher.oldest()).min()?;
        (oldest.0 < ts).then(|| oldest.1.clone())
    }
}
