//! Which failures of S3 are retried, and for how long, with the default timeouts in virtual time.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::job::Job;
use super::memory_bucket::Fault::{CutBody, Delayed, Lost, Rejected, SlowBody};
use super::memory_bucket::{FOREVER, MemoryBucket};
use super::*;
use crate::destination::Created;

const CONTENTS: Bytes = Bytes::from_static(b"abcdefghijklmnopqrstuvwxyz012345");

fn bucket_with_file() -> (MemoryBucket, Destination) {
    let (bucket, destination) = MemoryBucket::new();
    bucket.state().objects.insert("file".to_owned(), Some(CONTENTS));
    (bucket, destination)
}

#[tokio::test(start_paused = true)]
async fn a_series_is_saved_pruned_verified_and_restored_although_every_request_fails_once() {
    for fault in [
        Delayed(FOREVER),
        CutBody(FOREVER),
        Lost(0),
        Rejected(400, "RequestTimeout"),
        Rejected(409, "ConditionalRequestConflict"),
    ] {
        let ((bucket, destination), mut failed) = (MemoryBucket::new(), BTreeSet::new());
        bucket.inject(move |request| (!failed.remove(request) && failed.insert(request.to_owned())).then_some(fault));
        let mut job = Job { destination, work: Work::default(), ..Job::new(1, 1) };
        let started = Instant::now();
        assert_eq!(job.run(2).await, [(1, 1), (1, 1)], "{fault:?}");
        assert_eq!(job.destination.top().await.unwrap(), ["chain-000002"]);
        assert_eq!(verify(&job.destination, None, &job.work).await.unwrap().len(), 1);
        assert_eq!(restored(&job.destination).await.data(), job.source.data());
        assert!(started.elapsed().as_secs() < FOREVER);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transient_rejection_is_retried_with_its_condition() {
    let (bucket, destination) = bucket_with_file();
    let codes =
        ["BadDigest", "ExpiredToken", "PriorRequestNotComplete", "RequestTimeTooSkewed", "SlowDown", "Throttling"];
    let statuses = [408, 429, 500, 502, 503, 504, 509].map(|status| Rejected(status, ""));
    let others = [Rejected(200, "ServiceUnavailable"), Rejected(409, "OperationAborted")];
    for fault in [&codes.map(|code| Rejected(400, code))[..], &statuses, &others].concat() {
        bucket.inject_times(2, fault);
        assert_eq!(destination.create("file", "other".into()).await.unwrap(), Created::AlreadyExists);
        assert_eq!(bucket.state().tries, 3, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lasting_failure_ends_with_its_cause() {
    for (fault, seconds, words) in [
        (Rejected(403, "AccessDenied"), 0..=0, "denies access"),
        (Rejected(403, "RequestTimeTooSkewed"), 0..=0, "synchronise both clocks"),
        (Rejected(501, ""), 0..=0, "HTTP 501"),
        (Rejected(400, "RequestTimeout"), 120..=125, "arrived too slowly"),
        (Rejected(409, "ConditionalRequestConflict"), 120..=125, "another request is changing the object"),
        (Delayed(FOREVER), 420..=420, "has stalled (nothing was received for 300 s)"),
    ] {
        let ((bucket, destination), started) = (MemoryBucket::new(), Instant::now());
        bucket.inject(move |_| Some(fault));
        assert_fails(destination.create("file", CONTENTS).await, words);
        assert!(seconds.contains(&started.elapsed().as_secs()), "{fault:?}: {:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_response_is_not_abandoned() {
    let (bucket, destination) = bucket_with_file();
    bucket.inject(|_| Some(SlowBody(29)));
    assert_eq!(destination.get("file").await.unwrap(), Some(CONTENTS));
    assert_eq!(destination.list("").await.unwrap(), ["file"]);
    assert_eq!(bucket.state().tries, 2);
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_gets_more_time_and_later_ones_keep_it() {
    let ((bucket, destination), file) = (MemoryBucket::new(), Bytes::from(vec![0; 1 << 20]));
    for (seconds, tries) in [(60, 1), (600, 3), (600, 1)] {
        bucket.inject(move |_| Some(Delayed(seconds)));
        destination.put("file", file.clone()).await.unwrap();
        assert_eq!(bucket.state().tries, tries);
    }
    // Each of these tries takes longer than a request is retried for.
    bucket.inject_times(2, Lost(500));
    destination.put("file", file).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_download_is_resumed_for_as_long_as_it_advances() {
    let (bucket, destination) = bucket_with_file();
    bucket.inject_times(5, CutBody(FOREVER));
    assert_eq!(destination.get("file").await.unwrap(), Some(CONTENTS));

    bucket.state().ignores_ranges = true;
    bucket.inject_times(1, CutBody(0));
    assert_eq!(destination.get("file").await.unwrap(), Some(CONTENTS));
    bucket.inject(|_| Some(CutBody(0)));
    assert_fails(destination.get("file").await, "no route to host");
}

#[tokio::test(start_paused = true)]
async fn a_download_restarts_if_its_object_has_changed() {
    let ((bucket, destination), other) = (bucket_with_file(), Bytes::from(vec![0; CONTENTS.len()]));
    bucket.inject_times(1, CutBody(10));
    let replace = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        destination.put("file", other.clone()).await
    };
    let (read, ()) = tokio::try_join!(destination.get("file"), replace).unwrap();
    assert_eq!(read, Some(other));
}
