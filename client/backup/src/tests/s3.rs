//! A real S3 server on loopback: `rclone serve s3`, from `PATH`. These tests are in the part "s3" of `make test-all`.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use super::destinations::open_directory;
use super::*;

const NEEDS_RCLONE: &str = "this test needs rclone 1.65 or later in PATH, for `rclone serve s3`";
const KEY_ID: &str = "dummy";
const SECRET: &str = "dummy-secret";

/// Serves a directory with the bucket `bucket`.
struct Server {
    process: Child,
    root: tempfile::TempDir,
    endpoint: String,
}

impl Server {
    fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("bucket")).unwrap();
        let process = Command::new("rclone")
            .args(["serve", "s3", "--config", "", "--addr", "127.0.0.1:0", "--auth-key", &format!("{KEY_ID},{SECRET}")])
            .arg(root.path())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect(NEEDS_RCLONE);
        let mut server = Self { process, root, endpoint: String::new() };
        let (mut log, mut seen) = (BufReader::new(server.process.stderr.take().unwrap()), String::new());
        const ADDRESS: &str = "http://127.0.0.1:";
        while !seen.contains(ADDRESS) {
            assert!(log.read_line(&mut seen).unwrap() > 0, "{NEEDS_RCLONE}; it said:\n{seen}");
        }
        let port: String = seen.split_once(ADDRESS).unwrap().1.chars().take_while(char::is_ascii_digit).collect();
        server.endpoint = format!("{ADDRESS}{port}");
        std::thread::spawn(move || std::io::copy(&mut log, &mut std::io::sink()));
        server
    }

    fn open(&self, url: &str, secret: &str) -> Destination {
        let variables = [
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", secret),
            ("AWS_ENDPOINT_URL", self.endpoint.as_str()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Destination::open_with(url, &S3Options::default(), variables.into()).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _has_exited = self.process.kill();
        self.process.wait().unwrap();
    }
}

#[tokio::test]
#[ignore = "needs rclone: make test-all PARTS=s3"]
async fn a_chain_is_resumed_extended_verified_and_restored() {
    let (server, source) = (Server::start(), sample());
    let destination = server.open("s3://bucket/backups/monday/", SECRET);
    source.put(RAW, "large", (0..8 << 20).map(|_| rand::random::<u8>()).collect::<Vec<_>>(), 0);
    source.state().requests_left = Some(10);
    assert_fails(back_up(&source, &destination, &full()).await, "again to resume");
    assert_fails(verify(&destination, None, &small()).await, "incomplete");
    source.state().requests_left = None;
    back_up(&source, &destination, &full()).await.unwrap();
    change(&source);
    back_up(&source, &destination, &incremental()).await.unwrap();

    assert_eq!(verify(&destination, None, &small()).await.unwrap().len(), 2);
    assert!(restored(&destination).await.data() == source.data());
    let copy = open_directory(&server.root.path().join("bucket/backups/monday"));
    assert!(restored(&copy).await.data() == source.data(), "the objects are also a backup in a directory");

    assert_fails(back_up(&source, &destination, &full()).await, "already holds a backup");
    assert_fails(back_up(&source, &server.open("s3://bucket", SECRET), &full()).await, "is not empty");
    assert_fails(verify(&server.open("s3://bucket/backups/mon", SECRET), None, &small()).await, "holds no backup");
}

#[tokio::test]
#[ignore = "needs rclone: make test-all PARTS=s3"]
async fn a_wrong_secret_or_bucket_is_an_error() {
    let (server, source) = (Server::start(), sample());
    let error = back_up(&source, &server.open("s3://bucket/a", "hunter2"), &full()).await.unwrap_err().to_string();
    assert!(error.contains("SignatureDoesNotMatch") && !error.contains("hunter2"), "{error}");
    assert!(error.contains("check AWS_SECRET_ACCESS_KEY") && !error.contains('<'), "{error}");
    let missing = server.open("s3://missing/a", SECRET);
    assert_fails(back_up(&source, &missing, &full()).await, "the bucket does not exist (NoSuchBucket");
    assert!(source.state().holds.is_empty());
}

#[tokio::test]
#[ignore = "needs rclone: make test-all PARTS=s3"]
async fn an_encrypted_series_is_pruned() {
    let (server, source) = (Server::start(), sample());
    let destination = encryption::with_key(&server.open("s3://bucket/nightly", SECRET), &encryption::new_key());
    let mut kept = Vec::new();
    for night in 0..5 {
        source.put(TXN, "night", night.to_string(), 0);
        let scheduled =
            back_up_and_prune(&source, &destination, &full(), Retention::keeping(2.try_into().unwrap())).await;
        kept.push(scheduled.unwrap().pruned.unwrap().kept);
    }
    assert_eq!(kept, [1, 2, 3, 2, 3]);
    assert_eq!(destination.list("chain-000001").await.unwrap(), [""; 0]);
    assert!(restored(&destination).await.data() == source.data());
}

#[tokio::test]
#[ignore = "needs rclone: make test-all PARTS=s3"]
async fn a_write_outlasts_a_minute_of_503() {
    let recovery = std::time::Instant::now() + std::time::Duration::from_secs(60);
    let (destination, statuses) =
        s3_quirks::serve(move |_| (if std::time::Instant::now() < recovery { 503 } else { 200 }, ""));
    destination.put("file", "data".into()).await.unwrap();
    assert_eq!(statuses.lock().unwrap().first(), Some(&503));
}
