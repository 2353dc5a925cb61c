//! `sim decisive`: in which worlds it matters that the core refuses something.

use std::process::ExitCode;

use super::flaws::{Flaw, Search, search};
use super::planted::of_three;
use super::sources::{in_project, quoted_in};

/// Switches each refusal of the core off in turn, and tells in which worlds that changes anything. Fails if one matters in none
/// and is not among the known blind spots.
#[derive(Debug, clap::Args)]
pub struct Decisive {
    /// How many seeds.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 0)]
    from: u64,
}

/// Refusals that matter in no world, each with the reason.
const BLIND_SPOTS: &str = include_str!("../../blind-spots.txt");

impl Decisive {
    pub fn run(&self) -> ExitCode {
        let known: Vec<&str> = BLIND_SPOTS.lines().filter_map(|line| Some(line.split_once(": ")?.0)).collect();
        let begun = refusals().into_iter().map(|name| Search::new(Flaw::SwitchedOff(name), self.seeds)).collect();
        let searches = search(begun, self.from, &of_three(), None);
        println!("{:<48} {:>8} {:>8}  violated property", "rejection", "differs", "fails");
        let after = |seed: Option<u64>| seed.map_or("never".to_owned(), |seed| (seed - self.from + 1).to_string());
        for Search { flaw, differs, found, .. } in &searches {
            let (noticed, by) = found.map_or((None, ""), |(seed, property)| (Some(seed), property));
            println!("{:<48} {:>8} {:>8}  {by}", flaw.name(), after(*differs), after(noticed));
        }
        let blind = searches.iter().filter(|search| search.differs.is_none()).map(|search| search.flaw.name());
        let unknown: Vec<&str> = blind.filter(|name| !known.contains(name)).collect();
        if unknown.is_empty() {
            return ExitCode::SUCCESS;
        }
        println!("these change none of {} runs, and sim/blind-spots.txt does not say why:", self.seeds);
        unknown.iter().for_each(|name| println!("  {name}"));
        ExitCode::FAILURE
    }
}

/// The names of all refusals: those that the core's sources give them.
fn refusals() -> Vec<&'static str> {
    let mut names = quoted_in(&in_project("../core"), |source| {
        let calls = source.split("refuses(").skip(1);
        calls.filter_map(|call| Some(call.trim_start().strip_prefix('"')?.split_once('"')?.0.to_owned())).collect()
    });
    names.sort_unstable();
    names.into_iter().map(|name| &*name.leak()).collect()
}
