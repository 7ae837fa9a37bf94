//! Local directories, and the locations and settings that are refused. No test here sends a request.

use std::os::unix::fs::{MetadataExt, PermissionsExt};

use super::*;

pub(super) fn open_directory(path: &std::path::Path) -> Destination {
    Destination::open_with(path.to_str().unwrap(), &S3Options::default(), Vec::new()).unwrap()
}

#[tokio::test]
async fn a_directory_is_created_on_demand_and_keeps_no_temporary_files() {
    let (source, root) = (sample(), tempfile::tempdir().unwrap());
    let path = root.path().join("my backups/100% #1 [ü]");
    let destination = open_directory(&path);
    assert_fails(verify(&destination, None, &small()).await, "holds no backup");
    assert!(!path.exists());

    source.state().requests_left = Some(8);
    assert_fails(back_up(&source, &destination, &full()).await, "again to resume");
    source.state().requests_left = None;
    let attempt = std::fs::read_dir(path.join("000001")).unwrap().next().unwrap().unwrap().path();
    let half_written = attempt.join("0123456789abcdef-000009.data#1");
    std::fs::write(&half_written, "half").unwrap();
    back_up(&source, &destination, &full()).await.unwrap();
    assert!(!half_written.exists());

    let url = reqwest::Url::from_directory_path(&path).unwrap();
    let by_url = Destination::open_with(url.as_str(), &S3Options::default(), Vec::new()).unwrap();
    assert_eq!(restored(&by_url).await.data(), source.data());
    assert_fails(back_up(&source, &open_directory(root.path()), &full()).await, "is not empty");
}

#[test]
fn invalid_locations_and_s3_settings_are_refused_without_quoting_secrets() {
    let keys = [("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];
    let endpoint = "http://127.0.0.1:1";
    for (location, endpoint, variables, words) in [
        ("s3://bucket/prefix", endpoint, vec![], "no S3 credentials"),
        ("s3://bucket/prefix", endpoint, vec![keys[0], ("AWS_SECRET_ACCESS_KEY", "")], "no S3 credentials"),
        ("s3://bucket/prefix", endpoint, vec![("AWS_ACCESS_KEY_ID", "dummy\r"), keys[1]], "control character"),
        ("s3://bucket/prefix", "127.0.0.1:1", keys.to_vec(), "invalid S3 endpoint"),
        ("s3://bucket/prefix", "http://me:hunter2@127.0.0.1:1", keys.to_vec(), "invalid S3 endpoint"),
        ("s3://me:hunter2@bucket/prefix", endpoint, keys.to_vec(), "invalid bucket name"),
        ("s3://bucket/prefix?secret-access-key=hunter2", endpoint, keys.to_vec(), "no parameters"),
        ("s3://", endpoint, keys.to_vec(), "invalid bucket name"),
        ("gs://bucket", endpoint, keys.to_vec(), "not supported"),
        ("file://relative/path", endpoint, keys.to_vec(), "invalid file URL"),
        ("bucket/prefix", endpoint, keys.to_vec(), "--s3 flags"),
    ] {
        let options = S3Options { endpoint: Some(endpoint.to_owned()), ..Default::default() };
        let variables =
            variables.into_iter().map(|(name, value): (&str, &str)| (name.to_owned(), value.to_owned())).collect();
        let text = Destination::open_with(location, &options, variables).err().expect(location).to_string();
        assert!(text.contains(words) && !text.contains("hunter2"), "{location}: {text}");
    }
}

#[test]
fn a_mistyped_url_is_no_directory() {
    let open = |location: &str| Destination::open_with(location, &S3Options::default(), Vec::new()).map(drop);
    for url in ["s3:/bucket/x", "S3:bucket", "s3//bucket", " s3:/bucket", "file:/backups", "host:/backups", "gs:/x"] {
        assert_fails(open(url), "mistyped URL");
    }
    for directory in ["./s3:/bucket", "2026-01-31T02:00:00Z", "s3/bucket", "backups/a:/b"] {
        open(directory).unwrap();
    }
    assert_fails(open(""), "cannot hold backups");
    assert_fails(open(tempfile::NamedTempFile::new().unwrap().path().to_str().unwrap()), "is not a directory");
}

/// The permissions of everything in a directory.
fn modes(directory: &std::path::Path) -> Vec<u32> {
    let of = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        let inside = if path.is_dir() { modes(&path) } else { Vec::new() };
        [vec![path.metadata().unwrap().permissions().mode() & 0o777], inside].concat()
    };
    std::fs::read_dir(directory).unwrap().flat_map(of).collect()
}

#[tokio::test]
async fn scheduled_backups_in_a_directory_are_private_and_pruned_without_a_trace() {
    let (source, root) = (sample(), tempfile::tempdir().unwrap());
    std::fs::set_permissions(root.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let destination = open_directory(root.path());
    for _ in 0..2 {
        let retention = Retention::keeping(std::num::NonZeroU32::MIN);
        back_up_and_prune(&source, &destination, &full(), retention).await.unwrap().pruned.unwrap();
    }
    assert_eq!(destination.top().await.unwrap(), ["chain-000002"]);
    assert_eq!(std::collections::BTreeSet::from_iter(modes(root.path())), [0o600, 0o700].into());
    assert_eq!(root.path().metadata().unwrap().permissions().mode() & 0o777, 0o755);
    assert_eq!(restored(&destination).await.data(), source.data());
}

#[tokio::test]
async fn backups_inherit_the_group_access_of_a_prepared_directory() {
    for (prepared, below) in [(0o750, ""), (0o2755, ""), (0o2770, "2026/01-31"), (0o750, "2026/01-31")] {
        let (source, root) = (sample(), tempfile::tempdir().unwrap());
        let parent = root.path().join("prepared");
        std::fs::create_dir(&parent).unwrap();
        // Another group than the user's own, if the user may assign one.
        let own = rustix::process::getegid().as_raw();
        let mut groups = rustix::process::getgroups().unwrap().into_iter().map(|group| group.as_raw()).chain([1]);
        let group = groups.find(|&group| group != own && std::os::unix::fs::chown(&parent, None, Some(group)).is_ok());
        let within_umask = modes(root.path())[0];
        std::fs::set_permissions(&parent, std::fs::Permissions::from_mode(prepared)).unwrap();
        for _ in 0..2 {
            back_up(&source, &open_directory(&parent.join(below)), &incremental()).await.unwrap();
        }
        let expected = [0o660, 0o770].map(|mode| mode & prepared & within_umask);
        assert_eq!(std::collections::BTreeSet::from_iter(modes(&parent)), expected.into(), "{prepared:o}");
        let manifest = parent.join(below).join("000002/manifest.json");
        assert_eq!(manifest.metadata().unwrap().gid(), group.unwrap_or(own));
    }
}

#[tokio::test]
async fn s3_flags_with_an_evident_directory_only_warn() {
    let flags = S3Options { endpoint: Some("http://127.0.0.1:1".to_owned()), ..Default::default() };
    let open = |location: &str| Destination::open_with(location, &flags, Vec::new()).unwrap();
    assert_eq!(["./new", "../new", "file:///new"].map(|path| open(path).doubt()), [None, None, None]);
    assert!(open("src/new").doubt().unwrap().contains("--s3 flags are set"));

    let (source, root, mut options) = (sample(), tempfile::tempdir().unwrap(), full());
    let (destination, notes) = (open(root.path().to_str().unwrap()), Notes::of(&mut options.work));
    back_up(&source, &destination, &options).await.unwrap();
    notes.assert_has("the --s3 flags have no effect");
    assert_eq!(restored(&destination).await.data(), source.data());
}

#[tokio::test]
async fn a_directory_fails_in_plain_words() {
    let root = tempfile::tempdir().unwrap();
    let destination = open_directory(root.path());
    destination.put("file", "data".into()).await.unwrap();
    assert_fails(destination.put("file/x", "data".into()).await, "file/x: cannot write it: Not a directory; move");
}

#[tokio::test]
async fn a_scheduled_job_does_not_take_a_bucket_without_its_scheme_for_a_directory() {
    let open = |location| {
        let variables = vec![("AWS_ENDPOINT_URL".to_owned(), "http://127.0.0.1:1".to_owned())];
        Destination::open_with(location, &S3Options::default(), variables).unwrap()
    };
    assert_eq!(["./bucket/nightly", "/backups", "file:///backups"].map(|path| open(path).doubt()), [None, None, None]);
    let retention = Retention::keeping(std::num::NonZeroU32::MIN);
    assert_fails(
        back_up_and_prune(&sample(), &open("bucket/nightly"), &full(), retention).await,
        "s3://bucket/nightly",
    );
}

#[tokio::test]
async fn a_half_written_file_is_removed_and_a_foreign_one_is_not() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("000001");
    std::fs::create_dir(&directory).unwrap();
    let [own, foreign] = ["manifest.json#1", "ticket#12"].map(|name| directory.join(name));
    [&own, &foreign].iter().for_each(|path| std::fs::write(path, "").unwrap());
    open_directory(root.path()).remove_temporaries("000001").await;
    assert_eq!((own.exists(), foreign.exists()), (false, true));
}

#[tokio::test]
async fn links_and_write_protection_are_obstacles_to_deletion() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().canonicalize().unwrap();
    let (real, linked, archive) = (root.join("real"), root.join("linked"), root.join("archive"));
    std::fs::create_dir(&real).unwrap();
    std::os::unix::fs::symlink(&real, &linked).unwrap();
    let chain = open_directory(&linked).join("chain");
    assert_eq!(chain.deletion_obstacle().await, None);
    chain.put("backup/file", "data".into()).await.unwrap();
    assert_eq!(chain.deletion_obstacle().await, None, "the destination itself may be a link");

    for path in ["chain", "chain/backup", "chain/backup/file"].map(|path| real.join(path)) {
        std::fs::rename(&path, &archive).unwrap();
        std::os::unix::fs::symlink(&archive, &path).unwrap();
        assert_eq!(chain.deletion_obstacle().await, Some(format!("{} is a symbolic link", path.display())));
        std::fs::remove_file(&path).unwrap();
        std::fs::rename(&archive, &path).unwrap();

        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o500)).unwrap();
        let protected = path.is_dir().then(|| format!("{} is write-protected", path.display()));
        assert_eq!(chain.deletion_obstacle().await, protected);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
    }
}
