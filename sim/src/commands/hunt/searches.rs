//! The searches behind the table.

use std::collections::BTreeSet;
use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use highwater_sim::case::{Case, FaultClass};
use highwater_sim::options::Variation;
use highwater_sim::plant::Bug;
use highwater_sim::runner::run_seed;

use super::table::{Row, Table};
use super::{Hunt, SEEDS_MAX};
use crate::commands::flaws::{Flaw, Search, search};
use crate::commands::planted::by_variation;

/// A search without one fault class takes this multiple of the median number of seeds.
const WITHOUT_CLASS_TIMES: u64 = 10;

/// Runs the searches, and writes the rows of each variation when its searches have finished.
///
/// # Errors
/// The table cannot be read or written.
pub fn run(hunt: &Hunt) -> io::Result<ExitCode> {
    let until = hunt.minutes.map(|minutes| Instant::now() + Duration::from_secs_f64(minutes * 60.0));
    let mut table = Table::read()?;
    let is_wanted = |plant: &Bug| match hunt.only.is_empty() {
        true => !table.is_left_to_tests(*plant),
        false => hunt.only.contains(plant),
    };
    let mut wanted: Vec<Bug> = Bug::ALL.iter().copied().filter(is_wanted).collect();
    wanted.sort_by_key(|plant| table.row(*plant).is_some());
    let mut is_green = true;
    for (variation, plants) in by_variation(wanted.into_iter()) {
        let Some(hunted) = hunt_together(hunt, &plants, &variation, until) else {
            println!("time limit reached: the remaining rows are unchanged");
            return Ok(ExitCode::FAILURE);
        };
        // Another hunt may have written rows meanwhile.
        table = Table::read()?;
        for hunted in hunted {
            let mut row = hunted.row(&variation);
            if hunt.skip_classes {
                row.needs = table.row(row.plant).map_or("not measured", |known| &known.needs).to_owned();
            }
            println!("{row}");
            is_green &= !hunted.has_red_seed && hunted.seeds().iter().all(Option::is_some);
            table.set(row);
        }
        table.write()?;
    }
    Ok(if is_green { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What all searches for one bug have found.
struct Hunted {
    plant: Bug,
    searches: Vec<Search>,
    /// The classes of faults without which it was not found.
    needs: BTreeSet<FaultClass>,
    has_red_seed: bool,
}

/// Runs all searches for some bugs. Returns `None` if the deadline passes first.
fn hunt_together(hunt: &Hunt, plants: &[Bug], variation: &Variation, until: Option<Instant>) -> Option<Vec<Hunted>> {
    let is_late = || until.is_some_and(|until| Instant::now() >= until);
    let mut hunted: Vec<Hunted> = plants
        .iter()
        .map(|plant| Hunted { plant: *plant, searches: Vec::new(), needs: BTreeSet::new(), has_red_seed: false })
        .collect();
    for number in 0..hunt.searches {
        let begun = plants.iter().map(|plant| Search::new(Flaw::Planted(*plant), hunt.seeds)).collect();
        let done = search(begun, number * SEEDS_MAX, variation, until);
        if is_late() {
            return None;
        }
        hunted.iter_mut().zip(done).for_each(|(hunted, search)| hunted.add(search));
    }
    if !hunt.skip_classes {
        learn_classes(&mut hunted, variation, until);
    }
    (!is_late()).then_some(hunted)
}

/// Searches once more without each class of faults that a bug may need.
fn learn_classes(hunted: &mut [Hunted], variation: &Variation, until: Option<Instant>) {
    for class in FaultClass::ALL {
        let without = Variation { without: vec![class], ..variation.clone() };
        let asked: Vec<&mut Hunted> =
            hunted.iter_mut().filter(|hunted| hunted.may_need(class, variation, &without)).collect();
        let begun = asked.iter().map(|hunted| {
            Search::new(Flaw::Planted(hunted.plant), hunted.median().unwrap_or_default() * WITHOUT_CLASS_TIMES)
        });
        let done = search(begun.collect(), 0, &without, until);
        for (hunted, search) in asked.into_iter().zip(done) {
            hunted.account(&search);
            if search.found.is_none() {
                hunted.needs.insert(class);
            }
        }
    }
}

impl Hunted {
    fn add(&mut self, search: Search) {
        self.account(&search);
        self.searches.push(search);
    }

    fn account(&mut self, search: &Search) {
        self.has_red_seed |= search.has_red_seed;
    }

    /// How many seeds each search took, the fewest first; those that found nothing come last.
    fn seeds(&self) -> Vec<Option<u64>> {
        let each = (0..).zip(&self.searches);
        let mut seeds: Vec<Option<u64>> =
            each.map(|(number, search)| Some(search.found?.0 - number * SEEDS_MAX + 1)).collect();
        seeds.sort_by_key(|seeds| seeds.unwrap_or(u64::MAX));
        seeds
    }

    fn median(&self) -> Option<u64> {
        let seeds = self.seeds();
        *seeds.get(seeds.len().checked_sub(1)? / 2)?
    }

    /// The seeds that have found the bug.
    fn finds(&self) -> impl Iterator<Item = u64> {
        self.searches.iter().filter_map(|search| Some(search.found?.0))
    }

    /// Whether every seed that exposed the bug has faults of a class, and passes without them.
    fn may_need(&self, class: FaultClass, variation: &Variation, without: &Variation) -> bool {
        let flawed = Variation { plant: Some(self.plant), ..without.clone() };
        self.median().is_some()
            && self.finds().all(|seed| Case::of_seed(seed, variation).classes().contains(&class))
            && self.finds().all(|seed| run_seed(seed, &flawed, None).violation.is_none())
    }

    fn row(&self, variation: &Variation) -> Row {
        let properties: BTreeSet<&str> = self.searches.iter().filter_map(|search| Some(search.found?.1)).collect();
        let most = self.searches.iter().map(|search| search.seeds).max().unwrap_or_default();
        let seeds = |found: Option<u64>| found.map_or_else(|| format!("> {most}"), |seeds| seeds.to_string());
        Row {
            plant: self.plant,
            properties: properties.into_iter().collect::<Vec<_>>().join(", "),
            needs: self.needs.iter().map(FaultClass::to_string).collect::<Vec<_>>().join(", "),
            example: self.finds().next().map(|seed| format!("`{seed}{variation}`")).unwrap_or_default(),
            median: seeds(self.median()),
            worst: seeds(self.seeds().last().copied().flatten()),
            searches: self.searches.len() as u64,
        }
    }
}
