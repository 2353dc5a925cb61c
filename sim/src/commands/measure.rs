//! `sim measure`: the speed of the simulator.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use highwater_sim::options::{Variation, parse_brokers};
use highwater_sim::runner::{Plan, run_many};

use super::progress::Progress;
use super::silence_panics;

/// Measures the simulator's speed on all cores, with several brokers, faults and a steady load on 16 partitions.
#[derive(Debug, clap::Args)]
pub struct Measure {
    /// How long to measure, in minutes.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// The number of brokers.
    #[arg(long, default_value_t = 5, value_parser = parse_brokers)]
    brokers: usize,
    /// Simulated seconds per run before all faults are healed.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

impl Measure {
    pub fn run(&self) -> ExitCode {
        silence_panics();
        let began = Instant::now();
        let plan = Plan {
            from: 0,
            seeds: u64::MAX,
            at_most: Some(Duration::from_secs_f64(self.minutes * 60.0)),
            stop_at_failure: false,
            variation: Variation { brokers: Some(self.brokers), steady: Some(self.seconds), ..Variation::default() },
        };
        let mut progress = Progress::new(began, &plan.variation);
        let summary = run_many(&plan, |outcome, summary| progress.report(outcome, summary));
        progress.end();
        print!("{}", summary.speed(began.elapsed()));
        println!("{}", summary.json(began.elapsed()));
        if summary.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
