//! Tiered storage with a folder as the store.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::broker::highwater;
use crate::cli::{DAMAGED, Done, FAILED, Fixture, NOT_FOUND, assert_fails, finish};
use crate::encryption::partition_directory;

const RECORDS: usize = 1000;

fn verify(url: &str) -> Done {
    let mut command = highwater();
    command.args(["bucket", "verify", url]);
    finish(command, "")
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|entry| files_below(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn await_removal(segment: &Path) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while segment.exists() {
        assert!(Instant::now() < deadline, "{} is not evicted", segment.display());
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn evicted_records_are_read_from_the_folder_and_damage_there_is_named() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("--set=remote.storage.url=file://{}", bucket.path().display());
    let flags = [url.as_str(), "--set=remote.storage.restore.point.interval.ms=0"];
    assert_fails(&verify(&url), NOT_FOUND, "no cluster's objects");

    let data = tempfile::tempdir().unwrap();
    let root = data.path().to_owned();
    let fixture = Fixture::over(data, &flags);
    let records: Vec<_> = (0..RECORDS).map(|number| format!("{number:0100}")).collect();
    fixture.lines(&["topic", "create", "t"]);
    fixture.produce(&records.join("\n"), &["t"]);
    fixture.lines(&["topic", "alter", "t", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1"]);
    await_removal(&partition_directory(&root, "t").join("00000000000000000000.log"));

    let fixture = Fixture::over(fixture.kill(), &flags);
    assert_eq!(fixture.lines(&["consume", "t", "--exit-at-end"]), records);
    assert_eq!(verify(&url).code, 0);

    let target = tempfile::tempdir().unwrap();
    let mut backup = highwater();
    backup.arg("backup").arg(target.path()).arg("--data").arg(&root);
    assert_fails(&finish(backup, ""), FAILED, "topic t is tiered");

    let extent = files_below(bucket.path()).into_iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let problem = format!("offsets 0 to 999: {}", extent.strip_prefix(bucket.path()).unwrap().display());
    let mut bytes = fs::read(&extent).unwrap();
    bytes[1000] ^= 1;
    fs::write(&extent, bytes).unwrap();

    let done = verify(&url);
    assert_eq!(done.code, DAMAGED, "{}", done.stderr);
    assert!(done.stdout.contains(&format!("{problem}: its checksum is wrong")), "{}", done.stdout);
}
