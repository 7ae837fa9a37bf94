//! Listings that show too much, as those of versioned buckets do, or too little.

use super::job::Job;
use super::memory_bucket::{Fault, MemoryBucket};
use super::s3_quirks::serve;
use super::*;

#[tokio::test(start_paused = true)]
async fn an_emptied_prefix_of_a_versioned_bucket_is_like_a_new_one() {
    let (bucket, destination) = MemoryBucket::new();
    let delete_all = || bucket.state().objects.values_mut().for_each(|object| *object = None);
    let mut job = Job { destination: destination.clone(), work: Work::default(), ..Job::new(1, 1) };
    destination.put("foreign/file", "data".into()).await.unwrap();
    for backups in [3, 1] {
        delete_all();
        for _ in 0..backups {
            back_up(&job.source, &destination, &incremental()).await.unwrap();
        }
        assert_eq!(verify(&destination, None, &job.work).await.unwrap().len(), backups);
        assert_eq!(restored(&destination).await.data(), job.source.data());

        delete_all();
        job.run(2).await;
        let notes = Notes::of(&mut job.work);
        assert_eq!(verify(&destination, None, &job.work).await.unwrap().len(), 1);
        assert_eq!(*notes.0.lock().unwrap(), "s3://bucket/chain-000002 is intact up to backup 1\n");
    }
}

#[tokio::test(start_paused = true)]
async fn a_directory_is_left_out_only_if_it_certainly_has_no_file() {
    let (bucket, destination) = MemoryBucket::new();
    let deleted = ["000001/a", "000002/a", "000002/b", "000002/c"].map(|key| (key.to_owned(), None));
    let empty = ["000002/manifest.json", "000003/", "000003/0123456789abcdef/"];
    bucket.state().objects.extend(deleted.into_iter().chain(empty.map(|key| (key.to_owned(), Some(Bytes::new())))));
    assert_eq!(destination.top().await.unwrap(), ["000002"]);

    bucket.inject(|request| request.contains("prefix=000001").then_some(Fault::Rejected(403, "AccessDenied")));
    assert_eq!(destination.top().await.unwrap(), ["000001", "000002"]);
    bucket.inject(|request| request.contains("prefix=000001").then_some(Fault::Rejected(503, "")));
    assert_fails(destination.top().await, "is unavailable");
}

#[tokio::test]
async fn a_truncated_listing_that_cannot_be_continued_fails() {
    for (rest, words) in [
        ("<NextMarker>a</NextMarker>", "has no continuation token"),
        ("<NextContinuationToken/>", "has no continuation token"),
        ("<NextContinuationToken>a</NextContinuationToken>", "token repeats"),
    ] {
        let page = &*format!("<ListBucketResult><IsTruncated>true</IsTruncated>{rest}</ListBucketResult>").leak();
        let (destination, _) = serve(move |_| (200, page));
        assert_fails(destination.list("chain").await, words);
        assert_fails(verify(&destination, None, &small()).await, words);
    }
}

#[tokio::test]
async fn a_listing_whose_xml_is_cut_off_is_requested_again() {
    let page = std::cell::Cell::new("<ListBucketResult><IsTruncated>false</IsTruncated>");
    let (destination, statuses) = serve(move |_| (200, page.replace("<ListBucketResult></ListBucketResult>")));
    destination.list("chain").await.unwrap();
    assert_eq!(*statuses.lock().unwrap(), [200, 200]);
}
