//! `jepsen`: judges what clients of a broker have seen, and has them see something.

mod client;
mod cluster;
mod context;
mod external_client;
mod groups;
mod members;
mod nemesis;
mod network;
mod queue;
mod recorder;
mod run;
mod topics;

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use highwater_jepsen::format::{self, Unreadable};
use highwater_jepsen::generate::{Shape, generate};
use highwater_jepsen::report::Anomaly;
use highwater_jepsen::{History, Options, Report, check};
use serde::Serialize;

#[derive(Parser)]
#[command(version, about = "Judges histories of what clients of a broker have seen")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Looks for anomalies in histories; `docs/contributing/histories.md` describes both.
    ///
    /// The exit code is 0 if there are none, 1 if there is one, and 2 if a file cannot be read or a search was given up.
    Check(Check),
    /// Starts a cluster, lets things go wrong while clients use it, and judges what they have seen.
    ///
    /// The exit code is that of `check`. Root gets faults of the network and full disks too.
    Run(run::Run),
    /// Writes a history without anomalies to the standard output.
    Generate(Generate),
}

#[derive(Args)]
struct Check {
    /// Files of JSON lines; `-` is the standard input.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Writes one JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Anomalies that are no fault in these histories.
    #[arg(long, value_name = "ANOMALY,...", value_delimiter = ',')]
    allow: Vec<Anomaly>,
    /// How many steps the searches for an order of commits and metadata may take in a file.
    #[arg(long, default_value_t = Options::default().steps_max)]
    steps: u64,
}

#[derive(Args)]
struct Generate {
    /// How many operations, but for those that read everything at the end.
    #[arg(long, default_value_t = 1_000)]
    operations: usize,
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    partitions: u16,
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    processes: u16,
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

/// How much is read from a file at once.
const READ_BYTES: usize = 1 << 20;

/// What became of one file.
#[derive(Serialize)]
struct Judged {
    file: PathBuf,
    #[serde(flatten)]
    report: Option<Report>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unreadable: Option<String>,
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Check(command) => command.run(),
        Command::Run(command) => command.run(),
        Command::Generate(command) => command.run(),
    };
    done.unwrap_or_else(|error| {
        // Whoever reads the output may have seen enough.
        if error.kind() != io::ErrorKind::BrokenPipe {
            eprintln!("jepsen: {error}");
        }
        ExitCode::from(2)
    })
}

impl Check {
    fn run(&self) -> io::Result<ExitCode> {
        let mut out = io::stdout().lock();
        let mut all = Vec::new();
        for file in &self.files {
            let judged = self.judge(file);
            if !self.json {
                if !all.is_empty() {
                    writeln!(out)?;
                }
                judged.tell(&mut out, self.files.len() > 1)?;
            }
            all.push(judged);
        }
        let any = |valid| all.iter().any(|judged| judged.valid() == valid);
        let valid = if any(Some(false)) { Some(false) } else { (!any(None)).then_some(true) };
        if self.json {
            serde_json::to_writer(&mut out, &serde_json::json!({ "valid": valid, "histories": all }))?;
            writeln!(out)?;
        }
        Ok(ExitCode::from(match valid {
            Some(true) => 0,
            Some(false) => 1,
            None => 2,
        }))
    }

    fn judge(&self, file: &Path) -> Judged {
        let mut history = match read(file) {
            Ok(history) => history,
            Err(error) => return Judged { file: file.to_owned(), report: None, unreadable: Some(error.to_string()) },
        };
        for anomaly in &self.allow {
            history.allow(*anomaly, None, "--allow");
        }
        let report = check(&history, Options { steps_max: self.steps });
        Judged { file: file.to_owned(), report: Some(report), unreadable: None }
    }
}

fn read(file: &Path) -> Result<History, Unreadable> {
    let from: Box<dyn Read> =
        if file.as_os_str() == "-" { Box::new(io::stdin().lock()) } else { Box::new(File::open(file)?) };
    format::read(BufReader::with_capacity(READ_BYTES, from))
}

impl Judged {
    fn valid(&self) -> Option<bool> {
        self.report.as_ref()?.valid
    }

    fn tell(&self, out: &mut impl Write, with_name: bool) -> io::Result<()> {
        let name = self.file.display();
        if let Some(problem) = &self.unreadable {
            eprintln!("jepsen: {name}: {problem}");
        }
        let Some(report) = &self.report else { return Ok(()) };
        if with_name {
            writeln!(out, "{name}")?;
        }
        write!(out, "{report}")
    }
}

impl Generate {
    fn run(&self) -> io::Result<ExitCode> {
        let (partitions, processes) = (self.partitions.into(), self.processes.into());
        let shape = Shape { operations: self.operations, partitions, processes, seed: self.seed };
        let history = generate(shape).map_err(io::Error::other)?;
        format::write(&history, BufWriter::new(io::stdout().lock()))?;
        Ok(ExitCode::SUCCESS)
    }
}
