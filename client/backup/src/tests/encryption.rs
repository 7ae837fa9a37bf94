//! Encrypted backups, and their keys.

use std::os::unix::fs::PermissionsExt;

use age::secrecy::ExposeSecret;

use super::*;

#[allow(deprecated, reason = "users have classic keys too, and they are faster in tests")]
pub(super) fn new_key() -> String {
    age::x25519::Identity::generate().to_string().expose_secret().to_owned()
}

pub(super) fn with_key(destination: &Destination, text: &str) -> Destination {
    destination.clone().with_keys(Keys::parse(text).unwrap())
}

#[track_caller]
fn assert_encrypted(files: &MemoryFiles) {
    for (path, contents) in files.contents() {
        let is_document =
            contents.starts_with(br#"{"format":2,"#) && !String::from_utf8_lossy(&contents).contains("shop");
        assert!(is_document || contents.starts_with(b"age-encryption.org/v1\n"), "{path}");
    }
}

#[tokio::test]
async fn every_file_is_encrypted_and_a_chain_resumes_and_restores() {
    let (source, (files, plain)) = (sample(), MemoryFiles::new());
    let destination = with_key(&plain, &new_key());
    files.state().writes_left = Some(8);
    assert_fails(back_up(&source, &destination, &full()).await, "again to resume");
    assert_encrypted(&files);
    files.state().writes_left = None;
    let mut options = full();
    let notes = Notes::of(&mut options.work);
    assert!(back_up(&source, &destination, &options).await.unwrap().is_encrypted);
    notes.assert_has("Resuming");
    change(&source);
    assert_eq!(back_up(&source, &destination, &incremental()).await.unwrap().puts, 3);
    assert_encrypted(&files);
    assert_eq!(restored(&destination).await.data(), source.data());
}

#[tokio::test]
async fn a_wrong_or_missing_key_is_refused_before_anything_is_written() {
    for writes_left in [None, Some(8)] {
        let (source, target, (files, plain)) = (sample(), MemoryCluster::new(2), MemoryFiles::new());
        files.state().writes_left = writes_left;
        let is_complete = back_up(&source, &with_key(&plain, &new_key()), &full()).await.is_ok();
        files.state().writes_left = None;
        let before = files.contents();
        for (destination, words) in [(with_key(&plain, &new_key()), "wrong key"), (plain, "is encrypted")] {
            assert_fails(back_up(&source, &destination, &incremental()).await, words);
            if is_complete {
                assert_fails(restore(&target, &destination, &everything()).await, words);
                assert_fails(verify(&destination, None, &small()).await, words);
            }
        }
        assert_eq!(files.contents(), before);
        target.assert_untouched();
    }
}

#[tokio::test]
async fn corruption_is_not_taken_for_a_wrong_key() {
    let (files, plain) = MemoryFiles::new();
    let destination = with_key(&plain, &new_key());
    back_up(&sample(), &destination, &full()).await.unwrap();
    for (path, contents) in files.contents() {
        let mut flipped = contents.to_vec();
        flipped[70] ^= 1;
        files.state().files.insert(path.clone(), flipped.into());
        assert_fails(verify(&destination, None, &small()).await, "is corrupted");
        files.state().files.insert(path, contents);
    }
}

#[tokio::test]
async fn a_key_never_continues_a_plain_backup() {
    let (source, (files, plain)) = (sample(), MemoryFiles::new());
    let destination = with_key(&plain, &new_key());
    files.state().writes_left = Some(8);
    assert_fails(back_up(&source, &plain, &full()).await, "again to resume");
    files.state().writes_left = None;
    back_up(&source, &destination, &full()).await.unwrap();
    assert_encrypted(&files);

    let (_, plain) = MemoryFiles::new();
    back_up(&source, &plain, &full()).await.unwrap();
    let (destination, mut work) = (with_key(&plain, &new_key()), small());
    assert_fails(back_up(&source, &destination, &incremental()).await, "are not encrypted");
    let notes = Notes::of(&mut work);
    verify(&destination, None, &work).await.unwrap();
    notes.assert_has("is not encrypted");
}

#[tokio::test]
async fn after_a_rotation_a_restore_needs_both_keys_before_it_writes() {
    let (source, (files, plain), old, new) = (sample(), MemoryFiles::new(), new_key(), new_key());
    files.state().writes_left = Some(12);
    assert_fails(back_up(&source, &with_key(&plain, &old), &full()).await, "again to resume");
    files.state().writes_left = None;
    let both = with_key(&plain, &format!("\u{feff}# new\r\n{new}\r\n\r\n  {old}  "));
    back_up(&source, &both, &full()).await.unwrap();
    let target = MemoryCluster::new(2);
    assert_fails(restore(&target, &with_key(&plain, &new), &everything()).await, "wrong key");
    target.assert_untouched();
    assert_eq!(restored(&both).await.data(), source.data());
}

#[test]
fn a_key_file_is_private_never_replaced_and_never_quoted() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("backup.key");
    Keys::create(&path).unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let text = std::fs::read_to_string(&path).unwrap();
    assert_fails(Keys::create(&path).map(drop), "exists");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    Keys::read(&path).unwrap();

    let (public, secret) = ("age1qqqq", text.lines().last().unwrap());
    for (contents, words) in [(&secret[..40], "line 1 is not"), (public, "a public key"), ("# only\n", "has no key")] {
        std::fs::write(&path, contents).unwrap();
        let error = Keys::read(&path).err().unwrap().to_string();
        assert!(error.contains(words) && !error.contains(&secret[20..40]), "{error}");
    }
}
