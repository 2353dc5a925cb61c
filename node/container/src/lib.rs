//! The entry point of the container image, which stands in for the images of a Kafka stack.
//!
//! It translates the variables of those images, and then replaces itself with a broker, a Connect worker or a SQL
//! server. In place of a registry, a REST proxy or ZooKeeper it keeps running as a small server.
//!
//! Invariants:
//! * A container whose variables are meant for something else starts no broker.
//! * A setting that restricts access is obeyed, or the container stops.
//! * No secret becomes an argument of a process.
//!
//! Sources: the documentation of the images of Apache Kafka, Confluent, Bitnami, Debezium and wurstmeister.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod bitnami;
mod broker;
mod front;
mod health;
pub mod jaas;
mod net;
mod role;
mod service;
mod topics;
pub mod variables;
mod volume;
mod zookeeper;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process;

use highwater_program::exit::Exit;
use highwater_program::failure::{self, Failure};
use highwater_program::terminal::sanitize::one_line;
use highwater_wire::Uuid;

pub use self::front::Front;
use self::role::Role;
use self::variables::Variables;

/// The host names under which containers reach each other, as entries of `http.allowed.hosts`.
pub const CONTAINER_HOSTS: [&str; 2] = ["*", "host.docker.internal"];

/// What the image's instructions and scripts call.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Take the role that the environment asks for, or run a command.
    Run {
        /// The arguments of `highwater`, or another program with its arguments.
        #[arg(last = true)]
        arguments: Vec<OsString>,
    },
    /// Exit with 0 if this container serves in its role.
    Health,
    /// Stand in for ZooKeeper, through which the brokers of a compose file find each other.
    Zookeeper,
    /// Print the brokers that are registered in ZooKeeper.
    Brokers {
        /// As in zookeeper.connect.
        servers: String,
    },
    /// Register the parent process's broker in ZooKeeper again whenever its entry is lost.
    KeepRegistered {
        /// As in zookeeper.connect.
        servers: String,
        /// The broker's id.
        id: u32,
        /// Its cluster's id.
        cluster_id: String,
    },
    /// Create the topics in KAFKA_CREATE_TOPICS once the broker serves.
    CreateTopics,
    /// Print a new cluster id.
    RandomId,
}

/// What the entry point must know of `highwater`.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Recognizes its subcommands.
    pub is_subcommand: fn(&str) -> bool,
    /// The `log.dirs` of a configuration file. `None` also for a file that the broker will reject.
    pub log_dirs_in: fn(&Path) -> Option<String>,
}

impl Command {
    /// Runs the command.
    pub fn run(self, program: Program) -> Exit {
        let variables = Variables::of_process();
        let outcome = match self {
            Self::Run { arguments } => run_arguments(&arguments, variables, program),
            Self::Health => health::check(&variables),
            Self::Zookeeper => zookeeper::stand_in::run(&variables, &std::env::temp_dir()),
            Self::Brokers { servers } => zookeeper::bootstrap_servers(&servers).and_then(print),
            Self::KeepRegistered { servers, id, cluster_id } => {
                zookeeper::keep_registered(&variables, &servers, id, cluster_id)
            }
            Self::CreateTopics => topics::create(&variables),
            Self::RandomId => random_id().and_then(print),
        };
        failure::report("highwater", outcome)
    }
}

fn run_arguments(arguments: &[OsString], mut variables: Variables, program: Program) -> Result<(), Failure> {
    let Some(first) = arguments.first() else { return take_role(variables, program) };
    match &*first.to_string_lossy() {
        // The default command of Debezium's images.
        "start" => take_role(variables, program),
        word if word == "serve" || word.starts_with('-') => {
            let file = arguments.iter().skip_while(|argument| *argument != "--config").nth(1);
            // The users' variable would override the credentials in a file.
            if !arguments.iter().any(|argument| argument.to_string_lossy().starts_with("--config")) {
                bitnami::translate_users(&mut variables)?;
            }
            volume::apply(&mut variables, file.map(Path::new).and_then(program.log_dirs_in));
            exec(variables.highwater().args(arguments))
        }
        word if (program.is_subcommand)(word) => exec(variables.highwater().args(arguments)),
        // The image of ksqlDB's shell takes a server's URL.
        word if word.starts_with("http://") || word.starts_with("https://") => {
            exec(process::Command::new("ksql").args(arguments))
        }
        _ => {
            // A script that starts a broker does not come back to this entry point.
            let words: Vec<_> = arguments.iter().map(|argument| argument.to_string_lossy()).collect();
            if words.join(" ").contains("highwater serve") {
                volume::apply(&mut variables, None);
            }
            exec(variables.command(first).args(&arguments[1..]))
        }
    }
}

fn take_role(variables: Variables, program: Program) -> Result<(), Failure> {
    match Role::of(&variables)?.unwrap_or_else(Role::by_host_name) {
        Role::Broker => broker::run(variables, program),
        Role::Front(front) => front.run(&variables),
        Role::Service(service) => service.run(&variables),
        Role::SqlShell => exec(&mut process::Command::new("sh")),
        Role::ZooKeeper => zookeeper::stand_in::run(&variables, volume::of_zookeeper()),
    }
}

/// Replaces this process, so that the program gets the container's signals. It returns only on failure.
fn exec(command: &mut process::Command) -> Result<(), Failure> {
    let error = command.exec();
    Err(Failure::usage(format_args!("cannot run {}: {error}", command.get_program().display())))
}

fn print(line: String) -> Result<(), Failure> {
    Ok(writeln!(io::stdout(), "{line}")?)
}

/// Writes a line to the container's log at once: a queued one would be lost in [`exec`].
fn note(message: impl Display) {
    _ = writeln!(io::stderr(), "highwater: {}", one_line(&message.to_string()));
}

fn warn(message: impl Display) {
    note(format_args!("warning: {message}"));
}

fn random_id() -> Result<String, Failure> {
    let bits = u128::from_be_bytes(highwater_os::seed().map_err(Failure::failed)?);
    // Without its first bit, the id cannot begin with a dash and be taken for a flag.
    Ok(Uuid(bits >> 1).to_string())
}
