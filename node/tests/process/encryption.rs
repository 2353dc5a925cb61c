//! Encrypted topics, as seen by an attacker who has the disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::broker::refused;
use crate::cli::{DAMAGED, Fixture, USAGE, assert_fails, log_command};

const OLD: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const NEW: &str = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";

fn start(data: tempfile::TempDir, keys: &[&str]) -> Fixture {
    let keys = format!("encryption.master.keys.command=echo {}", keys.join(","));
    Fixture::over(data, &["--set", &keys, "--set", "log.cleaner.backoff.ms=50"])
}

fn read(fixture: &Fixture, topic: &str) -> Vec<String> {
    fixture.lines(&["consume", topic, "--from", "earliest", "--exit-at-end", "--format", "%k %v %h\n"])
}

fn random_text() -> String {
    format!("{:016x}", std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0))
}

fn grep_finds(directory: &Path, text: &str) -> bool {
    Command::new("grep").args(["-rqF", "--", text]).arg(directory).status().unwrap().success()
}

pub fn partition_directory(data: &Path, topic: &str) -> PathBuf {
    let all = fs::read_dir(data.join("partitions")).unwrap().map(|entry| entry.unwrap().path());
    all.into_iter()
        .find(|path| path.file_name().unwrap().to_str().unwrap().starts_with(&format!("{topic}-0.")))
        .unwrap()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").arg(from).arg(to).status().unwrap().success());
}

/// Writes the same records to a compacted topic before and after a crash, and crashes again. Returns what is left, and
/// what it reads.
fn written_and_killed(encryption: &str, [key, value, header]: &[String; 3]) -> (tempfile::TempDir, Vec<String>) {
    let mut fixture = start(tempfile::tempdir().unwrap(), &[OLD]);
    let configs = [encryption, "cleanup.policy=compact", "internal.segment.bytes=400", "min.cleanable.dirty.ratio=0"];
    fixture.lines(&[&["topic", "create", "t"][..], &configs.map(|config| ["-c", config]).concat()].concat());
    for round in 0..2 {
        for number in 0..6 {
            let records = format!("{key}:{value}\n{key}{round}{number}:{value}\n");
            fixture.produce(&records, &["t", "-K", ":", "-z", "none", "-H", &format!("{header}={header}")]);
        }
        fixture.broker.wait_for_log("log compacted");
        fixture = start(fixture.kill(), &[OLD]);
    }
    let mut records = read(&fixture, "t");
    // How many old values of the first key are left depends on how far compaction has got.
    records.retain(|record| !record.starts_with(&format!("{key} ")));
    (fixture.kill(), records)
}

#[test]
fn grep_finds_nothing_after_compaction_and_crashes_and_everything_in_a_twin() {
    let texts = [(); 3].map(|()| random_text());
    let (secret, records) = written_and_killed("encryption=on", &texts);
    let (twin, twin_records) = written_and_killed("encryption=off", &texts);
    assert_eq!((records.len(), &records), (12, &twin_records));
    for text in &texts {
        assert_eq!((grep_finds(secret.path(), text), grep_finds(twin.path(), text)), (false, true), "{text}");
    }
    assert!(!grep_finds(secret.path(), OLD));
}

#[test]
fn dump_and_verify_take_the_key_and_report_one_flipped_byte() {
    let fixture = start(tempfile::tempdir().unwrap(), &[OLD]);
    fixture.lines(&["topic", "create", "t", "-c", "encryption=on"]);
    fixture.produce("a secret\n", &["t"]);
    let data = fixture.stop();
    let (right, wrong) = (format!("echo {OLD}"), format!("echo {NEW}"));
    let (right, wrong) = (["--keys-command", &right], ["--keys-command", &wrong]);
    let log = partition_directory(data.path(), "t");
    assert!(log_command("verify", &log, &[]).stdout.contains("encrypted (checksums only)"));
    assert!(log_command("verify", &log, &right).stdout.contains("encrypted (authenticated)"));
    assert!(log_command("dump", &log, &[&right[..], &["--records"]].concat()).stdout.contains("value=\"a secret\""));
    assert_fails(&log_command("dump", &log, &["--records"]), USAGE, "is encrypted");
    assert_fails(&log_command("verify", &log, &wrong), USAGE, "which was not given");

    let segment = log.join("00000000000000000000.log");
    let sound = fs::read(&segment).unwrap();
    // A byte of the records, which a checksum covers too, and one of the leader epoch, which only the key vouches for.
    for (at, flags) in [(65, &[][..]), (65, &right), (15, &right)] {
        let mut flipped = sound.clone();
        flipped[at] ^= 1;
        fs::write(&segment, flipped).unwrap();
        assert_fails(&log_command("verify", data.path(), flags), DAMAGED, "1 of 2 logs damaged");
    }
}

#[test]
fn keys_change_and_no_segment_does() {
    let fixture = start(tempfile::tempdir().unwrap(), &[OLD]);
    fixture.lines(&["topic", "create", "t", "-c", "encryption=on"]);
    fixture.produce("k:first\n", &["t", "-K", ":"]);
    fixture.lines(&["topic", "alter", "t", "-c", "encryption.key.version=2"]);
    fixture.produce("k:second\n", &["t", "-K", ":"]);
    let data = fixture.stop();
    let segment = partition_directory(data.path(), "t").join("00000000000000000000.log");
    let (before, dumped) = (fs::read(&segment).unwrap(), log_command("dump", &segment, &[]).stdout);
    assert!(dumped.contains("key_version=1") && dumped.contains("key_version=2"), "{dumped}");

    let too_early = refused(data.path(), &["--set", &format!("encryption.master.keys={NEW}")]);
    assert!(
        too_early.stderr.contains("which this node does not have") && !too_early.stderr.contains(NEW),
        "{too_early:?}"
    );
    let fixture = start(data, &[NEW, OLD]);
    fixture.broker.wait_for_log("retired keys are erased");
    let fixture = start(fixture.kill(), &[NEW]);
    assert_eq!(read(&fixture, "t"), ["k first ", "k second "]);
    assert_eq!(fs::read(&segment).unwrap(), before);
    assert_fails(&log_command("verify", &segment, &["--keys-command", &format!("echo {OLD}")]), USAGE, "not given");
}

#[test]
fn a_copy_of_a_deleted_topic_is_of_no_use_even_with_the_master_key() {
    let (data, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (root, key) = (data.path().to_owned(), format!("echo {OLD}"));
    let fixture = start(data, &[OLD]);
    for topic in ["gone", "stays"] {
        fixture.lines(&["topic", "create", topic, "-c", "encryption=on"]);
        fixture.produce("k:a secret\n", &[topic, "-K", ":"]);
    }
    let (log, flags) = (partition_directory(&root, "gone"), ["--records", "--keys-command", &key]);
    assert!(log_command("dump", &log, &flags).stdout.contains("a secret"));
    copy(&log, &backup.path().join("log"));
    fixture.lines(&["topic", "delete", "gone"]);
    let retired = fixture.broker.wait_for_log("keys of a deleted topic retired");
    assert_eq!(fixture.broker.wait_for_log("retired keys are erased")["offset"], retired["offset"]);

    let data = fixture.kill();
    copy(&backup.path().join("log"), &log);
    assert_fails(&log_command("dump", &log, &flags), USAGE, "a metadata log that still has its topic");
    assert_eq!(read(&start(data, &[OLD]), "stays"), ["k a secret "]);
}
