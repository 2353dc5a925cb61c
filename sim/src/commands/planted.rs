//! `sim planted`: which seed finds each bug that is planted.

use std::collections::BTreeSet;
use std::process::ExitCode;

use highwater_core::planted::Bug;
use highwater_sim::options::Variation;
use highwater_sim::plant::Plant;

use super::flaws::{Flaw, Search, search};
use super::sources::{in_project, quoted_in};

/// Plants each known bug in turn and searches for the first seed that finds it, in worlds of three brokers where it takes
/// several.
#[derive(Debug, clap::Args)]
pub struct Planted {
    /// How many seeds at most.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Only these bugs.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Plant>,
}

impl Planted {
    pub fn run(&self) -> ExitCode {
        let wanted = Plant::all().filter(|plant| self.only.is_empty() || self.only.contains(plant));
        let mut searches = Vec::new();
        for (variation, plants) in by_worlds(wanted) {
            let begun = plants.into_iter().map(|plant| Search::new(Flaw::Planted(plant), self.seeds)).collect();
            searches.extend(search(begun, self.from, &variation, None));
        }
        println!("{:<36} {:>8}  property", "planted bug", "seeds");
        searches.iter().for_each(|search| self.print(search));
        if self.only.is_empty() {
            let tripped: BTreeSet<&str> = searches.iter().filter_map(|search| Some(search.found?.1)).collect();
            let idle: Vec<String> = properties().into_iter().filter(|name| !tripped.contains(name.as_str())).collect();
            println!("properties that no planted bug breaks first: {}", idle.join(", "));
        }
        if searches.iter().all(|search| search.found.is_some()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn print(&self, Search { flaw, met, differs, found, .. }: &Search) {
        let name = flaw.name();
        match found {
            Some((seed, property)) => println!("{name:<36} {:>8}  {property}", seed - self.from + 1),
            None => {
                let sought = format!("> {}", self.seeds);
                println!(
                    "{name:<36} {sought:>8}  not found: met in {met} worlds, first seed that it changes: {differs:?}"
                );
            }
        }
    }
}

/// The worlds in which each bug is searched for: as they are drawn if one broker shows it, else those of three, or of five where a
/// broker without a vote is needed.
pub fn by_worlds(plants: impl Iterator<Item = Plant>) -> [(Variation, Vec<Plant>); 3] {
    let (alone, others): (_, Vec<_>) = plants.partition(|plant| Bug::ALL.iter().any(|(name, _)| *name == plant.name));
    let (among_five, among_three) = others.into_iter().partition(|plant| plant.bug == Bug::SilentVoterKept);
    let of_five = Variation { brokers: Some(5), ..Variation::default() };
    [(Variation::default(), alone), (of_three(), among_three), (of_five, among_five)]
}

/// Worlds of three brokers.
pub fn of_three() -> Variation {
    Variation { brokers: Some(3), ..Variation::default() }
}

/// The names of all properties: those that the heads of the oracle's modules define.
pub fn properties() -> Vec<String> {
    let mut names = quoted_in(&in_project("src"), |source| {
        let heads = source.lines().filter_map(|line| line.strip_prefix("//! * **"));
        heads.flat_map(|head| head.split("**").step_by(2).take(2).map(str::to_owned).collect::<Vec<_>>()).collect()
    });
    names.retain(|name| name.chars().all(char::is_alphanumeric));
    names.sort_unstable();
    names
}
