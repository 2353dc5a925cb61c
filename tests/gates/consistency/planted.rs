//! Every planted bug is found by something that `docs/contributing/planted-bugs.md` names, and every bug in
//! `docs/contributing/regressions.md` has a check that can fail.
//!
//! This only reads the pages and the sources. The suite `planted` runs the directed tests and the saved cases, and
//! `sim hunt` the seeds.

use std::path::Path;

use highwater_core::planted::Bug;
use highwater_sim::case::Case;

const PAGE: &str = "contributing/planted-bugs.md";
const REGRESSIONS_PAGE: &str = "contributing/regressions.md";

#[test]
fn every_planted_bug_is_found_by_seeds_or_by_a_test() {
    let hunted = hunted();
    let tested = tested();
    let is_found = |bug: &Bug| hunted.contains(bug) || tested.contains(bug);
    let missed: Vec<&str> = Bug::ALL.iter().filter(|bug| !is_found(bug)).map(|bug| bug.name()).collect();
    assert!(missed.is_empty(), "run `sim hunt --only {}`, or list a directed test in docs/{PAGE}", missed.join(","));

    let head =
        "| Planted bugs | Found by `sim hunt` | Found by a directed test or a saved case instead |\n|---|---|---|\n";
    let counts = format!("| {} | {} | {} |\n", Bug::ALL.len(), hunted.len(), Bug::ALL.len() - hunted.len());
    crate::docs::check(PAGE, head, &counts);
}

#[test]
fn every_directed_test_exists() {
    for DirectedTest { bug, file, name } in directed() {
        assert!(read(&file).contains(&format!("fn {name}()")), "{file} has no test {name}, which is to find {bug}");
    }
}

#[test]
fn the_table_of_saved_cases_is_what_their_files_say() {
    let row = |case: &SavedCase| format!("| `{}` | `{}` | {} |\n", case.bug, case.file, case.property);
    let rows: String = saved_cases().iter().map(row).collect();
    crate::docs::check(PAGE, "| Planted bug | Case | Violated property |\n|---|---|---|\n", &rows);
}

#[test]
fn every_regression_of_the_broker_has_a_directed_test_or_a_saved_case() {
    let tested = tested();
    for cells in rows(REGRESSIONS_PAGE, "| Area | Bug | Planted as |") {
        let bug = bug_in(&cells[2]);
        assert!(tested.contains(&bug), "{bug} needs a directed test in docs/{PAGE}, or a case in sim/cases");
    }
}

#[test]
fn every_regression_test_of_a_service_exists() {
    for cells in rows(REGRESSIONS_PAGE, "| Bug | File | Test |") {
        let file = last_code_span(&cells[1]);
        let name = last_code_span(&cells[2]);
        assert!(read(file).contains(&format!("fn {name}()")), "{file} has no test {name}");
    }
}

struct SavedCase {
    bug: Bug,
    file: String,
    property: String,
}

struct DirectedTest {
    bug: Bug,
    file: String,
    name: String,
}

/// The bugs that most searches of `sim hunt` have found. The others have a median such as `> 20000`.
fn hunted() -> Vec<Bug> {
    let rows = rows(PAGE, "| planted bug | violated properties | required faults | median seeds |");
    let found = rows.iter().filter(|cells| cells[3].parse::<u64>().is_ok());
    found.map(|cells| bug_in(&cells[0])).collect()
}

/// The bugs that have a directed test or a saved case.
fn tested() -> Vec<Bug> {
    let by_tests = directed().into_iter().map(|test| test.bug);
    let by_cases = saved_cases().into_iter().map(|case| case.bug);
    by_tests.chain(by_cases).collect()
}

fn saved_cases() -> Vec<SavedCase> {
    let entries = std::fs::read_dir(crate::repository::root().join("sim/cases")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut files: Vec<String> = names.map(|name| format!("sim/cases/{name}")).collect();
    files.retain(|file| Path::new(file).extension().is_some_and(|extension| extension == "case"));
    files.sort();

    let parse = |file: String| {
        let case = Case::parse(&read(&file)).unwrap_or_else(|error| panic!("{file}, {error}"));
        let bug = case.variation.plant.unwrap_or_else(|| panic!("{file} plants no bug"));
        let property = case.shows.unwrap_or_else(|| panic!("{file} has no `shows` line"));
        SavedCase { bug, file, property }
    };
    files.into_iter().map(parse).collect()
}

fn directed() -> Vec<DirectedTest> {
    let parse = |cells: Vec<String>| DirectedTest {
        bug: bug_in(&cells[0]),
        file: last_code_span(&cells[1]).to_owned(),
        name: last_code_span(&cells[2]).to_owned(),
    };
    rows(PAGE, "| Planted bug | File | Test |").into_iter().map(parse).collect()
}

/// The cells of the table that begins with `head`.
fn rows(page: &str, head: &str) -> Vec<Vec<String>> {
    let text = read(&format!("docs/{page}"));
    let (_, table) = text.split_once(head).unwrap_or_else(|| panic!("{page} has no table {head}"));
    let lines = table.lines().skip(2).map_while(|line| line.strip_prefix('|'));
    lines.map(|line| line.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}

fn bug_in(cell: &str) -> Bug {
    last_code_span(cell).parse().unwrap_or_else(|_| panic!("a table names an unknown bug: {cell}"))
}

fn last_code_span(cell: &str) -> &str {
    cell.rsplit('`').nth(1).unwrap_or_else(|| panic!("a table has a cell without a name: {cell}"))
}

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
