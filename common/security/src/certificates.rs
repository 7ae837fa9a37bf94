//! The certificates of a process. Files that have changed are read again when the next connection is made, in either direction; connections
//! that are open stay as they are.
//!
//! Files are replaced one after the other, and slowly at times. As long as the three do not fit together, the ones from before are used.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use slog::{Logger, info, warn};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
#[cfg(feature = "server")]
use tokio_rustls::rustls::{ServerConfig, server::WebPkiClientVerifier};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::expiry::Expiry;
use crate::{Error, Result, Settings};

/// How long the other side may take to agree on a key.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// The TLS certificates of a process, shared by its clones. The default has none, and connects without TLS.
///
/// Files that have changed are reloaded for the next connection.
#[derive(Clone, Default)]
pub struct Security(pub(crate) Option<Arc<Certificates>>);

impl Security {
    /// Loads the certificates that `settings` names. If it names none, TLS is off.
    ///
    /// # Errors
    /// [`Error::Incomplete`] and [`Error::File`].
    pub fn open(settings: &Settings, log: &Logger) -> Result<Self> {
        if !settings.has_certificates() {
            return Ok(Self::default());
        }
        settings.check(&[])?;
        let state = Stamp::of(settings);
        let loaded = Arc::new(Loaded::read(settings)?);
        let (expiry, current) = (loaded.expiry, Mutex::new(Current { loaded, seen: state }));
        let certificates = Certificates { settings: settings.clone(), log: log.clone(), current };
        certificates.say_when_they_run_out(expiry);
        Ok(Self(Some(Arc::new(certificates))))
    }

    /// Whether connections use TLS.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// The URL scheme: `https` with TLS, and otherwise `http`.
    pub fn scheme(&self) -> &'static str {
        if self.is_on() { "https" } else { "http" }
    }

    /// An endpoint for `host:port`, with the current certificates.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn endpoint(&self, address: &str) -> std::result::Result<Endpoint, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(format!("{}://{address}", self.scheme()))?;
        match &self.0 {
            None => Ok(endpoint),
            Some(certificates) => endpoint.tls_config(certificates.current().client.clone()),
        }
    }
}

/// The files and what was in them when they last fitted together.
pub(crate) struct Certificates {
    pub settings: Settings,
    pub log: Logger,
    current: Mutex<Current>,
}

struct Current {
    loaded: Arc<Loaded>,
    /// The files when they were last read, successfully or not.
    seen: Stamp,
}

impl Certificates {
    /// What is in the files now.
    pub fn current(&self) -> Arc<Loaded> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        // Taken before the files are read: what is written meanwhile is noticed the next time.
        let now = Stamp::of(&self.settings);
        if now != current.seen {
            current.seen = now;
            match Loaded::read(&self.settings) {
                Ok(loaded) => {
                    info!(self.log, "reloaded the certificates"; "cert_path" => %self.settings.cert_path.display());
                    self.say_when_they_run_out(loaded.expiry);
                    current.loaded = Arc::new(loaded);
                }
                Err(error) => {
                    warn!(self.log, "cannot load the new certificates, keeping the old ones"; "error" => %error)
                }
            }
        }
        current.loaded.clone()
    }
}

/// Tells versions of the three files apart: device and number of each, its size and its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp([Option<[i64; 5]>; 3]);

impl Stamp {
    fn of(settings: &Settings) -> Self {
        Self(settings.files().map(|(_, path)| {
            let file = std::fs::metadata(path).ok()?;
            Some([file.dev() as i64, file.ino() as i64, file.size() as i64, file.ctime(), file.ctime_nsec()])
        }))
    }
}

/// Certificates in the forms in which they are used.
pub(crate) struct Loaded {
    /// The answering side.
    #[cfg(feature = "server")]
    pub server: Arc<ServerConfig>,
    client: ClientTlsConfig,
    /// For a connection that only looks at the other side's certificate.
    pub visitor: Arc<ClientConfig>,
    pub expiry: Expiry,
}

impl Loaded {
    fn read(settings: &Settings) -> Result<Self> {
        let [authorities, own, key] = settings.files().map(|(name, path)| {
            let wrong = |reason: String| Error::File { key: name, path: path.clone(), reason };
            std::fs::read(path).map_err(|error| wrong(error.to_string()))
        });
        let (authorities, own, key) = (authorities?, own?, key?);
        let wrong =
            |name: &'static str, path: &Path, reason: String| Error::File { key: name, path: path.into(), reason };
        let wrong_ca = |reason| wrong("ca-path", &settings.ca_path, reason);
        let wrong_own = |reason| wrong("cert-path", &settings.cert_path, reason);

        let mut roots = RootCertStore::empty();
        let known = certificates_in(&authorities).map_err(wrong_ca)?;
        for certificate in known.clone() {
            roots.add(certificate).map_err(|error| wrong_ca(error.to_string()))?;
        }
        let chain = certificates_in(&own).map_err(wrong_own)?;
        let expiry = Expiry::of_chain(&chain).ok_or_else(|| wrong_own("the certificate is malformed".to_owned()))?;
        if expiry.is_over() {
            return Err(wrong_own(format!("the certificate {expiry}")));
        }
        let expiry = expiry.with_authority(&chain, &known);
        let private = PrivateKeyDer::from_pem_slice(&key).map_err(|error| {
            wrong("key-path", &settings.key_path, format!("the file contains no private key ({error})"))
        })?;
        let unusable = |reason| {
            wrong_own(format!("the certificate cannot be used with the key {}: {reason}", settings.key_path.display()))
        };
        let visitor = client_config(roots.clone(), chain.clone(), private.clone_key()).map_err(unusable)?;
        let client = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(authorities))
            .identity(Identity::from_pem(own, key))
            .timeout(HANDSHAKE);
        Ok(Self {
            #[cfg(feature = "server")]
            server: Arc::new(server_config(roots, chain, private).map_err(unusable)?),
            client,
            visitor: Arc::new(visitor),
            expiry,
        })
    }
}

fn certificates_in(pem: &[u8]) -> std::result::Result<Vec<CertificateDer<'static>>, String> {
    let found = CertificateDer::pem_slice_iter(pem).collect::<std::result::Result<Vec<_>, _>>();
    let found = found.map_err(|error| format!("the file is not valid PEM ({error})"))?;
    if found.is_empty() { Err("the file contains no PEM certificate".to_owned()) } else { Ok(found) }
}

#[expect(
    deprecated,
    reason = "it knows no post-quantum algorithms, but it is what tonic's side uses, and it builds everywhere"
)]
fn cryptography() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn client_config(
    roots: RootCertStore,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> std::result::Result<ClientConfig, String> {
    let config = ClientConfig::builder_with_provider(cryptography()).with_safe_default_protocol_versions();
    let config = config.map_err(|error| error.to_string())?.with_root_certificates(roots);
    config.with_client_auth_cert(chain, key).map_err(|error| error.to_string())
}

/// Takes connections of those alone who show a certificate of one of the authorities.
#[cfg(feature = "server")]
pub(crate) fn server_config(
    roots: RootCertStore,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> std::result::Result<ServerConfig, String> {
    let provider = cryptography();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
    let verifier = verifier.map_err(|error| error.to_string())?;
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| error.to_string())?.with_client_cert_verifier(verifier);
    let mut config = config.with_single_cert(chain, key).map_err(|error| error.to_string())?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}
