//! Every planted bug is found by something that `docs/contributing/planted-bugs.md` names.
//!
//! This only reads the page and the sources. The suite `planted` runs the directed tests, and `sim hunt` the seeds.

use std::path::Path;

use highwater_core::planted::Bug;

const PAGE: &str = "contributing/planted-bugs.md";

#[test]
fn every_planted_bug_is_found_by_seeds_or_by_a_directed_test() {
    let hunted = hunted();
    let directed = directed();
    let is_found = |bug: &Bug| hunted.contains(bug) || directed.iter().any(|test| test.bug == *bug);
    let missed: Vec<&str> = Bug::ALL.iter().filter(|bug| !is_found(bug)).map(|bug| bug.name()).collect();
    assert!(missed.is_empty(), "run `sim hunt --only {}`, or list a directed test in docs/{PAGE}", missed.join(","));

    let head = "| Planted bugs | Found by `sim hunt` | Found by a directed test instead |\n|---|---|---|\n";
    let counts = format!("| {} | {} | {} |\n", Bug::ALL.len(), hunted.len(), Bug::ALL.len() - hunted.len());
    crate::docs::check(PAGE, head, &counts);
}

#[test]
fn every_directed_test_exists() {
    for DirectedTest { bug, file, name } in directed() {
        assert!(read(&file).contains(&format!("fn {name}()")), "{file} has no test {name}, which is to find {bug}");
    }
}

struct DirectedTest {
    bug: Bug,
    file: String,
    name: String,
}

/// The bugs that most searches of `sim hunt` have found. The others have a median such as `> 20000`.
fn hunted() -> Vec<Bug> {
    let rows = rows("| planted bug | violated properties | required faults | median seeds |");
    let found = rows.iter().filter(|cells| cells[3].parse::<u64>().is_ok());
    found.map(|cells| bug_in(&cells[0])).collect()
}

fn directed() -> Vec<DirectedTest> {
    let parse = |cells: Vec<String>| DirectedTest {
        bug: bug_in(&cells[0]),
        file: last_code_span(&cells[1]).to_owned(),
        name: last_code_span(&cells[2]).to_owned(),
    };
    rows("| Planted bug | File | Test |").into_iter().map(parse).collect()
}

/// The cells of the table that begins with `head`.
fn rows(head: &str) -> Vec<Vec<String>> {
    let page = read(&format!("docs/{PAGE}"));
    let (_, table) = page.split_once(head).unwrap_or_else(|| panic!("{PAGE} has no table {head}"));
    let lines = table.lines().skip(2).map_while(|line| line.strip_prefix('|'));
    lines.map(|line| line.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}

fn bug_in(cell: &str) -> Bug {
    last_code_span(cell).parse().unwrap_or_else(|_| panic!("{PAGE} names an unknown bug: {cell}"))
}

fn last_code_span(cell: &str) -> &str {
    cell.rsplit('`').nth(1).unwrap_or_else(|| panic!("{PAGE} has a cell without a name: {cell}"))
}

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
