//! `sim run`: a range of seeds.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use highwater_sim::case::Case;
use highwater_sim::options::Variation;
use highwater_sim::report::how_to_replay;
use highwater_sim::runner::{Plan, run_many};

use super::progress::Progress;
use super::{excerpt, silence_panics, usage_error};

/// Runs a range of seeds on all cores.
///
/// The last line of stdout is one JSON object. The exit code is 1 if a seed failed, if 500 or more seeds never injected
/// one of the common fault classes, or if 1,000 or more never reached one of the expected rare states.
#[derive(Debug, clap::Args)]
pub struct Run {
    /// The number of seeds [default: 1000, or unlimited if --minutes is given].
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Stop after this many minutes.
    #[arg(long)]
    minutes: Option<f64>,
    #[command(flatten)]
    variation: Variation,
}

/// Failed seeds that are explained; more are only listed.
const EXPLAINED_MAX: usize = 3;
/// The default number of seeds.
const SEEDS: u64 = 1000;

impl Run {
    pub fn run(&self) -> ExitCode {
        if let Err(reason) = self.variation.require_possible() {
            return usage_error(&reason);
        }
        silence_panics();
        let began = Instant::now();
        let plan = Plan {
            from: self.from,
            seeds: self.seeds.unwrap_or(if self.minutes.is_some() { u64::MAX - self.from } else { SEEDS }),
            at_most: self.minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0)),
            stop_at_failure: false,
            variation: self.variation.clone(),
        };
        let mut progress = Progress::new(began, &plan.variation);
        let summary = run_many(&plan, |outcome, summary| progress.report(outcome, summary));
        progress.end();
        summary.failed.iter().take(EXPLAINED_MAX).for_each(|seed| explain(*seed, &plan.variation));
        if summary.failed.len() > EXPLAINED_MAX {
            println!("failed seeds: {:?}", summary.failed);
        }
        print!("{}", summary.describe());
        let unreached = summary.unreached(&plan.variation);
        if !unreached.is_empty() {
            println!("never reached in {} seeds: {}", summary.seeds, unreached.join(", "));
        }
        println!("{}", summary.json(began.elapsed()));
        if summary.failed.is_empty() && unreached.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// Runs a failed seed again to show how it ends.
fn explain(seed: u64, variation: &Variation) {
    let outcome = excerpt::run_and_print(&Case::of_seed(seed, variation));
    let Some(violation) = &outcome.violation else {
        return println!("seed {seed} failed but passes when rerun: the run is not deterministic");
    };
    println!("seed {seed} violates {}: {}", violation.property, violation.witness);
    println!("{}", how_to_replay(format_args!("{seed}{variation}")));
    println!();
}
