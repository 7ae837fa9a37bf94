//! Requests to an S3 server, adapted to what that server demands and lacks.
//!
//! The library reports a status only in an error's text, and retries every 5xx status, even 501 Not Implemented.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{BackoffConfig, Error, ObjectStore, PutMode, Result, RetryConfig};

/// How long a request is retried while the server is unreachable or overloaded.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(120);
/// More than fit into that time.
const MAX_RETRIES: usize = 2000;

pub(super) struct Bucket {
    builder: AmazonS3Builder,
    /// By whether they send checksums, and whether they retry. Each loads the CA certificates, so few are built.
    clients: [[OnceLock<Arc<AmazonS3>>; 2]; 2],
    /// A bucket with Object Lock requires them, and some other servers reject them.
    sends_checksums: AtomicBool,
}

impl Bucket {
    pub(super) fn new(builder: AmazonS3Builder) -> Self {
        Self { builder, clients: Default::default(), sends_checksums: AtomicBool::new(false) }
    }

    /// The client for all requests but writes.
    pub(super) fn reader(&self) -> Result<Arc<AmazonS3>> {
        self.client(false, true)
    }

    /// Fails with [`Error::NotImplemented`] if the server has no conditional writes, and `mode` needs them.
    pub(super) async fn put(&self, path: &Path, contents: Bytes, mode: PutMode) -> Result<()> {
        let mut retries = mode == PutMode::Overwrite;
        loop {
            let checksums = self.sends_checksums.load(Relaxed);
            let client = self.client(checksums, retries)?;
            let Err(error) = client.put_opts(path, contents.clone().into(), mode.clone().into()).await else {
                return Ok(());
            };
            let Error::Generic { source, .. } = &error else { return Err(error) };
            let text = source.to_string().to_ascii_lowercase();
            // The text before the status has the URL, which may contain anything.
            let response = text.split_once("status code: ").map_or("", |(_, response)| response);
            if mode == PutMode::Create && (response.starts_with("501") || response.contains("<code>notimplemented<")) {
                return Err(Error::NotImplemented { operation: "If-None-Match".into(), implementer: "server".into() });
            } else if !checksums && response.starts_with("400") && asks_for_checksum(response) {
                self.sends_checksums.store(true, Relaxed);
            } else if !retries {
                retries = true;
            } else {
                return Err(error);
            }
        }
    }

    fn client(&self, checksums: bool, retries: bool) -> Result<Arc<AmazonS3>> {
        let slot = &self.clients[usize::from(checksums)][usize::from(retries)];
        if let Some(client) = slot.get() {
            return Ok(client.clone());
        }
        let mut builder = self.builder.clone().with_retry(RetryConfig {
            backoff: BackoffConfig { max_backoff: Duration::from_secs(5), ..Default::default() },
            max_retries: if retries { MAX_RETRIES } else { 0 },
            retry_timeout: RETRY_TIME,
        });
        if checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let client = builder.build()?;
        Ok(slot.get_or_init(|| Arc::new(client)).clone())
    }
}

fn asks_for_checksum(response: &str) -> bool {
    ["content-md5", "x-amz-checksum"].iter().any(|header| response.contains(header))
}
