//! Fetches partitions for one query.

use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::{Command, Completion, Operation, Position, TopicPartition};
use highwater_sql_engine::{Error, Feed, Polled, Result};
use highwater_sql_syntax::fail;
use tokio::runtime::Handle;

const POLL_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct Fetcher<'a> {
    session: Session,
    runtime: &'a Handle,
    partitions: Vec<TopicPartition>,
}

impl<'a> Fetcher<'a> {
    pub fn new(mut session: Session, runtime: &'a Handle, starts: &[(&str, i32, i64)]) -> Self {
        let partitions: Vec<_> =
            starts.iter().map(|(topic, index, _)| TopicPartition::new(*topic, PartitionIndex(*index))).collect();
        let _runtime = runtime.enter();
        let assign = |(partition, (.., start)): (&TopicPartition, &(&str, i32, i64))| Command::Assign {
            partition: partition.clone(),
            from: Position::Offset(Offset(*start)),
        };
        session.commands(partitions.iter().zip(starts).map(assign));
        Self { session, runtime, partitions }
    }
}

impl Feed for Fetcher<'_> {
    fn poll(&mut self) -> Result<Polled> {
        let Ok(completion) =
            self.runtime.block_on(async { tokio::time::timeout(POLL_TIMEOUT, self.session.next()).await })
        else {
            return Ok(Polled::Idle);
        };
        let (partition, next, records) = match completion.map_err(Error::new)? {
            Completion::Fetched { partition, records, .. } => {
                (partition, records.last().map(|it| it.offset + 1), records)
            }
            Completion::ReachedEnd { partition, offset } => (partition, Some(offset.0), Vec::new()),
            Completion::ConsumeFailed { partition, error } => fail!("cannot read {partition}: {error}"),
            _ => return Ok(Polled::Idle),
        };
        let index = self.partitions.iter().position(|it| *it == partition);
        Ok(index.zip(next).map_or(Polled::Idle, |(index, next)| Polled::Records(index, records, next)))
    }

    fn pause(&mut self, index: usize, is_paused: bool) {
        let (partitions, _runtime) = (vec![self.partitions[index].clone()], self.runtime.enter());
        self.session.operate([if is_paused { Operation::Pause(partitions) } else { Operation::Resume(partitions) }]);
    }
}
