//! `sim decisive`: in which runs each of the core's named rejections has an effect.

use std::process::ExitCode;

use super::flaws::{Flaw, Search, search};
use super::planted::of_three;
use super::sources::{in_project, quoted_in};

/// Disables each named rejection of the core in turn, and reports whether any run changes.
///
/// The exit code is 1 if a rejection affects no run and is not listed in sim/blind-spots.txt.
#[derive(Debug, clap::Args)]
pub struct Decisive {
    /// The number of seeds.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
}

/// Rejections that affect no run, each with the reason.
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

/// The names of all rejections, read from the core's sources.
fn refusals() -> Vec<&'static str> {
    let mut names = quoted_in(&in_project("../core"), |source| {
        let calls = source.split("refuses(").skip(1);
        calls.filter_map(|call| Some(call.trim_start().strip_prefix('"')?.split_once('"')?.0.to_owned())).collect()
    });
    names.sort_unstable();
    names.into_iter().map(|name| &*name.leak()).collect()
}
