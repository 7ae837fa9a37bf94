//! The configuration of an S3 destination.
//!
//! Invariants: no metadata service is asked for credentials unless the user opted in, plain HTTP is used only if the
//! endpoint says so, and no error quotes a credential.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::HttpConnector;
use object_store::path::Path;
use object_store::{Certificate, ClientConfigKey, ClientOptions};

use super::bucket::Bucket;
use super::problem::Secrets;
use super::store::Store;
use super::transport::Connector;
use crate::error::{Error, Result};

/// The S3 settings that do not come from the `AWS_*` environment variables.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct S3Options {
    /// The server's URL. It overrides `AWS_ENDPOINT_URL`; without either, the server is Amazon's.
    pub endpoint: Option<String>,
    /// Whether credentials may come from the machine's or container's role if the environment has no access key.
    pub instance_credentials: bool,
}

impl S3Options {
    pub(super) fn is_set(&self) -> bool {
        self.endpoint.is_some() || self.instance_credentials
    }
}

/// Opens `bucket/prefix`.
pub(super) fn open(
    location: &str,
    options: &S3Options,
    variables: Vec<(String, String)>,
    network: impl HttpConnector,
) -> Result<Store> {
    let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
    if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
        return Err(refused(
            "invalid bucket name: write s3://bucket/prefix. The server's address goes into --s3-endpoint, and \
             credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ));
    }
    if prefix.contains('?') {
        return Err(refused("an S3 URL takes no parameters: use --s3-endpoint and the AWS_* variables"));
    }
    let prefix = Path::parse(prefix).map_err(|error| refused(format!("invalid S3 prefix: {error}")))?;

    let mut builder = from_variables(variables)?.with_bucket_name(bucket);
    let setting = |key: Key| builder.get_config_value(&key);
    let (key_id, secret, token) = (setting(Key::AccessKeyId), setting(Key::SecretAccessKey), setting(Key::Token));
    if (key_id.is_none() || secret.is_none()) && !options.instance_credentials {
        return Err(refused(
            "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --s3-instance-credentials to \
             use the role of this machine or container",
        ));
    }
    // These go into headers, where the library panics on other characters.
    if [&key_id, &token, &setting(Key::Region)].into_iter().flatten().any(|text| !is_printable(text)) {
        return Err(refused(
            "AWS_ACCESS_KEY_ID, AWS_SESSION_TOKEN or AWS_REGION contains a space or control character",
        ));
    }
    let secrets =
        Secrets([secret, token, setting(Key::Client(ClientConfigKey::ProxyUrl))].into_iter().flatten().collect());

    let endpoint = options.endpoint.clone().or_else(|| setting(Key::S3Endpoint)).or_else(|| setting(Key::Endpoint));
    let endpoint = endpoint.as_deref().map(parse_endpoint).transpose()?;
    builder = builder.with_allow_http(endpoint.as_ref().is_some_and(|url| url.scheme() == "http"));
    if let Some(url) = endpoint {
        builder = builder.with_config(Key::S3Endpoint, url.as_str().trim_end_matches('/'));
    }

    // reqwest is built without a default provider. An error means that the process already has one.
    #[allow(deprecated, reason = "it has no post-quantum algorithms, but it is the provider that tonic uses")]
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let bucket = Bucket::new(builder.with_http_connector(Connector { network, secrets: secrets.clone() }))
        .map_err(|error| refused(format!("invalid S3 configuration: {error}")))?;
    Ok(Store::remote(bucket, prefix, secrets))
}

fn from_variables(mut variables: Vec<(String, String)>) -> Result<AmazonS3Builder> {
    variables.retain(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
    // A limit on the whole request would end a slow transfer. The `retry` module ends a stalled one.
    let mut client = ClientOptions::new().with_timeout_disabled();
    if let Some((_, path)) = variables.iter().find(|(name, _)| name == "AWS_CA_BUNDLE") {
        let unusable = |reason: String| refused(format!("AWS_CA_BUNDLE: {path}: {reason}"));
        let pem = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
        let certificates = Certificate::from_pem_bundle(&pem).map_err(|error| unusable(error.to_string()))?;
        client = certificates.into_iter().fold(client, ClientOptions::with_root_certificate);
    }
    let known = variables.into_iter().filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value)));
    // Some servers have no bulk deletion, which the library would use even for one object.
    let builder = AmazonS3Builder::new().with_client_options(client).with_disable_bulk_delete(true);
    Ok(known.fold(builder, |builder, (key, value): (Key, _)| builder.with_config(key, value)))
}

fn parse_endpoint(text: &str) -> Result<reqwest::Url> {
    let is_plain = |url: &reqwest::Url| {
        matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none()
    };
    reqwest::Url::parse(text).ok().filter(is_plain).ok_or_else(|| {
        refused("invalid S3 endpoint: write https://HOST[:PORT] or http://HOST[:PORT], without credentials")
    })
}

fn is_printable(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn refused(reason: impl Into<String>) -> Error {
    Error::Refused(reason.into())
}
