//! `sim shrink`: the smallest case that still fails.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use highwater_sim::case::{Case, Subject};
use highwater_sim::options::Variation;
use highwater_sim::report::command;
use highwater_sim::shrink::shrink;

use super::{silence_panics, usage_error};

/// Reduces a failing seed or case file to a minimal case.
///
/// Removes fault classes, clients, brokers and single faults for as long as the same property is violated, and writes a
/// case file for `replay`.
#[derive(Debug, clap::Args)]
pub struct Shrink {
    /// A seed or a case file.
    #[arg(value_name = "SEED|FILE")]
    subject: Subject,
    /// The output file, rewritten whenever a smaller case is found [default: seed-SEED.case].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    variation: Variation,
}

impl Shrink {
    pub fn run(&self) -> ExitCode {
        let case = match self.subject.case(&self.variation) {
            Ok(case) => case,
            Err(reason) => return usage_error(&reason),
        };
        silence_panics();
        let out = self.out.clone().unwrap_or_else(|| format!("seed-{}.case", case.seed).into());
        let began = Instant::now();
        let mut written = Ok(());
        let smallest = shrink(&case, |progress| {
            println!("{progress}");
            if written.is_ok() {
                written = write(&out, progress.smallest);
            }
        });
        let Some(smallest) = smallest else {
            println!("{} holds: there is nothing to shrink", self.subject);
            return ExitCode::FAILURE;
        };
        println!("minimal case, after {:.0} s:\n\n{smallest}", began.elapsed().as_secs_f64());
        match written {
            Ok(()) => {
                println!("replay it with: {}", command("replay", out.display()));
                ExitCode::SUCCESS
            }
            Err(error) => usage_error(&format!("cannot write {}: {error}", out.display())),
        }
    }
}

fn write(path: &Path, case: &Case) -> io::Result<()> {
    std::fs::write(path, case.to_string())
}
