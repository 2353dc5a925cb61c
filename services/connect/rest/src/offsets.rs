//! Reading, changing and resetting a connector's offsets (KIP-875).

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::{
    AclOperation, Direction, Need, Object, OffsetChange, SourceOffset, SourcePartition, TopicPartition,
};
use highwater_connect_worker::{ConnectorInfo, Offsets};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::bodies::parse;
use crate::call::{Call, Outcome, ok};
use crate::failure::Failure;
use crate::secrets;

/// The most offsets in one request.
const OFFSETS_MAX: usize = 10_000;
/// Kafka's limit for the name of a topic.
const TOPIC_BYTES_MAX: usize = 249;

#[derive(Deserialize)]
struct Body {
    offsets: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    partition: Object,
    /// It must be present, so that a mistyped name does not delete an offset.
    #[serde(deserialize_with = "Option::deserialize")]
    offset: Option<Object>,
}

pub(crate) async fn read(call: &Call<'_>) -> Outcome {
    let offsets: Value = match call.worker.offsets(call.connector()).await? {
        Offsets::Source(offsets) => {
            offsets.iter().map(|(key, offset)| json!({ "partition": key.fields(), "offset": offset })).collect()
        }
        Offsets::Sink(offsets) => {
            let partition = |id: &TopicPartition| json!({ "kafka_topic": id.topic, "kafka_partition": id.index.0 });
            let entry = |(key, offset)| json!({ "partition": partition(key), "offset": { "kafka_offset": offset } });
            offsets.iter().map(entry).collect()
        }
    };
    ok(&json!({ "offsets": offsets }))
}

pub(crate) async fn alter(call: &Call<'_>) -> Outcome {
    let entries = parse::<Body>(call.body)?.offsets;
    if !(1..=OFFSETS_MAX).contains(&entries.len()) {
        return Err(Failure::bad_request(format_args!("The body must have 1 to {OFFSETS_MAX} offsets")));
    }
    let entries = entries.into_iter();
    let change = match call.worker.info(call.connector())?.direction {
        Some(Direction::Source) => OffsetChange::Source(entries.map(source_offset).collect::<Result<_, _>>()?),
        Some(Direction::Sink) => OffsetChange::Sink(entries.map(sink_offset).collect::<Result<_, _>>()?),
        None => return Err(Failure::bad_request("This worker does not have the connector's class")),
    };
    apply(call, Some(change)).await?;
    ok(&json!({ "message": "The offsets for this connector have been altered successfully" }))
}

pub(crate) async fn reset(call: &Call<'_>) -> Outcome {
    apply(call, None).await?;
    ok(&json!({ "message": "The offsets for this connector have been reset successfully" }))
}

/// Changes the connector's offsets, or with `None` deletes all of them.
async fn apply(call: &Call<'_>, change: Option<OffsetChange>) -> Result<(), Failure> {
    let plugins = call.worker.plugins();
    let ConnectorInfo { config, ownership, .. } = call.worker.info(call.connector())?;

    let mut needs = call.worker.review(config.clone(), ownership.clone()).await?.needs;
    if let Some(OffsetChange::Sink(offsets)) = &change {
        let committed = offsets.iter().filter(|(_, offset)| offset.is_some());
        needs.extend(committed.map(|(partition, _)| Need::topic(AclOperation::Read, &partition.topic)));
    }
    call.authorize_use(&config, ownership.as_ref(), &needs).await?;

    let outcome = call.worker.alter_offsets(call.connector(), change).await;
    outcome.map_err(|rejection| secrets::redact_failure(plugins, &config, rejection))
}

fn source_offset(Entry { partition, offset }: Entry) -> Result<SourceOffset, Failure> {
    let mut values = partition.values().chain(offset.iter().flat_map(Object::values));
    if values.any(|value| value.is_object() || value.is_array()) {
        return Err(Failure::bad_request("A source's partition and offset must not contain objects or arrays"));
    }
    Ok(SourceOffset { partition: SourcePartition::new(partition), offset })
}

fn sink_offset(Entry { partition, offset }: Entry) -> Result<(TopicPartition, Option<i64>), Failure> {
    let topic = partition.get("kafka_topic").and_then(Value::as_str);
    let Some(topic) = topic.filter(|topic| (1..=TOPIC_BYTES_MAX).contains(&topic.len())) else {
        return Err(Failure::bad_request("A sink's partition must have a topic's name as kafka_topic"));
    };
    let index = PartitionIndex(natural(&partition, "kafka_partition")?);
    Ok((TopicPartition::new(topic, index), offset.map(|offset| natural(&offset, "kafka_offset")).transpose()?))
}

/// A field that is an integer from 0, or a string of one.
fn natural<T: TryFrom<u64>>(object: &Object, field: &str) -> Result<T, Failure> {
    let number = object.get(field).and_then(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok()));
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| Failure::bad_request(format_args!("A sink's offset needs {field}, an integer from 0")))
}
