//! The busiest clients, topics and partitions, and who writes to which topic.

use std::collections::BTreeMap;

use highwater_client_machine::admin::busiest::Busiest;
use highwater_client_machine::admin::cluster::describe_clients;
use highwater_client_machine::admin::error_of;
use highwater_wire::describe_activity::ClientActivity;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok};

/// The most rows of each list.
const ROWS_MAX: usize = 1000;

pub(crate) async fn busiest(call: &Call) -> Outcome {
    let (responses, mut silent) = call.send_to_all(describe_clients()).await?;

    // A broker that has just started, or runs the previous version, has not counted any clients.
    let mut samples = Vec::new();
    for (broker, response) in &responses {
        match response.samples.last().filter(|sample| sample.clients.is_some()) {
            Some(sample) => samples.push(sample),
            None => silent.push(*broker),
        }
    }
    let busiest = Busiest::of(&samples);

    let topics = busiest.topics.iter().take(ROWS_MAX).map(|row| {
        json!({
            "topic": row.name,
            "records_in": row.records_in_rate,
            "bytes_in": row.bytes_in_rate,
            "bytes_out": row.bytes_out_rate,
        })
    });
    let partitions = busiest.partitions.iter().take(ROWS_MAX).map(|row| {
        json!({
            "topic": row.topic,
            "partition": row.partition,
            "records_in": row.records_in_rate,
            "bytes_in": row.bytes_in_rate,
            "bytes_out": row.bytes_out_rate,
        })
    });
    let writers = busiest.writers.iter().take(ROWS_MAX);
    let writers = writers.map(|row| json!({"client_id": row.client_id, "topic": row.topic, "rate": row.records_rate}));
    ok(&json!({
        "clients": busiest.clients.iter().take(ROWS_MAX).map(client).collect::<Value>(),
        "troubled": busiest.troubled().into_iter().take(ROWS_MAX).map(client).collect::<Value>(),
        "topics": topics.collect::<Value>(),
        "partitions": partitions.collect::<Value>(),
        "writers": writers.collect::<Value>(),
        "silent": silent,
    }))
}

fn client(row: &ClientActivity) -> Value {
    let errors: BTreeMap<_, _> =
        row.errors.iter().filter_map(|error| Some((error_of(error.code)?.name(), error.count))).collect();
    json!({
        "user": row.user,
        "client_id": row.client_id,
        "requests": row.request_rate,
        "bytes_in": row.bytes_in_rate,
        "bytes_out": row.bytes_out_rate,
        "throttled": row.throttled,
        "failed_logins": row.failed_logins,
        "errors": errors,
    })
}
