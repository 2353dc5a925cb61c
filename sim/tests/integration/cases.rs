//! Cases, and the regression cases in `cases/`: failures that `sim shrink` has reduced.

use std::path::{Path, PathBuf};

use highwater_sim::case::{Case, FaultClass};
use highwater_sim::options::Variation;
use highwater_sim::report::command;
use highwater_sim::runner::run_seed;
use highwater_sim::shrink::shrink;

#[test]
fn every_case_that_is_kept_does_what_it_says() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("cases");
    let entries = std::fs::read_dir(folder).expect("the cases have a folder");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("it can be read").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "case"));
    paths.sort();
    assert!(!paths.is_empty(), "the cases are found");
    for path in paths {
        let text = std::fs::read_to_string(&path).expect("a case is text");
        let case = Case::parse(&text).unwrap_or_else(|broken| panic!("{}, {broken}", path.display()));
        let violation = case.run(None).violation;
        let replay = command("replay", path.display());
        let found = violation.as_ref().map(|violation| violation.property);
        assert_eq!(found, case.expected(), "{}: {violation:?}\nreplay it with: {replay}", path.display());
    }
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
