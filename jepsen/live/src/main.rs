//! The `jepsen` command: checks histories, and records them from a real cluster under injected faults.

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
mod share;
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
#[command(version, about = "Checks histories of Kafka client operations for anomalies")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Checks histories for anomalies; `docs/contributing/histories.md` describes the format and the anomalies.
    ///
    /// The exit code is 0 without anomalies, 1 with an anomaly, and 2 if a file cannot be read or a search exceeds
    /// `--steps`.
    Check(Check),
    /// Starts a cluster, injects faults while clients use it, and checks the history that they record.
    ///
    /// The exit code is that of `check`. Network faults and full disks need root.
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
    /// Anomalies to count without failing the check.
    #[arg(long, value_name = "ANOMALY,...", value_delimiter = ',')]
    allow: Vec<Anomaly>,
    /// The step limit, per file, of the linearizability searches over offset commits and topic metadata.
    #[arg(long, default_value_t = Options::default().steps_max)]
    steps: u64,
}

#[derive(Args)]
struct Generate {
    /// The number of operations, not counting the final reads.
    #[arg(long, default_value_t = 1_000)]
    operations: usize,
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    partitions: u16,
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    processes: u16,
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

/// The size of the read buffer.
const READ_BYTES: usize = 1 << 20;

/// The result for one file.
#[derive(Serialize)]
struct FileResult {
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
        // The reader of the output may have closed it, as `head` does.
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
            let result = self.check_file(file);
            if !self.json {
                if !all.is_empty() {
                    writeln!(out)?;
                }
                result.print(&mut out, self.files.len() > 1)?;
            }
            all.push(result);
        }
        let any = |valid| all.iter().any(|result| result.valid() == valid);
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

    fn check_file(&self, file: &Path) -> FileResult {
        let mut history = match read(file) {
            Ok(history) => history,
            Err(error) => {
                return FileResult { file: file.to_owned(), report: None, unreadable: Some(error.to_string()) };
            }
        };
        for anomaly in &self.allow {
            history.allow(*anomaly, None, "--allow");
        }
        let report = check(&history, Options { steps_max: self.steps });
        FileResult { file: file.to_owned(), report: Some(report), unreadable: None }
    }
}

fn read(file: &Path) -> Result<History, Unreadable> {
    let from: Box<dyn Read> =
        if file.as_os_str() == "-" { Box::new(io::stdin().lock()) } else { Box::new(File::open(file)?) };
    format::read(BufReader::with_capacity(READ_BYTES, from))
}

impl FileResult {
    fn valid(&self) -> Option<bool> {
        self.report.as_ref()?.valid
    }

    fn print(&self, out: &mut impl Write, with_name: bool) -> io::Result<()> {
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
