//! When certificates run out, and that people hear of it in time.
//!
//! Whoever has a certificate that is good for less than a month says so in its log: when it reads the files, and every day from then on. One that
//! has run out already is refused like a damaged file, with the same remedy.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use slog::{error, warn};
use time::OffsetDateTime;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use crate::Security;
use crate::certificates::Certificates;

const DAY: i64 = 24 * 3600;
/// From so long before on it is said.
const NOTICE: i64 = 30 * DAY;
/// How long another process may take to show its certificate.
const PATIENCE: Duration = Duration::from_secs(5);

/// The moment after which a certificate is refused, in Unix seconds. Printed, it is what people have to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry(i64);

impl Expiry {
    /// That of a certificate; `None` if it is damaged.
    fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let parsed = EndEntityCert::try_from(certificate).ok()?;
        // The library tells it in its refusal alone.
        let end_of_time = UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX));
        match parsed.verify_for_usage(&[], &[], &[], end_of_time, KeyUsage::client_auth(), None, None) {
            Err(webpki::Error::CertExpired { not_after, .. }) => Some(Self(i64::try_from(not_after.as_secs()).ok()?)),
            _ => None,
        }
    }

    /// That of a process's own certificates: the first of them decides.
    pub(crate) fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        chain.iter().filter_map(Self::of).min()
    }

    /// The same, but not later than that of the authority behind them. If there are several of its name, an old and a new one, the last counts.
    pub(crate) fn with_authority(self, chain: &[CertificateDer<'_>], authorities: &[CertificateDer<'_>]) -> Self {
        let issuers: Vec<Vec<u8>> =
            chain.iter().filter_map(|own| Some(EndEntityCert::try_from(own).ok()?.issuer().to_vec())).collect();
        let has_signed = |authority: &&CertificateDer<'_>| {
            EndEntityCert::try_from(*authority).is_ok_and(|known| issuers.iter().any(|name| name == known.subject()))
        };
        authorities.iter().filter(has_signed).filter_map(Self::of).max().map_or(self, |last| last.min(self))
    }

    /// How long the certificate is good for; less than 0 once it has run out.
    pub fn seconds_left(self) -> i64 {
        self.0 - OffsetDateTime::now_utc().unix_timestamp()
    }

    /// Has it run out?
    pub fn is_over(self) -> bool {
        self.seconds_left() <= 0
    }

    /// Is it time to make a new certificate?
    pub fn is_near(self) -> bool {
        self.seconds_left() < NOTICE
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let day =
            OffsetDateTime::from_unix_timestamp(self.0).map_or_else(|_| "?".to_owned(), |at| at.date().to_string());
        match self.seconds_left() {
            ..=0 => write!(f, "expired on {day}"),
            left if left < DAY => write!(f, "expires within 24 hours"),
            left if left < 2 * DAY => write!(f, "expires in 1 day, on {day}"),
            left => write!(f, "expires in {} days, on {day}", left / DAY),
        }
    }
}

impl Certificates {
    /// Tells people if there is something to do.
    pub(crate) fn say_when_they_run_out(&self, expiry: Expiry) {
        let (file, remedy) = (self.settings.cert_path.display(), "renew it with `tinykv-ctl certificates DIR`");
        if expiry.is_over() {
            error!(self.log, "the certificate has expired, new connections to and from this process fail";
                "file" => %file, "expiry" => %expiry, "remedy" => remedy);
        } else if expiry.is_near() {
            warn!(self.log, "the certificate expires soon"; "file" => %file, "expiry" => %expiry, "remedy" => remedy);
        }
    }

    /// Does so every day, for as long as the process serves.
    #[cfg(feature = "server")]
    pub(crate) async fn remind(&self) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(Duration::from_secs(DAY.unsigned_abs())).await;
            self.say_when_they_run_out(self.current().expiry);
        }
    }
}

impl Security {
    /// When the certificates of this process run out, or their authority's; `None` if it has none.
    pub fn expiry(&self) -> Option<Expiry> {
        self.0.as_ref().map(|certificates| certificates.current().expiry)
    }

    /// When those run out that another process shows at `host:port`; `None` without certificates.
    ///
    /// # Errors
    /// It cannot be reached, or its certificate is refused: the text says why.
    pub async fn expiry_at(&self, address: &str) -> Result<Option<Expiry>, String> {
        let Some(certificates) = &self.0 else { return Ok(None) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|error| error.to_string())?;
        let connector = TlsConnector::from(Arc::clone(&certificates.current().visitor));
        let look = async {
            let mut stream = connector.connect(name, TcpStream::connect(address).await?).await?;
            let expiry = stream.get_ref().1.peer_certificates().and_then(Expiry::of_chain);
            // A farewell, so that the other side does not take the visit for a broken connection.
            let _gone = stream.shutdown().await;
            Ok(expiry)
        };
        let looked = tokio::time::timeout(PATIENCE, look).await;
        looked.map_err(|_| "the TLS handshake timed out".to_owned())?.map_err(|error: std::io::Error| error.to_string())
    }
}
