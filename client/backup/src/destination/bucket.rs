//! Requests to an S3 server, retried and adapted to what that server demands and lacks.
//!
//! Invariants: a listing is complete or fails, and a download never joins parts of two versions of an object.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Error, GetOptions, GetRange, GetResult, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, Result,
    RetryConfig,
};

use super::outage;
use super::problem::Problem;
use super::retry::{Retry, Tries, UploadFactor};
use crate::format::names;

pub(super) struct Bucket {
    builder: AmazonS3Builder,
    /// By whether they send checksums. Each loads the CA certificates, so the second is built on demand.
    clients: [OnceLock<Arc<AmazonS3>>; 2],
    /// A bucket with Object Lock requires them, and some other servers reject them.
    sends_checksums: AtomicBool,
    upload_factor: UploadFactor,
}

impl Bucket {
    /// Fails if the configuration is invalid.
    pub(super) fn new(builder: AmazonS3Builder) -> Result<Self> {
        let bucket = Self {
            builder: builder.with_retry(RetryConfig { max_retries: 0, ..Default::default() }),
            clients: Default::default(),
            sends_checksums: AtomicBool::new(false),
            upload_factor: UploadFactor::default(),
        };
        bucket.client(false)?;
        Ok(bucket)
    }

    pub(super) async fn get(&self, path: &Path) -> Result<Bytes> {
        let (client, mut download) = (self.client(false)?, Download::default());
        let (mut tries, mut furthest) = (Tries::default(), 0);
        while let Err(error) = tries.run(download.proceed(&client, path)).await {
            if download.received.len() > furthest {
                (tries, furthest) = (Tries::default(), download.received.len());
            }
            tries.back_off(error).await?;
        }
        Ok(download.received.into())
    }

    /// Fails with [`Error::NotImplemented`] if the server has no conditional writes, and `mode` needs them.
    pub(super) async fn put(&self, path: &Path, contents: Bytes, mode: PutMode) -> Result<()> {
        loop {
            let checksums = self.sends_checksums.load(Relaxed);
            let client = self.client(checksums)?;
            let request = || client.put_opts(path, contents.clone().into(), mode.clone().into());
            let Err(error) = Tries::of_upload(contents.len(), &self.upload_factor).repeat(request).await else {
                return Ok(());
            };
            let Error::Generic { source, .. } = &error else { return Err(error) };
            let text = source.to_string().to_ascii_lowercase();
            // The library reports the status only in this text, after the URL, which may contain anything.
            let response = text.split_once("status code: ").map_or("", |(_, response)| response);
            if mode == PutMode::Create && (response.starts_with("501") || response.contains("<code>notimplemented<")) {
                return Err(Error::NotImplemented { operation: "If-None-Match".into(), implementer: "server".into() });
            } else if !checksums && response.starts_with("400") && asks_for_checksum(response) {
                self.sends_checksums.store(true, Relaxed);
            } else {
                return Err(error);
            }
        }
    }

    pub(super) async fn delete(&self, path: &Path) -> Result<()> {
        let client = self.client(false)?;
        Tries::default().repeat(|| client.delete(path)).await
    }

    /// The directories and objects in a directory or, without a delimiter, all objects below it.
    pub(super) async fn list(&self, directory: &Path, delimiter: Option<&'static str>) -> Result<ListResult> {
        let mut all = ListResult { common_prefixes: Vec::new(), objects: Vec::new(), extensions: Default::default() };
        let collect = |page: ListResult| {
            all.common_prefixes.extend(page.common_prefixes);
            all.objects.extend(page.objects);
            ControlFlow::Continue(())
        };
        self.visit_pages(directory, delimiter, collect).await?;
        // A directory can appear on several pages.
        all.common_prefixes.sort_unstable();
        all.common_prefixes.dedup();
        Ok(all)
    }

    /// Whether a listed directory certainly has no file. A versioned bucket may list one whose files are all deleted.
    pub(super) async fn is_empty(&self, directory: &Path) -> Result<bool> {
        let mut is_empty = true;
        let search = |page: ListResult| {
            is_empty = page.common_prefixes.is_empty() && page.objects.iter().all(is_directory_marker);
            if is_empty { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        match self.visit_pages(directory, None, search).await {
            // A forbidden directory must fail only the operations that need it.
            Err(_) if outage::latest_retry() == Retry::Never => Ok(false),
            result => result.map(|()| is_empty),
        }
    }

    /// Each page has its own tries, so that a long listing survives frequent failures.
    async fn visit_pages(
        &self,
        directory: &Path,
        delimiter: Option<&'static str>,
        mut visit: impl FnMut(ListResult) -> ControlFlow<()>,
    ) -> Result<()> {
        let (client, mut tokens) = (self.client(false)?, BTreeSet::new());
        let prefix = (!directory.as_ref().is_empty()).then(|| format!("{directory}/"));
        let mut options = PaginatedListOptions { delimiter: delimiter.map(Into::into), ..Default::default() };
        loop {
            let page = Tries::default().repeat(|| client.list_paginated(prefix.as_deref(), options.clone())).await?;
            let wants_more = visit(page.result).is_continue();
            let Some(token) = page.page_token.filter(|token| wants_more && !token.is_empty()) else { return Ok(()) };
            if !tokens.insert(token.clone()) {
                return Err(outage::fail(Problem::partial_listing("its continuation token repeats")));
            }
            options.page_token = Some(token);
        }
    }

    fn client(&self, checksums: bool) -> Result<Arc<AmazonS3>> {
        let slot = &self.clients[usize::from(checksums)];
        if let Some(client) = slot.get() {
            return Ok(client.clone());
        }
        let mut builder = self.builder.clone();
        if checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let client = builder.build()?;
        Ok(slot.get_or_init(|| Arc::new(client)).clone())
    }
}

/// What the tries of a download have received.
#[derive(Default)]
struct Download {
    received: Vec<u8>,
    e_tag: Option<String>,
}

impl Download {
    async fn proceed(&mut self, client: &AmazonS3, path: &Path) -> Result<()> {
        let response = match self.request_rest(client, path).await? {
            Some(rest) => rest,
            None => {
                self.received.clear();
                client.get(path).await?
            }
        };
        self.e_tag.clone_from(&response.meta.e_tag);
        let mut parts = response.into_stream();
        while let Some(part) = parts.try_next().await? {
            self.received.extend_from_slice(&part);
        }
        Ok(())
    }

    /// `None` if the download must start at the beginning, as when the object has changed or the server has no ranges.
    async fn request_rest(&self, client: &AmazonS3, path: &Path) -> Result<Option<GetResult>> {
        if self.received.is_empty() || self.e_tag.is_none() {
            return Ok(None);
        }
        let options = GetOptions { range: Some(GetRange::Offset(self.received.len() as u64)), ..Default::default() };
        match client.get_opts(path, options).await {
            Err(error) if outage::latest_retry() != Retry::Never => Err(error),
            rest => Ok(rest.ok().filter(|rest| rest.meta.e_tag == self.e_tag)),
        }
    }
}

fn asks_for_checksum(response: &str) -> bool {
    ["content-md5", "x-amz-checksum"].iter().any(|header| response.contains(header))
}

/// Some servers and copying tools store a directory as an empty object. The library removes its final slash.
fn is_directory_marker(object: &ObjectMeta) -> bool {
    object.size == 0 && object.location.filename().is_some_and(names::is_directory_name)
}
