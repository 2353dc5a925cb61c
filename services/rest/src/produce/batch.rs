//! v3's batch: a list of records with ids, each of which succeeds or fails by itself.

use std::collections::BTreeSet;

use highwater_http::Response;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::encoders::Encoders;
use super::list::{List, check_cost};
use super::producer::Producer;
use super::record::{Receipt, Record};
use crate::call::{Call, Outcome};
use crate::failure::Failure;

/// The most characters of an id.
const ID_CHARS_MAX: usize = 80;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with entries")]
struct Batch {
    entries: List<Box<RawValue>>,
}

#[derive(Deserialize)]
#[serde(expecting = "a record with an id")]
struct Identified {
    id: String,
}

#[derive(Default, Serialize)]
struct Outcomes<'a> {
    successes: Vec<EntryOutcome<'a>>,
    failures: Vec<EntryOutcome<'a>>,
}

#[derive(Serialize)]
struct EntryOutcome<'a> {
    id: String,
    #[serde(flatten)]
    receipt: Receipt<'a>,
}

pub(super) async fn produce_entries(call: Call) -> Outcome {
    call.check_cluster()?;
    let mut producer = Producer::open(&call, 40403).await?;
    let Batch { entries: List(entries) } = call.body()?;
    let ids = ids_of(&entries)?;

    let mut encoders = Encoders::default();
    for entry in entries {
        let prepared = async { Record::parse(entry.get().as_bytes())?.encode(&call, &mut encoders).await };
        producer.push(prepared.await);
        check_cost(&mut producer)?;
    }
    producer.submit();
    producer.settle().await;

    let mut outcomes = Outcomes::default();
    for id in ids {
        let outcome = producer.pop().expect("every record has settled");
        let list = if outcome.is_ok() { &mut outcomes.successes } else { &mut outcomes.failures };
        list.push(EntryOutcome { id, receipt: Receipt::new(&call, outcome) });
    }
    Ok(Response::json(207, call.media_type, &outcomes))
}

fn ids_of(entries: &[Box<RawValue>]) -> Result<Vec<String>, Failure> {
    let mut ids = Vec::new();
    let mut seen = BTreeSet::new();
    for (index, entry) in entries.iter().enumerate() {
        let id = serde_json::from_str::<Identified>(entry.get()).map(|entry| entry.id).unwrap_or_default();
        if !(1..=ID_CHARS_MAX).contains(&id.chars().count()) || seen.contains(&id) {
            let expected = format!("a string of 1 to {ID_CHARS_MAX} characters that no other entry has");
            return Err(Failure::new(422, format_args!("The id of the entry at index {index} must be {expected}.")));
        }

        seen.insert(id.clone());
        ids.push(id);
    }
    Ok(ids)
}
