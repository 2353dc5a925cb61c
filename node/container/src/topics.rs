//! `KAFKA_CREATE_TOPICS` of wurstmeister's image: a list of `NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]`.

use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use highwater_program::failure::Failure;

use crate::broker;
use crate::net::Location;
use crate::variables::Variables;

/// How long the cluster may take to have enough brokers.
const CREATE_WAIT_MAX: Duration = Duration::from_secs(120);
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
    let deadline = Instant::now() + CREATE_WAIT_MAX;

    for arguments in parse(variables)? {
        let mut command = variables.highwater();
        command.args(["topic", "create", "--if-not-exists", "--bootstrap", &bootstrap]).args(arguments);
        loop {
            let output = command.stdout(Stdio::inherit()).output().map_err(Failure::failed)?;
            if output.status.success() {
                break;
            }
            if Instant::now() >= deadline {
                crate::warn(format_args!("KAFKA_CREATE_TOPICS: {}", String::from_utf8_lossy(&output.stderr)));
                break;
            }
            thread::sleep(RETRY_PAUSE);
        }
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
