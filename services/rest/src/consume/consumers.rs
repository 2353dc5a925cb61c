//! The handlers under `/consumers`. They parse a request and pass it to its instance.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::TopicPartition;
use highwater_coordinator::pattern::{Alphabet, Pattern};
use highwater_http::{Response, percent};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::api::RECORD_MEDIA_TYPES;
use super::cluster::{Boundary, Cluster, Partitions};
use super::instance::{Action, ITEMS_MAX, Instance, exclusive};
use super::instances::{Key, Mailbox};
use super::settings::Settings;
use crate::call::{Call, Outcome};
use crate::failure::Failure;
use crate::records::Format;
use crate::routes::V2_MEDIA_TYPES;

/// The largest body that creates an instance. Its tree can take a hundred times as much.
const SETTINGS_BYTES_MAX: usize = 64 << 10;

#[derive(Deserialize)]
struct Subscription {
    topics: Option<BTreeSet<String>>,
    topic_pattern: Option<String>,
}

#[derive(Deserialize)]
struct PartitionList {
    partitions: Vec<PartitionRow>,
}

#[derive(Deserialize)]
struct PartitionRow {
    topic: String,
    partition: i32,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct OffsetList {
    offsets: Option<Vec<OffsetRow>>,
}

#[derive(Deserialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    offset: i64,
    metadata: Option<String>,
}

pub(super) async fn create(call: Call) -> Outcome {
    if call.request.body.len() > SETTINGS_BYTES_MAX {
        return Err(Failure::new(413, format_args!("The settings may have {SETTINGS_BYTES_MAX} bytes.")));
    }
    let settings = Settings::parse(&optional_body(&call)?)?;

    let host = &call.proxy.host;
    let caller = &call.request.caller;
    let group = call.path("group_name");
    let name = settings.name.clone().unwrap_or_else(|| format!("rest-consumer-{:016x}", host.random()));
    let base_uri =
        format!("{}/consumers/{}/instances/{}", call.base_url, percent::encode(group), percent::encode(&name));

    let key = Key { principal: caller.principal.clone(), group: group.to_owned(), name: name.clone() };
    let inbox = call.proxy.instances.add(key, &call.proxy.holder, settings.format, caller.address)?;
    let cluster = Cluster::new(&call.proxy, caller);
    host.spawn(Box::pin(Instance::new(cluster, group.to_owned(), settings, inbox).run()));
    call.ok(&json!({ "instance_id": name, "base_uri": base_uri }))
}

pub(super) async fn delete(call: Call) -> Outcome {
    send(&call, Action::Delete).await
}

pub(super) async fn subscribe(call: Call) -> Outcome {
    let Subscription { topics, topic_pattern } = call.body()?;
    let action = match (topics, topic_pattern) {
        (Some(topics), Some(_)) if !topics.is_empty() => return Err(exclusive()),
        (_, Some(pattern)) => {
            let invalid = |error| Failure::new(422, format!("The topic_pattern is refused: {error}."));
            Action::SubscribeByPattern(Box::new(Pattern::compile(&pattern, Alphabet::Ascii).map_err(invalid)?))
        }
        (Some(topics), None) if topics.is_empty() => Action::Unsubscribe,
        (Some(topics), None) => check_count(topics.len()).map(|()| Action::Subscribe(topics))?,
        (None, None) => return Err(Failure::new(422, "The body must have topics or a topic_pattern.")),
    };
    send(&call, action).await
}

pub(super) async fn subscription(call: Call) -> Outcome {
    send(&call, Action::ShowSubscription).await
}

pub(super) async fn unsubscribe(call: Call) -> Outcome {
    send(&call, Action::Unsubscribe).await
}

pub(super) async fn assign(call: Call) -> Outcome {
    send(&call, Action::Assign(partitions(&call)?)).await
}

pub(super) async fn assignment(call: Call) -> Outcome {
    send(&call, Action::ShowAssignment).await
}

pub(super) async fn records(call: Call) -> Outcome {
    let mailbox = find(&call)?;
    let media_type = negotiate(&call, mailbox.format)?;
    // Records would count as delivered, although nobody gets them.
    if call.request.is_head {
        return Ok(Response::new(200, media_type, "[]"));
    }

    // A negative number stands for the default.
    let number = |name| call.arguments.long(name).and_then(|number| u64::try_from(number).ok());
    let timeout = number("timeout").map(Duration::from_millis);
    let bytes_max = number("max_bytes").and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
    mailbox.send(Action::Records { timeout, bytes_max }, media_type).await
}

pub(super) async fn commit(call: Call) -> Outcome {
    let rows = optional_body::<OffsetList>(&call)?.offsets.unwrap_or_default();
    check_count(rows.len())?;
    // The body names the last record that was processed, and Kafka stores the next one.
    let commits = rows.into_iter().map(|row| {
        let (partition, offset) = row.place(1)?;
        Ok((partition, (offset, row.metadata)))
    });
    send(&call, Action::Commit(commits.collect::<Result<_, Failure>>()?)).await
}

pub(super) async fn committed(call: Call) -> Outcome {
    send(&call, Action::ShowCommitted(partitions(&call)?)).await
}

pub(super) async fn seek(call: Call) -> Outcome {
    let rows = call.body::<OffsetList>()?.offsets.ok_or_else(|| Failure::new(422, "The body must have offsets."))?;
    check_count(rows.len())?;
    send(&call, Action::Seek(rows.iter().map(|row| row.place(0)).collect::<Result<_, _>>()?)).await
}

pub(super) async fn seek_to_beginning(call: Call) -> Outcome {
    send(&call, Action::SeekTo(Boundary::Start, partitions(&call)?)).await
}

pub(super) async fn seek_to_end(call: Call) -> Outcome {
    send(&call, Action::SeekTo(Boundary::End, partitions(&call)?)).await
}

impl OffsetRow {
    /// The partition, and the offset `distance` after the row's.
    fn place(&self, distance: i64) -> Result<(TopicPartition, Offset), Failure> {
        let offset = self.offset.checked_add(distance).filter(|offset| *offset >= 0);
        let offset = offset.ok_or_else(|| Failure::new(422, format_args!("{} is not an offset.", self.offset)))?;
        Ok((TopicPartition::new(&self.topic, PartitionIndex(self.partition)), Offset(offset)))
    }
}

fn find(call: &Call) -> Result<Rc<Mailbox>, Failure> {
    let caller = &call.request.caller;
    let mailbox = call.proxy.instances.find(&Key {
        principal: caller.principal.clone(),
        group: call.path("group_name").to_owned(),
        name: call.path("instance").to_owned(),
    })?;

    if let Some(authorizer) = call.proxy.host.image().authorizer()
        && !authorizer.reads_as_much_at(&caller.principal, caller.address, mailbox.address)
    {
        let problem = "The ACLs allow less from this address than from the one that has created the instance.";
        return Err(Failure::new(403, format_args!("{problem} Create another.")));
    }
    Ok(mailbox)
}

async fn send(call: &Call, action: Action) -> Outcome {
    find(call)?.send(action, call.media_type).await
}

/// The media type for records in this format. A wildcard and the types that name no format fit every instance.
fn negotiate(call: &Call, format: Format) -> Result<&'static str, Failure> {
    let accepts = |media_type: &str| {
        let lines = call.request.headers.iter().filter(|(name, _)| *name == "accept");
        lines
            .flat_map(|(_, line)| line.split([',', ';']))
            .any(|accepted| accepted.trim().eq_ignore_ascii_case(media_type))
    };
    let own = RECORD_MEDIA_TYPES.iter().find(|media_type| media_type.split('.').nth(2) == Some(format.name()));
    let own = own.expect("every format of an instance has a media type");

    if accepts(own) || !accepts(call.media_type) {
        Ok(own)
    } else if V2_MEDIA_TYPES.contains(&call.media_type) {
        Ok(call.media_type)
    } else {
        Err(Failure::new(40601, format_args!("The format of this consumer instance requires Accept: {own}")))
    }
}

fn optional_body<T: Default + DeserializeOwned>(call: &Call) -> Result<T, Failure> {
    if call.request.body.trim_ascii().is_empty() {
        return Ok(T::default());
    }
    call.body::<Option<T>>().map(Option::unwrap_or_default)
}

fn partitions(call: &Call) -> Result<Partitions, Failure> {
    let rows = call.body::<PartitionList>()?.partitions;
    check_count(rows.len())?;
    Ok(rows.into_iter().map(|row| TopicPartition::new(row.topic, PartitionIndex(row.partition))).collect())
}

fn check_count(count: usize) -> Result<(), Failure> {
    let too_many = || Failure::new(422, format_args!("A request may name at most {ITEMS_MAX} topics or partitions."));
    (count <= ITEMS_MAX).then_some(()).ok_or_else(too_many)
}
