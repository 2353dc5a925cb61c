use std::os::unix::fs::PermissionsExt as _;
use std::time::SystemTime;

use highwater_metadata::config::{BrokerConfig, REMOTE_URL};
use rustix::fs::{CWD, Mode, mkfifoat};
use tempfile::TempDir;

use super::*;
use crate::{Counts, Store};

fn open() -> (TempDir, Store) {
    let root = tempfile::tempdir().unwrap();
    let url = format!("file://{}", root.path().display());
    (root, Store::open(&BrokerConfig::from_pairs([(REMOTE_URL, url.as_str(), "a test")]).unwrap()).unwrap())
}

fn put(name: &str) -> Operation {
    Operation::Put { name: name.to_owned(), parts: vec!["abc".into(), "def".into()] }
}

fn get(name: &str, range: Option<Range<u64>>) -> Operation {
    Operation::Get { name: name.to_owned(), range }
}

fn list(after: Option<&String>) -> Operation {
    Operation::List { prefix: "a/".to_owned(), after: after.cloned() }
}

#[test]
fn an_object_is_read_back_and_leaves_no_directory_when_deleted() {
    let (root, store) = open();
    store.execute(put("a/b/c")).unwrap();
    assert_eq!(store.execute(get("a/b/c", None)).unwrap().body, "abcdef");
    assert_eq!(store.execute(get("a/b/c", Some(2..4))).unwrap().body, "cd");
    assert_eq!(store.execute(get("a/b/c", Some(4..9))).unwrap().body, "ef");

    store.execute(Operation::Delete(vec!["a/b/c".to_owned(), "a/never/was".to_owned()])).unwrap();
    assert_eq!(store.execute(get("a/b/c", None)), Err(StoreError::NotFound));
    assert!(!root.path().join("a").exists());
    assert_eq!(store.counts()["get"], Counts { requests: 4, errors: 1, bytes: 10 });
}

#[test]
fn pages_list_every_name_once_in_the_order_of_s3() {
    let (root, store) = open();
    let mut names = Vec::new();
    for prefix in ["a/b-", "a/b/", "a/b/1x/", "a/b0"] {
        fs::create_dir_all(root.path().join(prefix)).unwrap();
        names.extend((0..400).map(|number| format!("{prefix}{number}")));
    }
    for name in &names {
        File::create(root.path().join(name)).unwrap();
    }
    names.sort();

    assert_eq!(store.execute(list(None)).unwrap().names, names[..NAMES_MAX]);
    assert_eq!(store.execute(list(Some(&names[NAMES_MAX - 1]))).unwrap().names, names[NAMES_MAX..]);
}

/// Uploads would go below the mount point, and the brokers would then delete their segments.
#[test]
fn a_folder_that_is_no_longer_mounted_takes_no_objects() {
    let (root, store) = open();
    store.execute(put(&format!("{CLAIMS}1"))).unwrap();
    fs::remove_dir_all(root.path().join(CLAIMS)).unwrap();

    assert!(matches!(store.execute(put("a")), Err(StoreError::Rejected(_))));
    assert!(!root.path().join("a").exists());
}

#[test]
fn a_vanished_folder_rejects_every_request_and_is_not_created_again() {
    let (root, store) = open();
    fs::remove_dir(root.path()).unwrap();
    for operation in [put("a/b"), get("a/b", None), list(None), Operation::Delete(vec!["a/b".to_owned()])] {
        assert!(matches!(store.execute(operation), Err(StoreError::Rejected(text)) if text.contains("does not exist")));
    }
}

#[test]
fn a_name_cannot_lead_out_of_the_folder() {
    let (_root, store) = open();
    for name in ["../a", "/a", "a/../../b"] {
        assert!(matches!(store.execute(get(name, None)), Err(StoreError::Rejected(_))), "{name}");
    }
}

#[test]
fn only_old_temporary_files_are_removed() {
    let (root, store) = open();
    let uploads = root.path().join(UPLOADS);
    fs::create_dir(&uploads).unwrap();
    File::create(uploads.join("old")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    File::create(uploads.join("new")).unwrap();

    store.execute(put("a")).unwrap();
    assert_eq!(uploads.read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect::<Vec<_>>(), ["new"]);
}

#[test]
fn a_request_that_hangs_times_out_and_delays_no_other() {
    let (root, store) = open();
    mkfifoat(CWD, root.path().join("hung"), Mode::RWXU).unwrap();
    let (sender, receiver) = std::sync::mpsc::channel();
    store.submit(get("hung", None), Duration::from_millis(10), move |result| sender.send(result).unwrap());

    assert!(matches!(receiver.recv().unwrap(), Err(StoreError::Unavailable(_))));
    store.execute(put("a")).unwrap();
}

#[test]
fn an_object_is_as_private_as_the_data_directory() {
    let [root, data] = [0o755, 0o700].map(|mode| {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(mode)).unwrap();
        directory
    });
    Folder::new(root.path().into(), data.path().into()).put("a", &[]).unwrap();
    assert_eq!(root.path().join("a").metadata().unwrap().mode() & 0o777, 0o600);
}

#[test]
fn a_swap_needs_the_present_contents() {
    let (_root, store) = open();
    for (expected, is_done) in [(Some("1"), false), (None, true), (None, false), (Some("2"), false), (Some("1"), true)]
    {
        let swap = Operation::Swap { name: "a".to_owned(), expected: expected.map(Bytes::from), body: "1".into() };
        assert_eq!(store.execute(swap), if is_done { Ok(StoreResponse::default()) } else { Err(StoreError::Conflict) });
    }
}
