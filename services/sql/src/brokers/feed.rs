//! Fetches partitions for one query.

use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::{ConsumeError, Event, Operation, Position, TopicPartition};
use highwater_sql_engine::{Error, Feed, Polled, Result, has_connector_config};
use highwater_sql_postgres::check_planning;
use highwater_sql_syntax::fail;
use highwater_streams_engine::RawRecord;
use highwater_wire::ErrorCode;
use tokio::runtime::Handle;

use super::session::session_error;

const POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// A consumer with a session of its own. The engine names a partition by its index in `partitions`.
pub(super) struct Fetcher<'a> {
    session: Session,
    runtime: &'a Handle,
    partitions: Vec<TopicPartition>,
}

impl<'a> Fetcher<'a> {
    /// Starts to fetch each topic and partition in `starts` from its offset.
    pub fn new(mut session: Session, runtime: &'a Handle, starts: &[(&str, i32, i64)]) -> Self {
        let mut partitions = Vec::new();
        let mut assignments = Vec::new();
        for &(topic, index, start) in starts {
            let partition = TopicPartition::new(topic, PartitionIndex(index));
            partitions.push(partition.clone());
            assignments.push(Operation::Assign { partition, from: Position::Offset(Offset(start)) });
        }

        let _runtime = runtime.enter();
        session.operate(assignments);
        Self { session, runtime, partitions }
    }

    /// The result of a poll that has read a partition up to the offset `next`.
    fn polled(&self, partition: &TopicPartition, records: Vec<RawRecord>, next: i64) -> Polled {
        match self.partitions.iter().position(|assigned| assigned == partition) {
            Some(index) => Polled::Records(index, records, next),
            None => Polled::Idle,
        }
    }
}

impl Feed for Fetcher<'_> {
    fn poll(&mut self) -> Result<Polled> {
        check_planning().map_err(Error::new)?;
        let wait = async { tokio::time::timeout(POLL_TIMEOUT, self.session.next_event()).await };
        let Ok(event) = self.runtime.block_on(wait) else { return Ok(Polled::Idle) };

        match event.map_err(session_error)? {
            Event::Fetched { partition, records, .. } => {
                let Some(next) = records.last().map(|record| record.offset + 1) else { return Ok(Polled::Idle) };
                if records.iter().any(has_connector_config) {
                    let topic = &partition.topic;
                    return Err(Error::denied(format_args!("{topic} has Connect's secrets; use DESCRIBE CONNECTOR")));
                }
                Ok(self.polled(&partition, records, next))
            }
            Event::ReachedEnd { partition, offset } => Ok(self.polled(&partition, Vec::new(), offset.0)),
            Event::ConsumeFailed {
                partition,
                error: error @ ConsumeError::Refused(ErrorCode::TopicAuthorizationFailed),
            } => Err(Error::denied(format_args!("cannot read {partition}: {error}"))),
            Event::ConsumeFailed { partition, error } => fail!("cannot read {partition}: {error}"),
            _ => Ok(Polled::Idle),
        }
    }

    fn pause(&mut self, index: usize, is_paused: bool) {
        let partitions = vec![self.partitions[index].clone()];
        let operation = if is_paused { Operation::Pause(partitions) } else { Operation::Resume(partitions) };

        let _runtime = self.runtime.enter();
        self.session.operate([operation]);
    }
}
