//! `sim replay`: one run in detail.

use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::process::ExitCode;

use highwater_sim::case::Subject;
use highwater_sim::options::Variation;
use highwater_sim::report::{command, how_to_shrink};
use highwater_sim::trace::{EventLog, print_line};

use super::{excerpt, usage_error};

/// Runs one seed or case file, and prints its faults, the end of its event log and the verdict.
///
/// The exit code is 1 if a property is violated.
#[derive(Debug, clap::Args)]
pub struct Replay {
    /// A seed or a case file.
    #[arg(value_name = "SEED|FILE")]
    subject: Subject,
    /// Print the drawn options and the whole event log.
    #[arg(long, conflicts_with = "html")]
    full: bool,
    /// Write the run's timeline to this HTML file instead of printing the run.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Record and check the clients' history, and write it to this file for `jepsen check`.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    #[command(flatten)]
    variation: Variation,
}

impl Replay {
    pub fn run(&self) -> ExitCode {
        let mut case = match self.subject.case(&self.variation) {
            Ok(case) => case,
            Err(reason) => return usage_error(&reason),
        };
        if self.history.is_some() {
            case.variation = case.variation.with_history();
        }
        let recorded = EventLog::recorded();
        let outcome = if self.html.is_some() {
            case.run(Some(&recorded))
        } else if self.full {
            print_line(format_args!("{:#?}", case.options()));
            case.run(Some(&EventLog::printed()))
        } else {
            excerpt::run_and_print(&case)
        };
        if let Some(Err(error)) = self.history.as_ref().map(|path| outcome.write_history(path)) {
            return usage_error(&format!("cannot write the history: {error}"));
        }
        if let Some(path) = &self.html {
            let again = command("replay", self.subject.with(&self.variation));
            let written =
                File::create(path).and_then(|file| recorded.write_html(BufWriter::new(file), &outcome, again));
            if let Err(error) = written {
                return usage_error(&format!("cannot write {}: {error}", path.display()));
            }
            print_line(format_args!("wrote the timeline to {}", path.display()));
        }
        print_line(format_args!(
            "trace hash {:016x}, {} acknowledged records",
            outcome.trace_hash, outcome.acked_records
        ));
        if let Some(plant) = case.variation.plant.filter(|_| !cfg!(planted)) {
            print_line(format_args!("the bug {plant} is not planted: this build has no planted bugs"));
        }
        let subject = &self.subject;
        match outcome.violation {
            None => {
                print_line(format_args!("{subject} holds"));
                ExitCode::SUCCESS
            }
            Some(violation) => {
                print_line(format_args!("{subject} violates {}: {}", violation.property, violation.witness));
                print_line(how_to_shrink(subject.with(&self.variation)));
                ExitCode::FAILURE
            }
        }
    }
}
