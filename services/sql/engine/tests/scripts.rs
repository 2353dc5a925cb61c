//! Runs the files in `scripts`, which have their expected output. `UPDATE_DOCS=1` rewrites it.

use std::fs;

use highwater_sql_engine::testing::transcript;
use highwater_sql_engine::{Session, Settings};

#[test]
fn scripts_have_their_expected_output() {
    let mut failed = Vec::new();
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts")).unwrap() {
        let path = entry.unwrap().path();
        let expected = fs::read_to_string(&path).unwrap();
        let found = transcript(Session::new(Settings::default()), &expected).unwrap();
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::write(&path, &found).unwrap();
        } else if let Some(((found, _), line)) = found.lines().zip(expected.lines()).zip(1..).find(|((a, b), _)| a != b)
        {
            failed.push(format!("{}:{line}: {found}", path.display()));
        } else {
            assert_eq!(found, expected);
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_script_with_crlf_runs_like_a_clean_one() {
    let clean = include_str!("scripts/select.sql");
    assert_eq!(transcript(Session::new(Settings::default()), &clean.replace('\n', "\r\n")).unwrap(), clean);
}
