//! `kafka-topics --create`, `--alter` and `--delete`.

use std::collections::BTreeMap;

use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;
use highwater_wire::create_partitions::CreatePartitionsAssignment;
use highwater_wire::create_topics::{CreatableReplicaAssignment, CreatableTopic};

use super::select;
use crate::cluster::Cluster;
use crate::error::{Result, ToolError, check, failed, single, usage};
use crate::flags::Arguments;

/// The count that stands for the broker's default.
const DEFAULT: i16 = -1;

const COLLISION_WARNING: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
                                 ('_') could collide. To avoid issues it is best to use either, but not both.";

pub async fn create(arguments: &Arguments) -> Result<()> {
    let topic = new_topic(arguments)?;
    let mut cluster = Cluster::of(arguments).await?;
    if topic.name.contains(['.', '_']) {
        // A closed pipe must not end the tool, with success, before the topic exists.
        _ = print_line(COLLISION_WARNING);
    }

    let request = admin::topics::create(vec![topic], cluster.timeout_ms());
    let response = cluster.call(Target::Any, request, |response| Some(response.topics.first()?.error_code)).await?;
    let result = single(response.topics)?;
    match check(result.error_code, &result.error_message) {
        Ok(()) => Ok(print_line(&format!("Created topic {}.", result.name))?),
        Err(ToolError::Rejected(ErrorCode::TopicAlreadyExists, _)) if arguments.has("if-not-exists") => Ok(()),
        // Scripts search for Kafka's words.
        Err(ToolError::Rejected(code @ ErrorCode::TopicAlreadyExists, _)) => {
            Err(ToolError::Rejected(code, format!("Topic '{}' already exists.", result.name)))
        }
        Err(error) => Err(error),
    }
}

pub async fn add_partitions(arguments: &Arguments) -> Result<()> {
    let total = arguments.number("partitions")?.ok_or_else(|| usage("--alter needs --partitions"))?;
    let assignment = assignment(arguments)?;
    let mut cluster = Cluster::of(arguments).await?;
    let topics = select(&mut cluster, arguments).await?;

    let mut request = admin::topics::grow(topics.keys().map(|name| (name.as_str(), total)), cluster.timeout_ms());
    if !assignment.is_empty() {
        for topic in &mut request.topics {
            // The flag lists the existing partitions too.
            let added = assignment.iter().skip(topics[&topic.name].partitions.len()).cloned();
            topic.assignments = Some(added.map(|broker_ids| CreatePartitionsAssignment { broker_ids }).collect());
        }
    }

    let response = cluster.call(Target::Any, request, |response| Some(response.results.first()?.error_code)).await?;
    response.results.iter().try_for_each(|result| check(result.error_code, &result.error_message))
}

pub async fn delete(arguments: &Arguments) -> Result<()> {
    let mut cluster = Cluster::of(arguments).await?;
    let topics = select(&mut cluster, arguments).await?;

    let request = admin::topics::delete(topics.keys(), cluster.timeout_ms());
    let response = cluster.call(Target::Any, request, |response| Some(response.responses.first()?.error_code)).await?;
    response.responses.iter().try_for_each(|result| check(result.error_code, &result.error_message))
}

fn new_topic(arguments: &Arguments) -> Result<CreatableTopic> {
    arguments.at_most_one(&["replica-assignment", "partitions"])?;
    arguments.at_most_one(&["replica-assignment", "replication-factor"])?;

    let replication_factor = match arguments.number::<i32>("replication-factor")?.map(i16::try_from) {
        None => DEFAULT,
        Some(Ok(count @ 1..)) => count,
        Some(_) => return Err(failed("The replication factor must be between 1 and 32767 inclusive")),
    };
    let partitions = match arguments.number::<i32>("partitions")? {
        None => DEFAULT.into(),
        Some(count @ 1..) => count,
        Some(_) => return Err(failed("The partitions must be greater than 0")),
    };

    let mut configs = BTreeMap::new();
    for pair in arguments.values("config") {
        let (key, value) = pair.split_once('=').ok_or_else(|| usage("--config takes KEY=VALUE"))?;
        configs.insert(key.trim(), value.trim());
    }

    let mut topic = admin::topics::new_topic(arguments.required("topic")?, partitions, replication_factor, configs);
    for (partition_index, broker_ids) in (0..).zip(assignment(arguments)?) {
        topic.assignments.push(CreatableReplicaAssignment { partition_index, broker_ids });
    }
    Ok(topic)
}

/// The brokers of each partition; empty without `--replica-assignment`.
fn assignment(arguments: &Arguments) -> Result<Vec<Vec<i32>>> {
    let broker = |id: &str| id.trim().parse().map_err(|_| usage("--replica-assignment takes ids, as in 1:2,2:3"));
    let partitions = arguments.value("replica-assignment").unwrap_or_default().split_terminator(',');
    partitions.map(|replicas| replicas.split(':').map(broker).collect()).collect()
}
