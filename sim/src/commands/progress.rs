//! Progress output while many seeds run: a periodic line on stderr, and each failure at once.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use highwater_sim::options::Variation;
use highwater_sim::report::{Outcome, Summary, how_to_replay};

/// The progress output of a run over many seeds.
pub struct Progress<'a> {
    began: Instant,
    reported: Instant,
    in_place: bool,
    variation: &'a Variation,
}

impl<'a> Progress<'a> {
    const EVERY: Duration = Duration::from_secs(2);

    pub fn new(began: Instant, variation: &'a Variation) -> Self {
        Self { began, reported: began, in_place: std::io::stderr().is_terminal(), variation }
    }

    pub fn report(&mut self, outcome: &Outcome, summary: &Summary) {
        if let Some(violation) = &outcome.violation {
            eprintln!("seed {} violates {}: {}", outcome.seed, violation.property, violation.witness);
            eprintln!("{}", how_to_replay(format_args!("{}{}", outcome.seed, self.variation)));
        }
        if self.reported.elapsed() < Self::EVERY {
            return;
        }
        self.reported = Instant::now();
        let wall = self.began.elapsed().as_secs_f64();
        let (seeds, hours) = (summary.seeds as f64 / wall, summary.simulated().as_secs_f64() / 3600.0 / wall);
        let end = if self.in_place { '\r' } else { '\n' };
        let failed = summary.failed.len();
        eprint!("{} seeds, {failed} failed, {seeds:.0} seeds/s, {hours:.3} simulated hours/s{end}", summary.seeds);
        let _ = std::io::stderr().flush();
    }

    pub fn end(&self) {
        if self.in_place {
            eprintln!();
        }
    }
}
