//! `consume --share-group` against a real broker.

use std::fs::File;

use crate::broker::highwater;
use crate::cli::{Fixture, USAGE, assert_fails};

#[test]
fn a_share_consumer_acknowledges_only_what_it_has_printed() {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "jobs", "--partitions", "1"]);
    fixture.lines(&["group", "alter", "workers", "--config", "share.auto.offset.reset=earliest"]);
    fixture.lines(&["group", "alter", "workers", "--config", "share.retry.backoff.ms=0"]);
    fixture.produce("a\nb\nc\nd\n", &["jobs"]);

    let command = ["consume", "jobs", "--share-group", "workers", "--count", "1"];
    let next = |flags: &[&str]| {
        let row = fixture.json(&[&command, flags].concat()).remove(0);
        format!("{}{}", row["value"].as_str().unwrap(), row["delivery_count"])
    };
    assert_eq!([next(&["--release"]), next(&[]), next(&["--reject"])], ["a1", "a2", "b1"]);

    let mut unwritable = highwater();
    unwritable.args(command).args(["--bootstrap", &fixture.broker.address().to_string()]);
    assert!(!unwritable.stdout(File::create("/dev/full").unwrap()).output().unwrap().status.success());
    assert_eq!(next(&[]), "c1", "it has closed cleanly, which spends no delivery");

    assert_fails(&fixture.run_with(&["consume", "jobs", "--reject"], ""), USAGE, "--share-group");
    assert_fails(&fixture.run_with(&[&command[..], &["--from", "0"]].concat(), ""), USAGE, "--from");
}
