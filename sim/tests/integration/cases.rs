//! Cases, and the regression cases in `cases/`: failures that `sim shrink` has reduced.
//!
//! Each regression case plants a bug, and names the property that the bug violates. So a case that no longer reaches
//! its bug fails in a build with planted bugs, instead of passing for ever.

use std::path::{Path, PathBuf};

use highwater_sim::case::{Case, FaultClass, load};
use highwater_sim::options::Variation;
use highwater_sim::report::command;
use highwater_sim::runner::run_seed;
use highwater_sim::shrink::shrink;

fn regression_cases() -> Vec<(PathBuf, Case)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("cases");
    let entries = std::fs::read_dir(folder).expect("the cases have a folder");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("it can be read").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "case"));
    paths.sort();
    assert!(!paths.is_empty(), "the cases are found");

    let read = |path: PathBuf| {
        let case = load(&path, Case::parse).unwrap_or_else(|error| panic!("{error}"));
        (path, case)
    };
    paths.into_iter().map(read).collect()
}

#[test]
fn every_regression_case_plants_a_bug_and_names_its_property() {
    for (path, case) in regression_cases() {
        assert!(
            case.variation.plant.is_some() && case.shows.is_some(),
            "{} needs `--plant NAME` in its options and a `shows` line: see docs/contributing/regressions.md",
            path.display()
        );
    }
}

#[test]
fn every_regression_case_passes_without_its_bug() {
    for (path, mut case) in regression_cases() {
        case.variation.plant = None;
        let violation = case.run(None).violation;
        assert!(
            violation.is_none(),
            "{violation:?}\nreplay it in an ordinary build with: {}",
            command("replay", path.display())
        );
    }
}

#[cfg(planted)]
#[test]
fn every_regression_case_fails_with_its_bug() {
    let mut outdated = Vec::new();
    for (path, case) in regression_cases() {
        let found = case.run(None).violation.map(|violation| violation.property);
        if found != case.expected() {
            outdated.push(format!("{} violates {found:?} instead of {:?}", path.display(), case.expected()));
        }
    }
    assert!(
        outdated.is_empty(),
        "{}\nsee \"Repairing a case\" in docs/contributing/regressions.md",
        outdated.join("\n")
    );
}

#[test]
fn a_seed_written_as_a_case_gives_the_same_run() {
    let calm = Variation { without: vec![FaultClass::PowerLoss], brokers: Some(3), ..Variation::default() };
    for (seed, variation) in [(1, Variation::default()), (6, Variation::default()), (2, calm)] {
        let case = Case::of_seed(seed, &variation);
        let read = Case::parse(&case.to_string()).expect("it was written as a case");
        assert_eq!(read.to_string(), case.to_string(), "what is written reads back as it was");
        assert_eq!(read.run(None).trace_hash, run_seed(seed, &variation, None).trace_hash, "seed {seed}");
    }
}

#[test]
fn who_is_left_out_is_not_missed() {
    for seed in [3, 8, 11] {
        let mut case = Case::of_seed(seed, &Variation { brokers: Some(3), ..Variation::default() });
        case.left_out = case.clients().into_iter().collect();
        let outcome = case.run(None);
        assert!(outcome.violation.is_none(), "seed {seed}: {:?}", outcome.violation);
        assert_eq!(outcome.acked_records, 0, "no client writes");
    }
}

#[test]
fn a_case_that_holds_is_not_made_smaller() {
    let calm = Variation { calm: true, ..Variation::default() };
    assert_eq!(shrink(&Case::of_seed(1, &calm), |_| panic!("there is no progress to report")), None);
}
