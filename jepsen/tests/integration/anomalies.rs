//! Each anomaly has a history that shows it, and the nearest one that does not: `histories/ANOMALY.jsonl` and `ANOMALY.not.jsonl`,
//! and more of both kinds where one is not enough.

use std::path::{Path, PathBuf};

use highwater_jepsen::report::Anomaly;
use highwater_jepsen::{Options, Report, check, format};

/// Anomalies that are always legal.
const LEGAL: [Anomaly; 4] = [Anomaly::IntSendSkip, Anomaly::G0, Anomaly::GSingle, Anomaly::G2];

fn histories() -> Vec<(String, PathBuf)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/histories");
    let files = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.map(|file| (file.file_stem().unwrap().to_str().unwrap().to_owned(), file)).collect();
    files.sort();
    files
}

fn check_file(file: &Path) -> Report {
    let history = format::read(std::fs::read(file).unwrap().as_slice()).unwrap();
    check(&history, Options::default())
}

#[test]
fn every_anomaly_is_found_where_it_is_and_alone() {
    for (name, file) in histories().into_iter().filter(|(name, _)| !name.contains(".not")) {
        let anomaly: Anomaly = name.split('.').next().unwrap().parse().unwrap();
        let report = check_file(&file);
        let wrong: Vec<Anomaly> = report.anomalies.iter().map(|tally| tally.anomaly).collect();
        if LEGAL.contains(&anomaly) {
            assert!(wrong.is_empty() && report.count(anomaly).1 > 0, "{name}:\n{report}");
        } else {
            assert_eq!(wrong, [anomaly], "{name}:\n{report}");
        }
    }
}

#[test]
fn no_anomaly_is_found_in_the_nearest_history_without_it() {
    for (name, file) in histories().into_iter().filter(|(name, _)| name.contains(".not")) {
        let anomaly: Anomaly = name.split('.').next().unwrap().parse().unwrap();
        let report = check_file(&file);
        assert_eq!(report.valid, Some(true), "{name}:\n{report}");
        let (wrong, allowed) = report.count(anomaly);
        let is_legal = name.contains(".not-");
        assert!(wrong == 0 && (allowed == 0 || is_legal), "{name}:\n{report}");
    }
}

/// A reader that is still working through a long log from its first record must not be reported as minutes late.
#[test]
fn a_reader_is_late_only_once_it_has_caught_up() {
    let sends = |offset: i64| {
        step(0, "send", &format!("[\"send\",\"a\",{offset}]"), &format!("[\"send\",\"a\",[{offset},{offset}]]"))
    };
    let polls = |read: &str| step(1, "poll", "[\"poll\"]", &format!("[\"poll\",{{\"a\":[{read}]}}]"));
    let begins = "{\"process\":1,\"type\":\"invoke\",\"f\":\"assign\",\"value\":[\"a\"],\"seek-to-beginning?\":true}\n\
                  {\"process\":1,\"type\":\"ok\",\"f\":\"assign\",\"value\":[\"a\"],\"seek-to-beginning?\":true}\n";
    let late = |steps: &[String]| {
        let history = format::read(steps.concat().as_bytes()).unwrap();
        check(&history, Options::default()).stale.count
    };
    let catches_up = [sends(0), sends(1), sends(2), begins.to_owned(), polls("[0,0]"), polls("[1,1]"), polls("[2,2]")];
    assert_eq!(late(&catches_up), 0);
    let misses = [sends(3), polls(""), polls("[3,3]")];
    assert_eq!(late(&[&catches_up[..], &misses].concat()), 1);
    let misses_two = [sends(3), sends(4), polls(""), polls("[3,3],[4,4]")];
    assert_eq!(late(&[&catches_up[..], &misses_two].concat()), 1, "polls are counted, not records");
}

/// An operation that succeeds, as two lines.
fn step(process: u32, function: &str, invoked: &str, completed: &str) -> String {
    let line = |kind: &str, value: &str| {
        format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{function}\",\"value\":[{value}]}}\n")
    };
    line("invoke", invoked) + &line("ok", completed)
}

#[test]
fn every_anomaly_has_both_histories() {
    let names: Vec<String> = histories().into_iter().map(|(name, _)| name).collect();
    for anomaly in Anomaly::ALL {
        for name in [anomaly.name().to_owned(), format!("{}.not", anomaly.name())] {
            assert!(names.contains(&name), "histories/{name}.jsonl is missing");
        }
    }
}
