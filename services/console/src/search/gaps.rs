//! Crosses offsets without records. A restore leaves billions of them, which no search could scan window by window.

use std::ops::Range;

use highwater_base::ids::Offset;
use highwater_client_machine::{Event, TopicPartition};
use highwater_rest::Failure;
use highwater_rest::reading::FetchEvent;

use crate::call::Call;
use crate::reader::Reader;

/// By what factor the steps back grow until one finds a record.
const STEP_GROWTH: i64 = 16;

/// The offset of the first record at `from` or later; `i64::MAX` if there is none.
pub(super) async fn next_record(call: &Call, partition: &TopicPartition, from: i64) -> Result<i64, Failure> {
    let mut reader = Reader::new(call, partition, Offset(from));
    loop {
        match reader.next().await? {
            FetchEvent::Records(mut backlog) => {
                if let Some(record) = backlog.next(&call.proxy).await? {
                    return Ok(record.offset);
                }
            }
            FetchEvent::Rejected(failure) => return Err(failure),
            FetchEvent::Other(Event::ConsumeFailed { partition, error }) => {
                return Err(Failure::of_fetch(&partition, &error));
            }
            FetchEvent::Other(Event::ReachedEnd { .. }) => return Ok(i64::MAX),
            FetchEvent::Other(_) => {}
        }
    }
}

/// The offset after the last record among `offsets`, or their start if they have none.
pub(super) async fn records_end(
    call: &Call,
    partition: &TopicPartition,
    mut offsets: Range<i64>,
) -> Result<i64, Failure> {
    // A fetch reads only forwards, so this is a binary search. It begins near the end, since most gaps are small.
    let mut step = 1;
    while !offsets.is_empty() {
        let from = offsets.end.saturating_sub(step).max(offsets.start.midpoint(offsets.end));
        let found = next_record(call, partition, from).await?;
        if found < offsets.end {
            offsets.start = found.max(from) + 1;
        } else {
            offsets.end = from;
            step = step.saturating_mul(STEP_GROWTH);
        }
    }
    Ok(offsets.end)
}
