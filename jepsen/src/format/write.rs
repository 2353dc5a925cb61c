//! Writes a history as a file that [`read`](super::read) understands.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::history::{Detail, Entry, History, KeyId, NEVER, Operation, OperationId, Topic, Value};

#[derive(Serialize)]
struct Line<'a> {
    process: &'a str,
    r#type: &'static str,
    f: &'static str,
    #[serde(skip_serializing_if = "Json::is_null")]
    value: Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    op: u32,
    #[serde(rename = "final", skip_serializing_if = "is_false")]
    is_final: bool,
    #[serde(rename = "seek-to-beginning?", skip_serializing_if = "is_false")]
    from_beginning: bool,
    #[serde(rename = "rebalance-log", skip_serializing_if = "Vec::is_empty")]
    rebalance_log: Vec<Json>,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

/// Writes a history, one event a line.
///
/// Events keep their order. `allow` lines come last, so that each event is on the line that reports name.
pub fn write(history: &History, mut to: impl Write) -> io::Result<()> {
    for (id, is_invocation) in events(history) {
        serde_json::to_writer(&mut to, &line(history, id, is_invocation))?;
        to.write_all(b"\n")?;
    }
    for (anomaly, key, because) in history.allowances() {
        let keys = key.map(|key| vec![history.key(key)]);
        let value = match keys {
            Some(keys) => json!({ "anomaly": anomaly.name(), "keys": keys, "because": because }),
            None => json!({ "anomaly": anomaly.name(), "because": because }),
        };
        writeln!(to, "{}", json!({ "f": "allow", "value": value }))?;
    }
    to.flush()
}

/// All events in order, and whether each is an invocation.
fn events(history: &History) -> Vec<(OperationId, bool)> {
    let mut events = Vec::with_capacity(history.len() * 2);
    for (id, operation) in history.operations() {
        events.push((operation.invoked, id, true));
        if operation.completed != NEVER {
            events.push((operation.completed, id, false));
        }
    }
    events.sort_unstable();
    events.into_iter().map(|(_, id, is_invocation)| (id, is_invocation)).collect()
}

fn line(history: &History, id: OperationId, is_invocation: bool) -> Line<'_> {
    let operation = &history[id];
    let time = if is_invocation { operation.invoked_at() } else { operation.completed_at() };
    let is_final = matches!(operation.detail, Detail::Messages { is_final: true, .. });
    let rebalanced: Vec<&str> = history.rebalanced_in(id).map(|key| history.key(key)).collect();
    Line {
        process: history.process(operation.process),
        r#type: if is_invocation { "invoke" } else { operation.outcome.name() },
        f: history.function(operation.detail),
        value: if is_invocation { invocation_value(history, operation) } else { completion_value(history, operation) },
        time: history.has_times().then_some(time),
        op: id.0,
        is_final: is_final && !is_invocation,
        from_beginning: matches!(operation.detail, Detail::Assign { from_beginning: true, .. }),
        rebalance_log: if is_invocation || rebalanced.is_empty() {
            vec![]
        } else {
            vec![json!({ "keys": rebalanced })]
        },
    }
}

fn invocation_value(history: &History, operation: &Operation) -> Json {
    match operation.detail {
        Detail::Messages { sends, polls, .. } => {
            let send = |entry: &Entry| json!(["send", key(history, entry), value(history, entry)]);
            let steps = history.sends[sends.range()].iter().map(send);
            steps.chain(polls.then(|| json!(["poll"]))).collect()
        }
        Detail::Assign { keys, .. } | Detail::Subscribe { keys } => names(history, history.keys_in(keys)),
        Detail::Crash => Json::Null,
        Detail::Commit(offsets) | Detail::FetchOffsets(offsets) => group_offsets(history, offsets),
        Detail::Own(at) => {
            let owned = history.ownership(at);
            ownership(history, owned, history.keys_in(owned.request))
        }
        Detail::Topic(at) => topic(&history.topic(at).request),
        Detail::Share(at) => json!(history.share_value(at, true)),
    }
}

fn completion_value(history: &History, operation: &Operation) -> Json {
    match operation.detail {
        Detail::Messages { sends, polls, .. } => {
            let send = |entry: &Entry| match entry.offset() {
                Some(offset) => json!(["send", key(history, entry), [json!(offset), value(history, entry)]]),
                None => json!(["send", key(history, entry), value(history, entry)]),
            };
            let steps = history.sends[sends.range()].iter().map(send);
            steps.chain(polls.then(|| polled(history, history.reads_of(operation)))).collect()
        }
        Detail::Own(at) => {
            let owned = history.ownership(at);
            ownership(history, owned, history.keys_in(owned.response))
        }
        Detail::Topic(at) => history.topic(at).response.as_ref().map_or(Json::Null, topic),
        Detail::Share(at) => json!(history.share_value(at, false)),
        Detail::Assign { .. }
        | Detail::Subscribe { .. }
        | Detail::Crash
        | Detail::Commit(_)
        | Detail::FetchOffsets(_) => invocation_value(history, operation),
    }
}

fn polled(history: &History, reads: &[Entry]) -> Json {
    let mut partitions = serde_json::Map::new();
    for entry in reads {
        let records = partitions.entry(key(history, entry)).or_insert_with(|| json!([]));
        if let Json::Array(records) = records {
            records.push(json!([entry.offset(), value(history, entry)]));
        }
    }
    json!(["poll", partitions])
}

fn key<'a>(history: &'a History, entry: &Entry) -> &'a str {
    history.key(history.key_of(entry.message))
}

fn value(history: &History, entry: &Entry) -> Json {
    match history.value(entry.message) {
        Value::Number(number) => json!(number),
        Value::Text(text) => json!(text),
    }
}

fn names(history: &History, keys: &[KeyId]) -> Json {
    keys.iter().map(|key| history.key(*key)).collect()
}

fn group_offsets(history: &History, offsets: crate::history::Span) -> Json {
    let offsets = history.offsets_in(offsets);
    let group = offsets.first().map_or("", |first| history.key(first.group));
    let offsets: serde_json::Map<String, Json> =
        offsets.iter().map(|committed| (history.key(committed.key).to_owned(), json!(committed.offset))).collect();
    json!({ "group": group, "offsets": offsets })
}

fn ownership(history: &History, owned: &crate::history::Owned, keys: &[KeyId]) -> Json {
    let (group, member) = (history.key(owned.group), history.key(owned.member));
    json!({ "group": group, "member": member, "epoch": owned.epoch, "keys": names(history, keys) })
}

fn topic(topic: &Topic<'_>) -> Json {
    let mut json = json!({ "topic": topic.name });
    if let Some(exists) = topic.exists {
        json["exists"] = json!(exists);
    }
    if let Some(partitions) = topic.partitions {
        json["partitions"] = json!(partitions);
    }
    if !topic.config.is_empty() {
        let config = topic.config.iter().map(|(key, value)| (key.clone().into_owned(), json!(value)));
        json["config"] = Json::Object(config.collect());
    }
    json
}
