//! `KAFKA_CREATE_TOPICS` of wurstmeister's image: a list of `NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]`.

use std::collections::VecDeque;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use highwater_program::failure::Failure;

use crate::broker;
use crate::net::Location;
use crate::variables::Variables;

/// How long the cluster may take to have enough brokers.
const CREATE_WAIT_MAX: Duration = Duration::from_secs(120);
/// How long failures are taken for those of a starting cluster.
const REPORT_DELAY: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Leaves the topics to a process beside the broker, if the variable is set.
pub(crate) fn maybe_start(variables: &mut Variables) -> Result<(), Failure> {
    if parse(variables)?.is_empty() {
        return Ok(());
    }
    plaintext_listener(variables)?;
    variables.highwater().args(["container", "create-topics"]).stdin(Stdio::null()).spawn().map_err(Failure::failed)?;

    variables.remove_broker("CREATE_TOPICS");
    variables.remove_broker("CREATE_TOPICS_SEPARATOR");
    Ok(())
}

/// Creates the topics that do not exist.
pub(crate) fn create(variables: &Variables) -> Result<(), Failure> {
    let bootstrap = plaintext_listener(variables)?.to_string();
    let start = Instant::now();

    // Topics take turns, so that one with too many replicas does not hold up the others.
    let mut pending: VecDeque<_> = parse(variables)?.into_iter().map(|arguments| (arguments, false)).collect();
    while let Some((arguments, was_reported)) = pending.pop_front() {
        let mut command = variables.highwater();
        command.args(["topic", "create", "--if-not-exists", "--bootstrap", &bootstrap]).args(&arguments);
        let output = command.stdout(Stdio::inherit()).output().map_err(Failure::failed)?;
        if output.status.success() {
            continue;
        }

        let topic = arguments.last().map_or("", String::as_str);
        let error = String::from_utf8_lossy(output.stderr.trim_ascii());
        if start.elapsed() >= CREATE_WAIT_MAX {
            crate::warn(format_args!("KAFKA_CREATE_TOPICS: giving up on {topic}: {error}"));
            continue;
        }

        let is_late = start.elapsed() >= REPORT_DELAY;
        if is_late && !was_reported {
            crate::warn(format_args!("KAFKA_CREATE_TOPICS: still trying to create {topic}: {error}"));
        }
        pending.push_back((arguments, is_late));
        thread::sleep(RETRY_PAUSE);
    }
    Ok(())
}

/// The arguments of `highwater topic create` for each topic.
fn parse(variables: &Variables) -> Result<Vec<Vec<String>>, Failure> {
    let list = variables.broker("CREATE_TOPICS").unwrap_or_default();
    let list = list.replace(variables.broker("CREATE_TOPICS_SEPARATOR").unwrap_or(","), " ");

    let mut topics = Vec::new();
    for entry in list.split_whitespace() {
        let fields: Vec<_> = entry.split(':').collect();
        if fields.len() > 4 || fields.iter().skip(1).take(2).any(|count| count.parse::<u16>().is_err()) {
            return Err(Failure::usage(format_args!("KAFKA_CREATE_TOPICS: {entry} is not NAME:PARTITIONS:REPLICAS")));
        }

        let flags = ["--partitions=", "--replication-factor=", "--config=cleanup.policy="];
        let options = flags.iter().zip(&fields[1..]).map(|(flag, value)| format!("{flag}{value}"));
        topics.push(options.chain(["--".to_owned(), fields[0].to_owned()]).collect());
    }
    Ok(topics)
}

/// The inter-broker listener is preferred, since containers can reach its advertised address.
fn plaintext_listener(variables: &Variables) -> Result<Location, Failure> {
    let preferred = broker::inter_broker_listener(variables);
    let listeners = broker::listeners(variables).into_iter();
    let plaintext = listeners.filter(|listener| broker::protocol(variables, &listener.scheme) == "PLAINTEXT");
    let chosen = plaintext.min_by_key(|listener| listener.scheme != preferred).map(Location::reached_locally);
    chosen.ok_or_else(|| Failure::usage("KAFKA_CREATE_TOPICS needs a PLAINTEXT listener; use an init container"))
}
