//! `highwater test`: runs an unmodified application under faults, and judges its output.
//!
//! A *round* starts a new cluster and the application, writes the whole input, injects its faults, and waits until the
//! application has finished. Two rounds without faults give the *reference*, with which the others are compared.
//!
//! | module | job |
//! |---|---|
//! | `campaign` | the order of the rounds, and the shrinking of one that fails |
//! | `round` | the steps of one round, with its `cluster` and `instances` |
//! | `proxy` | carries an instance's requests, shows them to `traffic`, and does to them what `injector` decides |
//! | `judge` | compares the records that `topics` has read with the reference |
//! | `story`, `report` | explain a violation from the round's `history` |
//!
//! Invariants:
//! * Every fault is one that Kafka can produce. The brokers are ordinary ones, and know nothing of the test.
//! * A violation is reported only if the same round passes without its faults. Any doubt makes the run undecided.
//! * No process outlives the run.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod admin;
mod args;
mod campaign;
mod cluster;
mod history;
mod injector;
mod input;
mod instances;
mod judge;
mod process;
mod proxy;
mod report;
mod round;
mod schedule;
mod story;
mod topics;
mod traffic;

use std::collections::BTreeMap;
use std::process::ExitCode;

use highwater_program::signals::Signals;
use highwater_program::terminal::sanitize::printable;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use self::args::Args;

const VIOLATED: u8 = 1;
const UNDECIDED: u8 = 2;
/// As a shell reports SIGINT.
const INTERRUPTED: u8 = 130;

/// A topic's name and a partition's index.
type Partition = (String, i32);
type Offsets = BTreeMap<Partition, i64>;
type Result<T> = std::result::Result<T, Undecided>;

/// Why the application cannot be judged.
#[derive(Debug)]
struct Undecided(String);

impl<E: std::error::Error> From<E> for Undecided {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

/// Runs the subcommand to its exit code.
pub fn run(args: &Args) -> ExitCode {
    // Each connection of the application takes two descriptors, and macOS begins with 256.
    let _ =
        setrlimit(Resource::Nofile, Rlimit { current: highwater_os::descriptors_max(), ..getrlimit(Resource::Nofile) });

    let ended = highwater_cli::block_on(async {
        let mut signals = Signals::listen()?;
        // Dropping the campaign ends its processes.
        tokio::select! {
            code = campaign::run(args) => code,
            () = signals.next() => {
                eprintln!("highwater: interrupted; the application and the brokers are stopped");
                Ok(INTERRUPTED)
            }
        }
    });

    ExitCode::from(ended.map_err(Undecided::from).flatten().unwrap_or_else(|Undecided(reason)| {
        eprintln!("highwater: {}", printable(&reason));
        UNDECIDED
    }))
}
