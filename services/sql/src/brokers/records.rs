//! Writes records to partitions, and looks up offsets in them.

use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client::Session;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Event, Isolation, Operation, OutgoingRecord, Position, Target, TopicPartition, admin};
use highwater_sql_engine::{Error, Result};
use highwater_streams_engine::RawRecord;
use highwater_wire::ErrorCode;

use super::Brokers;
use super::session::{Attempt, PRODUCER, retry};

/// Writes each record to its partition, and returns when all are acknowledged or one has failed.
pub(super) async fn produce(session: &mut Session, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()> {
    let mut operations = Vec::with_capacity(records.len());
    for (partition, RawRecord { timestamp, key, value, headers, .. }) in records {
        let partition = Some(PartitionIndex(partition));
        let timestamp = Some(WallMs(timestamp));
        let record = OutgoingRecord { topic: topic.into(), partition, timestamp, key, value, headers };
        operations.push(Operation::ProduceRecord { producer: PRODUCER, id: session.next_id(), record });
    }

    let mut waiting = operations.len();
    session.operate(operations);
    while waiting > 0 {
        if let Event::RecordProduced { outcome, .. } = session.next_event().await.map_err(Error::new)? {
            outcome.map_err(|error| Error::new(format_args!("cannot write to {topic}: {error}")))?;
            waiting -= 1;
        }
    }
    Ok(())
}

/// The offset of a position among a partition's committed records; `i64::MAX` for a time after the last of them.
pub(super) fn offset(brokers: &Brokers, topic: &str, partition: i32, at: Position) -> Result<i64> {
    let committed = |timestamp| list_offset(brokers, topic, partition, timestamp, Isolation::ReadCommitted);
    match at {
        Position::Offset(offset) => Ok(offset.0),
        Position::Earliest => committed(EARLIEST),
        Position::Latest => committed(LATEST),
        Position::Timestamp(time) => {
            let offset = committed(time.0)?;
            Ok(if offset < 0 { i64::MAX } else { offset })
        }
    }
}

/// The end of a partition, with the records of open transactions.
pub(super) fn high_watermark(brokers: &Brokers, topic: &str, partition: i32) -> Result<i64> {
    list_offset(brokers, topic, partition, LATEST, Isolation::ReadUncommitted)
}

fn list_offset(brokers: &Brokers, topic: &str, partition: i32, timestamp: i64, isolation: Isolation) -> Result<i64> {
    retry(&format!("cannot read {topic}-{partition}"), || {
        let leader = Target::Leader(TopicPartition::new(topic, PartitionIndex(partition)));
        let queries = vec![admin::offsets::at(partition, timestamp)];
        let response = brokers.call(leader, admin::offsets::list([(topic, queries)], isolation))?;

        let Some((_, row)) = admin::offsets::rows(&response).next() else {
            return Ok(Attempt::Rejected(ErrorCode::UnknownServerError, None));
        };
        Ok(match admin::error_of(row.error_code) {
            None => Attempt::Done(row.offset),
            Some(code) => Attempt::Rejected(code, None),
        })
    })
}
