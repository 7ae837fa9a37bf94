//! Settings, and files that change under a running process. What callers may do is tested with the scheduler and with stores.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use slog::{Discard, Logger, o};

use super::*;
use crate::make::make;

fn settings(folder: &Path, name: &str) -> Settings {
    Settings {
        ca_path: folder.join("ca.pem"),
        cert_path: folder.join(format!("{name}.pem")),
        key_path: folder.join(format!("{name}-key.pem")),
        open_network: false,
    }
}

fn log() -> Logger {
    Logger::root(Discard, o!())
}

#[test]
fn three_files_or_none() {
    let mut settings = settings(Path::new("/etc/tinykv"), "store");
    settings.check(&[("addr", "0.0.0.0:1")]).unwrap();
    settings.key_path = PathBuf::new();
    let error = settings.check(&[]).unwrap_err().to_string();
    assert!(error.starts_with("key-path is missing") && error.contains("or none"), "{error}");
    Settings::default().check(&[]).unwrap();
}

#[test]
fn without_certificates_other_machines_are_let_in_only_on_request() {
    let check = |settings: &Settings, address| settings.check(&[("addr", "127.0.0.1:1"), ("status-addr", address)]);
    for here in ["127.0.0.1:20160", "127.1.2.3:1", "localhost:1", "[::1]:1", ""] {
        check(&Settings::default(), here).unwrap();
    }
    for open in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "localhost.example:1", "store-1:1"] {
        let error = check(&Settings::default(), open).unwrap_err().to_string();
        for word in ["status-addr", open, "--cert-path", "--open-network"] {
            assert!(error.contains(word), "{error}");
        }
        check(&Settings { open_network: true, ..Settings::default() }, open).unwrap();
    }
}

#[test]
fn files_that_are_of_no_use_are_named() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &[], 1).unwrap();
    let good = settings(folder.path(), "store");
    Security::open(&good, &log()).unwrap();
    fs::write(folder.path().join("text"), "no certificate").unwrap();
    let text = folder.path().join("text");
    let wrong = [
        ("ca-path", "missing", Settings { ca_path: folder.path().join("missing"), ..good.clone() }),
        ("ca-path", "text", Settings { ca_path: text.clone(), ..good.clone() }),
        ("cert-path", "text", Settings { cert_path: text.clone(), ..good.clone() }),
        ("key-path", "text", Settings { key_path: text, ..good.clone() }),
        ("cert-path", "client-key.pem", Settings { key_path: folder.path().join("client-key.pem"), ..good }),
    ];
    for (key, file, settings) in wrong {
        let error = Security::open(&settings, &log()).err().unwrap().to_string();
        for word in [key, file, "tinykv-ctl certificates"] {
            assert!(error.contains(word), "{word}: {error}");
        }
    }
}

#[test]
fn replaced_files_are_used_once_they_fit_together() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &[], 1).unwrap();
    let security = Security::open(&settings(folder.path(), "store"), &log()).unwrap();
    let certificates = security.0.unwrap();
    let first = certificates.current();
    assert!(Arc::ptr_eq(&first, &certificates.current()), "nothing has changed");

    let old_key = fs::read(folder.path().join("store-key.pem")).unwrap();
    make(folder.path(), &[], 1).unwrap();
    let new_key = fs::read(folder.path().join("store-key.pem")).unwrap();
    fs::write(folder.path().join("store-key.pem"), old_key).unwrap();
    assert!(Arc::ptr_eq(&first, &certificates.current()), "the key is still that of the old certificate");
    fs::write(folder.path().join("store-key.pem"), new_key).unwrap();
    assert!(!Arc::ptr_eq(&first, &certificates.current()));
}

#[test]
fn a_ca_with_a_missing_file_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let contents = || -> std::collections::BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    };
    make(folder.path(), &[], 1).unwrap();
    let ca_file = folder.path().join("ca.pem");
    let ca = fs::read(&ca_file).unwrap();
    for name in ["ca-key.pem", "ca.pem"] {
        let file = folder.path().join(name);
        let saved = fs::read(&file).unwrap();
        fs::remove_file(&file).unwrap();

        let before = contents();
        let error = make(folder.path(), &[], 1).unwrap_err().to_string();
        assert!(error.contains(&format!("restore {name}")) && error.contains("empty directory"), "{error}");
        assert!(contents() == before, "a failed call writes nothing");

        fs::write(&file, saved).unwrap();
        make(folder.path(), &[], 1).unwrap();
        assert!(contents()[&ca_file] == ca, "the restored file renews under the same CA");
    }
}

#[test]
fn a_certificate_that_has_run_out_is_of_no_use() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &[], 0).unwrap();
    let error = Security::open(&settings(folder.path(), "store"), &log()).err().unwrap().to_string();
    for word in ["cert-path", "store.pem", "expired on 2", "tinykv-ctl certificates"] {
        assert!(error.contains(word), "{word}: {error}");
    }
}

#[test]
fn it_is_time_for_a_new_one_a_month_before() {
    let folder = tempfile::tempdir().unwrap();
    let expiry = |days| {
        make(folder.path(), &[], days).unwrap();
        Security::open(&settings(folder.path(), "client"), &log()).unwrap().expiry().unwrap()
    };
    assert!(!expiry(31).is_near());
    let near = expiry(13);
    assert!(near.is_near() && !near.is_over());
    assert!(near.to_string().starts_with("expires in 12 days, on 2"), "{near}");
    let authority = expiry(36_500);
    assert!(authority.seconds_left() < 3651 * 24 * 3600, "nobody outlives the authority: {authority}");
    assert_eq!(Security::default().expiry(), None);
}

/// Serves one TLS connection with the certificate `name` of a folder, whatever its age. Returns what became of it.
async fn serve_one(folder: &Path, name: &str) -> (String, tokio::task::JoinHandle<std::io::Result<()>>) {
    use tokio_rustls::rustls::RootCertStore;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
    let pem = |file: &str| CertificateDer::from_pem_file(folder.join(file)).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(pem("ca.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(folder.join(format!("{name}-key.pem"))).unwrap();
    let config = certificates::server_config(roots, vec![pem(&format!("{name}.pem"))], key).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let served = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(stream).await.map(drop)
    });
    (address, served)
}

#[tokio::test]
async fn the_certificate_of_another_process_is_looked_at() {
    let folder = tempfile::tempdir().unwrap();
    make(folder.path(), &[], 13).unwrap();
    let security = Security::open(&settings(folder.path(), "operator"), &log()).unwrap();
    let (address, served) = serve_one(folder.path(), "store").await;
    assert!(security.expiry_at(&address).await.unwrap().unwrap().is_near());
    served.await.unwrap().unwrap();

    make(folder.path(), &[], 0).unwrap();
    let (address, served) = serve_one(folder.path(), "store").await;
    let error = security.expiry_at(&address).await.unwrap_err();
    assert!(error.contains("certificate expired"), "{error}");
    served.await.unwrap().unwrap_err();
}

#[test]
fn a_certificate_is_limited_by_its_tinykv_uris() {
    use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};

    let folder = tempfile::tempdir().unwrap();
    let issue = |names: &[&str]| make::make_for_keyspaces(folder.path(), names, 1);
    assert!(issue(&["shop"]).unwrap_err().to_string().contains("no CA"));
    make(folder.path(), &[], 1).unwrap();
    for invalid in [&[][..], &[""], &["../shop"]] {
        assert!(issue(invalid).unwrap_err().to_string().contains("invalid keyspace names"));
    }
    let limit =
        |path: PathBuf| limited::keyspaces_of(&CertificateDer::from_pem_slice(&fs::read(path).unwrap()).unwrap());
    assert_eq!(limit(issue(&["Shop", "-a_b"]).unwrap()).unwrap(), ["Shop", "-a_b"]);
    assert_eq!(limit(folder.path().join("client.pem")), None);
    issue(&["shop"]).and_then(|_| issue(&["shop-key"])).unwrap();
    Security::open(&settings(folder.path(), "keyspace-shop"), &log()).unwrap();

    for (uri, expected) in [("TinyKV:keyspaces:shop", Some(Vec::new())), ("spiffe://example/shop", None)] {
        let mut params = rcgen::CertificateParams::default();
        params.subject_alt_names = vec![rcgen::SanType::URI(uri.try_into().unwrap())];
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(limited::keyspaces_of(certificate.der()), expected, "{uri}");
    }
}
