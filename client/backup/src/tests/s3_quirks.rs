//! Writes to S3 servers that lack a feature, demand one, or are overloaded, imitated on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use super::*;
use crate::destination::Created;

/// Instead of a status: the connection breaks in the middle of a successful response.
pub(super) const BROKEN: u16 = 0;

/// A server that responds to each request with the status and body that `respond` chooses for its lowercase head.
/// Returns a destination on it, and the statuses so far.
pub(super) fn serve(
    respond: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> (Destination, Arc<Mutex<Vec<u16>>>) {
    serve_with(&[], respond)
}

/// Like [`serve`], with further environment variables.
pub(super) fn serve_with(
    settings: &[(&str, &str)],
    respond: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> (Destination, Arc<Mutex<Vec<u16>>>) {
    let (listener, statuses) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Vec::new())));
    let (endpoint, sent) = (format!("http://{}", listener.local_addr().unwrap()), statuses.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut head) = (BufReader::new(stream.unwrap()), String::new());
            while stream.read_line(&mut head).unwrap() > "\r\n".len() {}
            let head = head.to_ascii_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            let (status, body) = respond(&head);
            sent.lock().unwrap().push(status);
            let (status, length) = if status == BROKEN { (200, body.len() + 1) } else { (status, body.len()) };
            let kind = if body.starts_with("<html") { "text/html" } else { "application/xml" };
            let headers =
                format!("ETag: \"1\"\r\nConnection: close\r\nContent-Type: {kind}\r\nContent-Length: {length}");
            write!(stream.get_mut(), "HTTP/1.1 {status} Status\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    let variables =
        [("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy"), ("AWS_ENDPOINT_URL", &endpoint)];
    let variables = variables.iter().chain(settings).map(|&(name, value)| (name.to_owned(), value.to_owned()));
    (Destination::open_with("s3://bucket/501", &S3Options::default(), variables.collect()).unwrap(), statuses)
}

#[tokio::test]
async fn a_server_without_conditional_writes_gets_a_plain_one() {
    for rejection in [(501, ""), (400, "<Error><Code>NotImplemented</Code></Error>")] {
        let (destination, statuses) =
            serve(move |head| if head.contains("if-none-match:") { rejection } else { (200, "") });
        assert_eq!(destination.create("file", "data".into()).await.unwrap(), Created::Written);
        assert_eq!(*statuses.lock().unwrap(), [rejection.0, 200]);
    }
}

#[tokio::test]
async fn an_overloaded_server_keeps_the_condition() {
    let is_first = std::cell::Cell::new(true);
    let (destination, statuses) = serve(move |head| match is_first.replace(false) {
        true => (503, ""),
        false => (if head.contains("if-none-match:") { 412 } else { 200 }, ""),
    });
    assert_eq!(destination.create("file", "data".into()).await.unwrap(), Created::AlreadyExists);
    assert_eq!(*statuses.lock().unwrap(), [503, 412]);
}

#[tokio::test]
async fn checksums_are_sent_once_object_lock_demands_them() {
    const DEMAND: &str = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is \
                          required for Put Object requests with Object Lock parameters</Message></Error>";
    let (destination, statuses) =
        serve(|head| if head.contains("x-amz-checksum-sha256:") { (200, "") } else { (400, DEMAND) });
    destination.put("file", "data".into()).await.unwrap();
    destination.create("manifest", "data".into()).await.unwrap();
    assert_eq!(*statuses.lock().unwrap(), [400, 200, 200]);

    let (destination, statuses) = serve(|_| (400, DEMAND));
    assert_fails(destination.put("file", "data".into()).await, "Object Lock");
    assert_eq!(*statuses.lock().unwrap(), [400, 400]);
}

#[tokio::test]
async fn an_object_is_deleted_without_the_bulk_request() {
    let (destination, _) = serve(|head| (if head.starts_with("delete ") { 204 } else { 400 }, ""));
    destination.delete("file").await.unwrap();
}
