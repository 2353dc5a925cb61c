//! `sim-services`: runs, replays and shrinks seeds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use highwater_sim::case::{Subject, load};
use highwater_sim::options::Variation;
use highwater_sim::plant::exec_planted_build;
use highwater_sim::report::{Outcome, command_of};
use highwater_sim::runner::{Plan, run_many_by};
use highwater_sim::trace::{EventLog, print_line};
use highwater_sim_services::{Bug, Service, ServiceCase};

/// Runs allocate and free memory constantly, and glibc would keep returning it to the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit code of a command that could not run.
const USAGE_ERROR: u8 = 2;

/// Simulates the schema registry, Connect, Streams or SQL on simulated brokers.
#[derive(Debug, Parser)]
#[command(name = "sim-services")]
struct Args {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    choice: Choice,
}

/// What is simulated for a seed.
#[derive(Clone, Copy, Debug, clap::Args)]
struct Choice {
    /// The service [default: that of the planted bug, or else registry]. A case file names its own.
    #[arg(long, global = true)]
    service: Option<Service>,
    /// Plant a bug, to see whether the checks find it. It takes precedence over the `plant` line of a case file.
    ///
    /// A bug of Connect, Streams or SQL first builds a simulator with planted bugs, with the profile in the environment
    /// variable PROFILE (default: dev).
    #[arg(long, global = true, value_name = "NAME")]
    plant: Option<Bug>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a range of seeds on all cores, and count the rare states that they reach. The exit code is 1 if one fails.
    Run {
        /// The number of seeds.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
    /// Run one seed or case file, and print its events. The exit code is 1 if it fails.
    Replay {
        /// A seed or a case file.
        #[arg(value_name = "SEED|FILE")]
        subject: Subject,
        /// Write the run's timeline to this HTML file instead.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Reduce a failing seed or case file to a minimal case file. The exit code is 1 if it does not fail.
    Shrink {
        /// A seed or a case file.
        #[arg(value_name = "SEED|FILE")]
        subject: Subject,
        /// The output file, rewritten whenever a smaller case is found [default: services-SEED.case].
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

impl Choice {
    fn service(self) -> Service {
        self.service.or(self.plant.map(Bug::service)).unwrap_or_default()
    }
}

fn main() -> ExitCode {
    let Args { command, choice } = Args::parse();
    let result = match command {
        Command::Run { seeds, from } => ensure_build_has(choice.plant).map(|()| run(from, seeds, choice)),
        Command::Replay { subject, html } => replay(&subject, choice, html.as_deref()),
        Command::Shrink { subject, out } => shrink(&subject, choice, out),
    };
    result.unwrap_or_else(|reason| {
        eprintln!("error: {reason}");
        ExitCode::from(USAGE_ERROR)
    })
}

fn run(from: u64, seeds: u64, choice: Choice) -> ExitCode {
    silence_panics();
    let seeds = seeds.min(u64::MAX - from);
    let plan = Plan { from, seeds, at_most: None, stop_at_failure: false, variation: Variation::default() };
    let mut reached = BTreeMap::<_, u64>::new();
    let run_seed = |seed| ServiceCase::of_seed(choice.service(), seed, choice.plant).run(None);
    let summary = run_many_by(&plan, run_seed, |outcome, _| {
        print_violation(outcome, &Subject::Seed(outcome.seed), choice, &["replay", "shrink"]);
        // SQL runs on Streams, and reaches its states too.
        let is_own =
            |state: &str| state.starts_with(&format!("{}:", choice.service())) || state.starts_with("streams:");
        for (state, count) in outcome.branches.iter().filter(|(state, _)| is_own(state)) {
            *reached.entry(*state).or_default() += count;
        }
    });
    reached.iter().for_each(|(state, count)| print_line(format_args!("{count:>9}  {state}")));
    print_line(format_args!("{} seeds, {} failed", summary.seeds, summary.failed.len()));
    if summary.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(subject: &Subject, choice: Choice, html: Option<&Path>) -> Result<ExitCode, String> {
    let event_log = if html.is_some() { EventLog::recorded() } else { EventLog::printed() };
    let outcome = case_of(subject, choice)?.run(Some(&event_log));
    if let Some(path) = html {
        let again = command("replay", subject, choice);
        File::create(path)
            .and_then(|file| event_log.write_html(BufWriter::new(file), &outcome, again))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        print_line(format_args!("wrote the timeline to {}", path.display()));
    }
    if outcome.violation.is_none() {
        print_line(format_args!("{subject} holds"));
        return Ok(ExitCode::SUCCESS);
    }
    print_violation(&outcome, subject, choice, &["shrink"]);
    Ok(ExitCode::FAILURE)
}

fn shrink(subject: &Subject, choice: Choice, out: Option<PathBuf>) -> Result<ExitCode, String> {
    let case = case_of(subject, choice)?;
    let out = out.unwrap_or_else(|| format!("services-{}.case", case.cluster.seed).into());
    silence_panics();
    let mut written = Ok(());
    let smallest = case.shrink(|progress, smallest| {
        print_line(progress);
        if written.is_ok() {
            written = std::fs::write(&out, smallest.to_string());
        }
    });
    let Some(smallest) = smallest else {
        print_line(format_args!("{subject} holds: there is nothing to shrink"));
        return Ok(ExitCode::FAILURE);
    };
    print_line(format_args!("minimal case:\n\n{smallest}"));
    written.map_err(|error| format!("cannot write {}: {error}", out.display()))?;
    print_line(format_args!(
        "replay it with: {}",
        command("replay", &Subject::File(out), Choice { service: None, plant: None })
    ));
    Ok(ExitCode::SUCCESS)
}

fn case_of(subject: &Subject, choice: Choice) -> Result<ServiceCase, String> {
    let case = match subject {
        Subject::Seed(seed) => ServiceCase::of_seed(choice.service(), *seed, None),
        Subject::File(path) => load(path, ServiceCase::parse)?,
    };

    let plant = choice.plant.or(case.plant);
    ensure_build_has(plant)?;
    Ok(ServiceCase { plant, ..case })
}

/// Hands the command over to a build with planted bugs, if this one lacks the bug.
fn ensure_build_has(plant: Option<Bug>) -> Result<(), String> {
    if plant.is_none_or(Bug::is_compiled_in) {
        return Ok(());
    }
    Err(exec_planted_build("sim-services", "dev").to_string())
}

/// Prints the violation, if there is one, and the commands of these `verbs` for it.
fn print_violation(outcome: &Outcome, subject: &Subject, choice: Choice, verbs: &[&str]) {
    let Some(violation) = &outcome.violation else { return };
    print_line(format_args!("{subject} violates {}: {}", violation.property, violation.witness));
    verbs.iter().for_each(|verb| print_line(format_args!("{verb} it with: {}", command(verb, subject, choice))));
}

fn command(verb: &str, subject: &Subject, choice: Choice) -> String {
    let service = choice.service.map(|service| format!(" --service {service}")).unwrap_or_default();
    let plant = choice.plant.map(|plant| format!(" --plant {plant}")).unwrap_or_default();
    command_of("sim-services", verb, subject.with(&Variation::default()) + &service + &plant)
}

/// A panic is reported as a violation with its seed, so the default message would only be noise.
fn silence_panics() {
    std::panic::set_hook(Box::new(|_| {}));
}
