//! What the user reads when an S3 server fails, imitated on loopback.

use super::s3_quirks::{BROKEN, serve, serve_with};
use super::*;

const EMPTY_LISTING: &str = "<ListBucketResult></ListBucketResult>";
const PAGE: &str = "<html><body>Sign in</body></html>";
/// How the head of each kind of [`request`] starts, and the verb for it.
const REQUESTS: [(&str, &str); 4] =
    [("get /bucket?", "list"), ("get /bucket/", "read"), ("put ", "write"), ("delete ", "delete")];

async fn request(destination: &Destination, verb: &str) -> Result<()> {
    match verb {
        "list" => destination.list("name").await.map(drop),
        "read" => destination.get("name").await.map(drop),
        "write" => destination.put("name", "data".into()).await,
        _ => destination.delete("name").await,
    }
}

fn error(code: &str, message: &str) -> &'static str {
    let details = "<Region>eu-west-1</Region><CanonicalRequest>token:hunter2</CanonicalRequest>";
    format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Message>{message}</Message>{details}</Error>").leak()
}

#[tokio::test]
async fn every_rejection_is_one_line_with_a_remedy_and_without_secrets() {
    let response = Arc::new(Mutex::new((200, "")));
    let current = response.clone();
    let (destination, _) = serve_with(&[("AWS_SESSION_TOKEN", "hunter2")], move |_| *current.lock().unwrap());
    for (status, body, words) in [
        (403, error("InvalidAccessKeyId", ""), "check AWS_ACCESS_KEY_ID"),
        (403, error("SignatureDoesNotMatch", ""), "check AWS_SECRET_ACCESS_KEY"),
        (400, error("ExpiredToken", "hunter2 has\nexpired."), "(ExpiredToken: [secret] has expired); renew"),
        (404, error("NoSuchBucket", ""), "the bucket does not exist"),
        (400, error("AuthorizationHeaderMalformed", "the region is wrong"), "set AWS_REGION to eu-west-1"),
        (301, "", "set AWS_REGION to the bucket's region"),
        (403, error("AccessDenied", "Access Denied"), "need s3:ListBucket"),
        (403, "", "need s3:ListBucket"),
        (403, error("AccessDenied", "protected by object lock"), "retention period"),
        (403, error("RequestTimeTooSkewed", ""), "synchronise both clocks"),
        (403, error("QuotaExceeded", ""), "raise its quota"),
        (403, error("InvalidObjectState", ""), "storage class"),
        (400, error("Novel", "it&apos;s new"), "rejects the request (Novel: it's new)"),
        (400, "<Error><Code>cut", "not from an S3 server"),
        (413, PAGE, "raise its limit"),
        (403, PAGE, "not from an S3 server (HTTP 403 from 127.0.0.1:"),
        (404, PAGE, "not from an S3 server"),
        (200, PAGE, "not from an S3 server"),
    ] {
        *response.lock().unwrap() = (status, body);
        for (_, verb) in REQUESTS {
            let text = request(&destination, verb).await.expect_err(body).to_string();
            assert!(text.contains(&format!("name: cannot {verb} it: ")) && text.contains(words), "{words}: {text}");
            assert!(!text.contains(['<', '\n']) && !text.contains("hunter2"), "{text}");
        }
    }
}

#[tokio::test]
async fn a_bulk_deletion_reports_the_error_of_its_key() {
    const RESULT: &str = "<DeleteResult><Error><Key>501/name</Key><Code>AccessDenied</Code></Error></DeleteResult>";
    let respond = |head: &str| if head.starts_with("post ") { (200, RESULT) } else { (204, "") };
    let (destination, _) = serve_with(&[("AWS_DISABLE_BULK_DELETE", "false")], respond);
    assert_fails(destination.delete("name").await, "denies access (AccessDenied)");
}

#[tokio::test]
async fn a_file_is_missing_if_the_server_or_its_listing_says_so() {
    for (body, expected) in [(error("NoSuchKey", ""), vec![404]), (PAGE, vec![404, 200])] {
        let (destination, statuses) =
            serve(move |head| if head.contains("list-type") { (200, EMPTY_LISTING) } else { (404, body) });
        assert_eq!(destination.get("name").await.unwrap(), None);
        assert_eq!(*statuses.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn an_outage_after_the_first_request_is_reported_and_outlasted() {
    let outage = async |(start, verb): (&'static str, &str), status, reason: &str| {
        let mut work = small();
        let notes = Notes::of(&mut work);
        let seen = notes.clone();
        // The server recovers once the user has been told.
        let (destination, _) = serve(move |head| {
            let is_reported = seen.0.lock().unwrap().contains("chain/name");
            let is_down = head.starts_with(start) && head.contains("name") && !is_reported;
            if is_down { (status, PAGE) } else { (200, EMPTY_LISTING) }
        });
        destination.reach(&work.observer).await.unwrap();
        request(&destination.join("chain"), verb).await.unwrap();
        notes.assert_has(&format!("Waiting for {destination} to {verb} chain/name"));
        notes.assert_has(reason);
        notes.assert_has("has responded after");
    };
    let outages = REQUESTS.map(|request| {
        [outage(request, 503, "is unavailable (HTTP 503"), outage(request, BROKEN, "the connection to 127.0.0.1:")]
    });
    futures_util::future::join_all(outages.into_iter().flatten()).await;
}
