//! Certificates for a cluster: an authority of its own, and one certificate for each kind of member.
//!
//! The authority is kept: who runs this again on the same folder gets new certificates, which the old ones' owners accept.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};
use time::{Duration, OffsetDateTime};

use crate::limited::URI_PREFIX;
use crate::roles::Role;
use crate::{Error, Result};

/// How long an authority is good for, in days.
const AUTHORITY_DAYS: i64 = 3650;
/// Where members on this machine are.
const HERE: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Those who get a certificate: the name of the files, the DNS name in it, and whether others connect to them.
const MEMBERS: [(&str, &str, bool); 4] = [
    ("scheduler", Role::Scheduler.name(), true),
    ("store", Role::Store.name(), true),
    ("operator", Role::Operator.name(), false),
    ("client", Role::Client.name(), false),
];

/// Makes `ca.pem`, `scheduler.pem`, `store.pem`, `operator.pem` and `client.pem` in `folder`, each with its key in a file like `store-key.pem`.
/// The scheduler and the stores may be on this machine and at `hosts`, names or addresses. The certificates are good for `days`.
///
/// # Errors
/// [`Error::Make`]: a file cannot be written, a host is invalid, or the CA's key is malformed. If the directory has
/// only one of `ca.pem` and `ca-key.pem`, the call fails before it writes anything.
pub fn make(folder: &Path, hosts: &[String], days: u32) -> Result<()> {
    let failed = |reason: String| Error::Make { path: folder.to_owned(), reason };
    fs::create_dir_all(folder).map_err(|error| failed(error.to_string()))?;
    let authority = authority(folder).map_err(failed)?;
    for (file, name, is_server) in MEMBERS {
        let hosts: &[String] = if is_server { hosts } else { &[] };
        member(folder, &authority, (file, name, is_server), hosts, days).map_err(failed)?;
    }
    Ok(())
}

/// Issues a client certificate that is [limited](crate::limited) to these keyspaces, with the CA in `folder`. Returns the
/// path of the certificate, such as `keyspace-shop+billing.pem`; its key is in `keyspace-shop+billing-key.pem`.
///
/// # Errors
/// [`Error::Make`]: the directory has no CA, a name is invalid, or a file cannot be written.
pub fn make_for_keyspaces(folder: &Path, keyspaces: &[&str], days: u32) -> Result<PathBuf> {
    let failed = |reason: String| Error::Make { path: folder.to_owned(), reason };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if keyspaces.is_empty() || keyspaces.iter().any(|name| name.is_empty() || !name.bytes().all(is_allowed)) {
        let rule = "a keyspace name consists of ASCII letters, digits, hyphens and underscores";
        return Err(failed(format!("invalid keyspace names {keyspaces:?}: {rule}")));
    }
    if !folder.join("ca.pem").exists() {
        return Err(failed("it has no CA; use the directory of the cluster's certificates".to_owned()));
    }
    let file = format!("keyspace-{}", keyspaces.join("+"));
    // The certificate for "shop-key" would otherwise replace the key for "shop".
    let file = if file.ends_with("-key") { format!("{file}+") } else { file };
    let uri = |name| format!("{URI_PREFIX}{name}").try_into().map(SanType::URI);
    let mut params = CertificateParams::default();
    let uris = keyspaces.iter().map(uri).collect::<std::result::Result<_, _>>();
    params.subject_alt_names = uris.map_err(|error: rcgen::Error| failed(error.to_string()))?;
    let authority = authority(folder).map_err(failed)?;
    issue(folder, &authority, (&file, Role::Client.name(), false), params, days).map_err(failed)?;
    Ok(folder.join(format!("{file}.pem")))
}

/// The folder's authority; a new one if there is none yet.
fn authority(folder: &Path) -> std::result::Result<Issuer<'static, KeyPair>, String> {
    let (key_file, file) = (folder.join("ca-key.pem"), folder.join("ca.pem"));
    // A new CA would overwrite the remaining file, and the cluster would reject every certificate that it signs.
    if file.exists() != key_file.exists() {
        let (present, missing) = if file.exists() { ("ca.pem", "ca-key.pem") } else { ("ca-key.pem", "ca.pem") };
        return Err(format!(
            "the directory has {present} but not {missing}, and signing needs both; restore {missing}, or use an empty \
             directory to create a new CA"
        ));
    }
    let mut params = valid_for(CertificateParams::default(), AUTHORITY_DAYS);
    params.distinguished_name.push(DnType::CommonName, "tinykv authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = if key_file.exists() {
        let text = fs::read_to_string(&key_file).map_err(|error| format!("{}: {error}", key_file.display()))?;
        KeyPair::from_pem(&text)
            .map_err(|error| format!("{} is not a valid private key: {error}", key_file.display()))?
    } else {
        let key = KeyPair::generate().map_err(|error| error.to_string())?;
        let certificate = params.self_signed(&key).map_err(|error| error.to_string())?;
        write(&key_file, &key.serialize_pem())?;
        write(&file, &certificate.pem())?;
        key
    };
    Ok(Issuer::new(params, key))
}

fn member(
    folder: &Path,
    authority: &Issuer<'static, KeyPair>,
    (file, name, is_server): (&str, &str, bool),
    hosts: &[String],
    days: u32,
) -> std::result::Result<(), String> {
    let here = HERE.iter().filter(|_| is_server).map(|&host| host.to_owned());
    let names: Vec<String> = [name.to_owned()].into_iter().chain(here).chain(hosts.iter().cloned()).collect();
    let params = CertificateParams::new(names)
        .map_err(|error| format!("a host is not a valid DNS name or IP address: {error}"))?;
    issue(folder, authority, (file, name, is_server), params, days)
}

/// Signs a certificate with the subject alternative names in `params`, and writes it and its key.
fn issue(
    folder: &Path,
    authority: &Issuer<'static, KeyPair>,
    (file, name, is_server): (&str, &str, bool),
    params: CertificateParams,
    days: u32,
) -> std::result::Result<(), String> {
    let mut params = valid_for(params, days.into());
    params.distinguished_name.push(DnType::CommonName, name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if is_server {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    let key = KeyPair::generate().map_err(|error| error.to_string())?;
    let certificate = params.signed_by(&key, authority).map_err(|error| error.to_string())?;
    write(&folder.join(format!("{file}-key.pem")), &key.serialize_pem())?;
    write(&folder.join(format!("{file}.pem")), &certificate.pem())
}

fn valid_for(mut params: CertificateParams, days: i64) -> CertificateParams {
    let now = OffsetDateTime::now_utc();
    // Clocks of other machines may be behind.
    params.not_before = now - Duration::days(1);
    // With 0 days it is over already.
    params.not_after = now + Duration::days(days) - Duration::SECOND;
    params
}

/// Replaces a file in one step. Only its owner may read a new file, because many are keys. A renewed file keeps its
/// owner and permissions, so that a service can still read it after root has renewed it.
fn write(path: &Path, text: &str) -> std::result::Result<(), String> {
    let new = path.with_extension("new");
    let written = fs::remove_file(&new).or_else(|error| match error.kind() {
        std::io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    });
    let written = written.and_then(|()| {
        let mut file = fs::File::options().write(true).create_new(true).mode(0o600).open(&new)?;
        // Only root may give a file away. The old permissions must not apply to another group.
        if let Ok(old) = fs::metadata(path)
            && fchown(&file, Some(old.uid()), Some(old.gid())).is_ok()
        {
            file.set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    });
    written.map_err(|error| format!("{}: {error}", path.display()))
}
