//! Takes transactional data back to an earlier moment, the *version*.
//!
//! 1. Who began before it is ended. What was committed up to there stands in no lock any more.
//! 2. All regions are closed, and nobody reads or writes there. Only then the commit timestamp is taken.
//! 3. Each region takes back what was committed later, and opens again.
//!
//! Where this ends early, regions stay closed. Who does it again, for the same version and the same keys, does the rest. Nobody can begin another one before.

use std::time::Duration;

use bytes::Bytes;
use proto::kvrpcpb::{FlashbackToVersionRequest, PrepareFlashbackToVersionRequest};
use proto::metapb::Region;
use storage::mvcc::Key;

use super::{Ctl, Error, Outcome, Result, escape};

/// In whose name the old versions are kept meanwhile, together with the keys, and for how many seconds: so long may pass until somebody finishes what has ended
/// early.
const SERVICE: &str = "tinykv_flashback";
const SERVICE_TTL: i64 = 24 * 3600;

/// So much of each bound stands in the name.
const BOUND_CHARS: usize = 100;

/// How long a region may take.
const DEADLINE: Duration = Duration::from_secs(600);

/// The name of the service that keeps the versions of `[start, end)`.
fn service(start: &[u8], end: &[u8]) -> String {
    let bound = |key| escape(key).chars().take(BOUND_CHARS).collect::<String>();
    format!("{SERVICE} {}..{}", bound(start), bound(end))
}

impl Ctl {
    /// Takes `[start, end)` ("" = unbounded) back to what it was at the timestamp `version`. Returns the timestamp from which on it is so.
    ///
    /// # Errors
    /// See [`Ctl::get`]. Some regions may be closed then.
    pub async fn txn_flashback(&self, version: u64, start: Bytes, end: Bytes) -> Result<u64> {
        let goes_on = self.is_unfinished(version, &start, &end).await?;
        // Who has closed a region has ended the transactions before.
        if !goes_on {
            self.end_transactions(version, Duration::ZERO).await?;
        }
        let service = service(&start, &end);
        let kept = self.scheduler.update_service_safe_point(&service, version, SERVICE_TTL).await?;
        // Behind a closed region nothing is collected, so what goes on finds its versions.
        if kept > version && !goes_on {
            return Err(Error::Refused(format!(
                "garbage collection is at work, and removes versions older than {kept}: {version} is too long ago"
            )));
        }
        let (patient, start_ts) = (Self { deadline: DEADLINE, ..self.clone() }, self.now().await?);
        patient
            .in_each_region(&start, &end, |mut store, context, start_key| {
                let (context, end_key) = (Some(context), end.clone());
                let request = PrepareFlashbackToVersionRequest { context, start_key, end_key, start_ts, version };
                async move {
                    let closed = store.kv_prepare_flashback_to_version(request).await?.into_inner();
                    Ok(Outcome::new(closed.region_error, closed.error, ()))
                }
            })
            .await?;
        let commit_ts = self.now().await?;
        patient
            .in_each_region(&start, &end, |mut store, context, start_key| {
                let (context, end_key) = (Some(context), end.clone());
                let request = FlashbackToVersionRequest { context, version, start_key, end_key, start_ts, commit_ts };
                async move {
                    let mut done = store.kv_flashback_to_version(request).await?.into_inner();
                    // The answer to an earlier attempt was lost.
                    done.region_error.take_if(|error| error.flashback_not_prepared.is_some());
                    Ok(Outcome::new(done.region_error, done.error, ()))
                }
            })
            .await?;
        self.scheduler.update_service_safe_point(&service, 0, 0).await?;
        Ok(commit_ts)
    }

    /// Whether this goes on with a flashback that has not come to its end.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is another one. At a later moment, or for other keys of a region, some of the data would be back already, and some not.
    async fn is_unfinished(&self, version: u64, start: &Bytes, end: &Bytes) -> Result<bool> {
        let closed = async |start: &[u8], end: &[u8]| -> Result<Vec<Region>> {
            let regions =
                self.scheduler.scan_regions(start, end, 0).await?.into_iter().filter_map(|known| known.region);
            Ok(regions.filter(|region| region.is_in_flashback).collect())
        };
        let (all, wanted) = (closed(b"", b"").await?, closed(&Key::bound(start), &Key::bound(end)).await?);
        let Some(first) = all.first() else { return Ok(false) };
        let barriers = self.scheduler.get_gc_state().await?.gc_barriers;
        let held = barriers.into_iter().find(|held| held.barrier_id.starts_with(SERVICE));
        // Only this tool keeps its versions in that name, and not for ever.
        let (name, begun) = held
            .map_or_else(|| (service(start, end), first.flashback_start_ts), |held| (held.barrier_id, held.barrier_ts));
        if version <= begun && wanted.len() == all.len() && name == service(start, end) {
            return Ok(true);
        }
        let ids: Vec<String> = all.iter().map(|region| region.id.to_string()).collect();
        Err(Error::Refused(format!(
            "a flashback to {begun} has not come to its end, and keeps regions closed: {}. First give it again, with this timestamp or an earlier one, for the \
             same keys (START..END){}",
            ids.join(", "),
            name.trim_start_matches(SERVICE)
        )))
    }
}
