//! Finds out which records a `read_committed` consumer does not get, for a search that includes them.
//!
//! A fetch with `read_uncommitted` does not say which transactions were aborted, so the records are read again.

use std::collections::BTreeSet;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::{Event, Isolation, TopicPartition};
use highwater_http::Stream;
use highwater_rest::Failure;
use highwater_rest::reading::FetchEvent;
use serde::Deserialize;
use serde_json::json;

use crate::call::{Call, ok};
use crate::reader::Reader;
use crate::{assets, offsets, topics};

/// The most offsets in a request, which is as many as a page holds.
const OFFSETS_MAX: usize = 1000;

#[derive(Deserialize)]
struct Question {
    topic: String,
    partition: i32,
    offsets: BTreeSet<i64>,
}

/// Responds with the offsets that are `aborted`, and those that are `pending` at or behind an open transaction.
///
/// It is a streamed route in order to count as one of the caller's searches.
pub(crate) async fn find(call: &Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    let Question { topic, partition, offsets: mut decided } = call.body()?;
    if decided.len() > OFFSETS_MAX {
        return Err(Failure::new(400, format_args!("A request may name up to {OFFSETS_MAX} offsets.")));
    }

    let topics = [topics::narrowed(call, &topic, Some(partition)).await?];
    let stable_ends = offsets::list(call, &topics, LATEST, Isolation::ReadCommitted).await?;
    let pending = decided.split_off(&offsets::required(&stable_ends, &(topic.clone(), partition))?);

    let partition = TopicPartition::new(topic, PartitionIndex(partition));
    let mut aborted = Vec::new();
    while let Some(&first) = decided.first() {
        let reader = Reader::with_isolation(call, &partition, Offset(first), Isolation::ReadCommitted);
        check_next(call, reader, &mut decided, &mut aborted).await?;
    }

    stream.begin(assets::as_data(ok(&json!({"aborted": aborted, "pending": pending}))?));
    Ok(())
}

/// Removes the offsets that the reader's next records cover from `unchecked`, and at least one. The caller then seeks,
/// since the others may be far away.
async fn check_next(
    call: &Call,
    mut reader: Reader<'_>,
    unchecked: &mut BTreeSet<i64>,
    aborted: &mut Vec<i64>,
) -> Result<(), Failure> {
    let count = unchecked.len();
    while unchecked.len() == count {
        match reader.next().await? {
            FetchEvent::Records(mut backlog) => {
                while !unchecked.is_empty()
                    && let Some(record) = backlog.next(&call.proxy).await?
                {
                    unchecked.remove(&record.offset);
                    aborted.extend(unchecked.extract_if(..record.offset, |_| true));
                }
            }
            FetchEvent::Other(Event::ReachedEnd { .. }) => aborted.extend(std::mem::take(unchecked)),
            FetchEvent::Rejected(failure) => return Err(failure),
            FetchEvent::Other(Event::ConsumeFailed { partition, error }) => {
                return Err(Failure::of_fetch(&partition, &error));
            }
            FetchEvent::Other(_) => {}
        }
    }
    Ok(())
}
