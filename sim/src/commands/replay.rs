//! `sim replay`: one world, and what happens in it.

use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::process::ExitCode;

use highwater_sim::options::Variation;
use highwater_sim::report::{command, how_to_shrink};
use highwater_sim::trace::{EventLog, print_line};

use super::subject::Subject;
use super::{excerpt, usage_error};

/// Runs one seed, or the case of a file, and prints what happens: when, who, what.
#[derive(Debug, clap::Args)]
pub struct Replay {
    /// The seed, or the file of a case.
    #[arg(value_name = "SEED|FILE")]
    subject: Subject,
    /// Prints the drawn options and every line of the event log.
    #[arg(long, conflicts_with = "html")]
    full: bool,
    /// Writes a page that shows the run to this file, instead of printing it.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Writes what the clients have seen to this file, for `jepsen check`; it is judged too, then.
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
