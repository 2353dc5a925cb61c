//! `sim replay`: one world, and what happens in it.

use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::process::ExitCode;

use highwater_sim::options::Variation;
use highwater_sim::report::{command, how_to_shrink};
use highwater_sim::trace::{EventLog, print_line};

use super::refuse;
use super::subject::Subject;

/// Runs one seed, or the case of a file, and prints what happens: when, who, what.
#[derive(Debug, clap::Args)]
pub struct Replay {
    /// The seed, or the file of a case.
    #[arg(value_name = "SEED|FILE")]
    subject: Subject,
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
            Err(reason) => return refuse(&reason),
        };
        if self.history.is_some() {
            case.variation = case.variation.with_history();
        }
        let event_log = if self.html.is_some() { EventLog::recorded() } else { EventLog::printed() };
        if self.html.is_none() {
            print_line(format_args!("{:#?}", case.options()));
        }
        let outcome = case.run(Some(&event_log));
        if let Some(Err(error)) = self.history.as_ref().map(|path| outcome.write_history(path)) {
            return refuse(&format!("the history is not written: {error}"));
        }
        if let Some(path) = &self.html {
            let again = command("replay", self.subject.with(&self.variation));
            let written =
                File::create(path).and_then(|file| event_log.write_html(BufWriter::new(file), &outcome, again));
            if let Err(error) = written {
                return refuse(&format!("cannot write {}: {error}", path.display()));
            }
            print_line(format_args!("{} shows the run", path.display()));
        }
        print_line(format_args!(
            "trace hash {:016x}, {} acknowledged records",
            outcome.trace_hash, outcome.acked_records
        ));
        if let Some(plant) = case.variation.plant.filter(|_| !cfg!(planted)) {
            print_line(format_args!("the bug {plant} is not there: this build cannot plant any"));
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
