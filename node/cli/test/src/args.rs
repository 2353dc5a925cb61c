//! The flags of `highwater test`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ValueEnum, value_parser};
use highwater_cli::options::parse_pair;
use serde_json::Value;

use crate::schedule::Fault;

/// The flags of `highwater test`.
#[derive(Debug, clap::Args)]
#[command(after_help = "In COMMAND and --env, {bootstrap}, {registry}, {instance}, {port} (a free one) and {dir} (a \
    folder that is empty when a round begins) are replaced. KAFKA_BOOTSTRAP_SERVERS and SCHEMA_REGISTRY_URL are set.\n\n\
    Exit codes: 0 passed, 1 violated, 2 undecided or invalid usage\n\n\
    Example: highwater test --input orders=orders.jsonl -- ./my-app --brokers {bootstrap}")]
pub struct Args {
    /// The application. It must stay in the foreground, and is started again if it exits.
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<String>,

    /// A topic that the application reads, and a file with one record per line; repeatable.
    #[arg(long, required = true, value_name = "TOPIC=FILE", value_parser = parse_pair, help_heading = "Input")]
    pub(crate) input: Vec<(String, String)>,
    /// The field of each input record that is its key, such as customer.id.
    #[arg(long, value_name = "PATH", value_parser = FieldPath::parse, help_heading = "Input")]
    pub(crate) key: Option<FieldPath>,
    /// Register an Avro, Protobuf or JSON schema, and encode the values of this input with it; repeatable.
    #[arg(long, value_name = "TOPIC=FILE", value_parser = parse_pair, help_heading = "Input")]
    pub(crate) schema: Vec<(String, String)>,
    /// The number of partitions of new topics.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u8).range(1..=32), help_heading = "Input")]
    pub(crate) partitions: u8,

    /// What the application promises.
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "at-least-once", help_heading = "Verdict")]
    pub(crate) expect: Vec<Promise>,
    /// Create this topic, and compare only such topics; repeatable [default: those that it writes and does not read].
    #[arg(long, value_name = "TOPIC", help_heading = "Verdict")]
    pub(crate) output: Vec<String>,
    /// Compare output records by this field alone.
    #[arg(long, value_name = "PATH", value_parser = FieldPath::parse, help_heading = "Verdict")]
    pub(crate) id: Option<FieldPath>,
    /// Compare output records without this field, such as created_at or lines.*.id; repeatable.
    #[arg(long, value_name = "PATH", value_parser = FieldPath::parse, help_heading = "Verdict")]
    pub(crate) ignore: Vec<FieldPath>,
    /// Compare only each key's last value in this topic, as in a compacted one; repeatable.
    #[arg(long, value_name = "TOPIC", help_heading = "Verdict")]
    pub(crate) last_value: Vec<String>,
    /// A topic of dead letters; repeatable. Output may be missing if a letter has its id.
    #[arg(long, value_name = "TOPIC", help_heading = "Verdict")]
    pub(crate) dead_letters: Vec<String>,
    /// A shell command that exits with 0 if the effects outside Kafka are right for the whole input.
    #[arg(long, value_name = "COMMAND", help_heading = "Verdict")]
    pub(crate) check: Option<String>,
    /// Compare no topic, and leave the results to --check.
    #[arg(long, requires = "check", conflicts_with_all = ["output", "expect"], help_heading = "Verdict")]
    pub(crate) check_only: bool,
    /// How long the output must stay unchanged before it counts as complete.
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = parse_seconds, help_heading = "Verdict")]
    pub(crate) settle: Duration,
    /// How long the application may take to start, or go without progress.
    #[arg(long, value_name = "SECONDS", default_value = "90", value_parser = parse_seconds, help_heading = "Verdict")]
    pub(crate) timeout: Duration,
    /// The folder for junit.xml, timeline.html, the schedule and the logs.
    #[arg(long, value_name = "FOLDER", default_value = "highwater-test", help_heading = "Verdict")]
    pub(crate) report: PathBuf,

    /// How many instances run [default: 2, or 1 with --port].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=8), help_heading = "Application")]
    instances: Option<u8>,
    /// Set a variable for the application, --reset and --check; repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair, help_heading = "Application")]
    pub(crate) env: Vec<(String, String)>,
    /// A shell command that runs before each round, to empty a database or to create topics.
    #[arg(long, value_name = "COMMAND", help_heading = "Application")]
    pub(crate) reset: Option<String>,
    /// The port of the bootstrap server, for an application with a fixed address such as localhost:9092.
    #[arg(long, conflicts_with = "instances", help_heading = "Application")]
    pub(crate) port: Option<u16>,
    /// The port of the schema registry, for an application with a fixed URL.
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..), help_heading = "Application")]
    pub(crate) registry_port: Option<u16>,
    /// A shell command that sends {signal} to an instance in a container: docker kill -s {signal} app-{instance}.
    #[arg(long, value_name = "COMMAND", help_heading = "Application")]
    pub(crate) signal: Option<String>,

    /// The seed for the order and timing of the faults [default: a random one].
    #[arg(long, help_heading = "Faults")]
    pub(crate) seed: Option<u64>,
    /// Inject only these faults, each in a round of its own.
    #[arg(long, value_name = "LIST", value_delimiter = ',', help_heading = "Faults")]
    pub(crate) faults: Vec<Fault>,
    /// Inject the faults of an earlier run's file `schedule`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "faults"], help_heading = "Faults")]
    pub(crate) replay: Option<PathBuf>,
    /// How often a failing schedule is repeated. 0 also leaves it unshrunk.
    #[arg(long, value_name = "N", default_value_t = 3, help_heading = "Faults")]
    pub(crate) replays: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Promise {
    /// No output is missing. This is always checked.
    AtLeastOnce,
    /// No output is repeated, unless an instance restarts or its group rebalances.
    Idempotent,
    /// No output is repeated.
    ExactlyOnce,
    /// The records of each output key first appear in the same order as without faults.
    Ordered,
}

/// The names that lead to a field of a JSON value, as a JSON pointer.
#[derive(Clone, Debug)]
pub struct FieldPath(String);

impl Args {
    pub(crate) fn instances(&self) -> usize {
        self.instances.map_or(if self.port.is_some() { 1 } else { 2 }, usize::from)
    }

    pub(crate) fn expects(&self, promise: Promise) -> bool {
        self.expect.contains(&promise)
    }

    pub(crate) fn is_input(&self, topic: &str) -> bool {
        self.input.iter().any(|(input, _)| input == topic)
    }
}

impl FieldPath {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let names = text.strip_prefix("$.").or(text.strip_prefix('.')).unwrap_or(text);
        if names.split('.').any(str::is_empty) {
            return Err("expected names with dots between them, such as customer.id");
        }
        Ok(Self(names.split('.').map(|name| format!("/{}", name.replace('~', "~0").replace('/', "~1"))).collect()))
    }

    /// The field as text. A string has no quotes.
    pub fn text_in(&self, value: &Value) -> Option<String> {
        let field = value.pointer(&self.0)?;
        Some(field.as_str().map_or_else(|| field.to_string(), str::to_owned))
    }

    pub fn erase_in(&self, value: &mut Value) {
        erase(value, &self.0);
    }
}

/// `*` stands for every element of an array.
fn erase(value: &mut Value, pointer: &str) {
    if let Some((array, rest)) = pointer.split_once("/*") {
        for element in value.pointer_mut(array).and_then(Value::as_array_mut).into_iter().flatten() {
            erase(element, rest);
        }
    } else if let Some(field) = value.pointer_mut(pointer) {
        *field = "...".into();
    }
}

fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected 0.1 to 86400 seconds")
}
