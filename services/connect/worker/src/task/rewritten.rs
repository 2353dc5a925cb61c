//! Reads a topic again from the begin of a [repair](highwater_connect_api::repair), apart from the sink's group.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_client_machine::{ConsumeError, Event, Operation, Position, TopicPartition};
use highwater_connect_api::repair::Rewritten;
use highwater_connect_api::{Error, ErrorKind, Origin, Pending, Record, Result, SinkOffsets};
use highwater_wire::{Isolation, records};

use super::Run;
use crate::pipeline::Pipeline;
use crate::recipe::Role;
use crate::session::Session;
use crate::waiting::timeout;

/// How long a read waits for records that exist. The sink may hold locks meanwhile.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
const RECORDS_MAX: usize = 2000;
const CONSUMER_KEYS: [(&str, &str); 2] = [("allow.auto.create.topics", "false"), ("auto.offset.reset", "none")];

/// How far a topic is read again.
pub(super) struct Cursor {
    begins: Vec<i64>,
    /// Whether the topic has never had some of the records.
    is_incomplete: bool,
    /// Opened by the first read.
    session: Option<Session>,
    partitions: BTreeMap<TopicPartition, Partition>,
    has_gaps: bool,
}

/// A partition is paused while it has records here.
struct Partition {
    records: VecDeque<records::Record>,
    /// The offset after all that is fetched.
    position: i64,
}

/// A cursor, with what its records pass through.
pub(super) struct Rereader<'a> {
    pub run: &'a Run,
    pub pipeline: &'a mut Pipeline,
    pub cursor: &'a mut Cursor,
}

impl Cursor {
    pub fn new(begins: Vec<i64>, is_incomplete: bool) -> Self {
        Self { begins, is_incomplete, session: None, partitions: BTreeMap::new(), has_gaps: is_incomplete }
    }

    /// Reads from the start, and past open transactions, of which one may be the task's own.
    pub fn uncommitted(run: &Run) -> Result<Self> {
        let session =
            run.recipe.isolated_session(&run.host, Role::Consumer, &CONSUMER_KEYS, Isolation::ReadUncommitted)?;
        Ok(Self { session: Some(session), ..Self::new(Vec::new(), false) })
    }

    pub fn rewind(&mut self) {
        *self = Self::new(std::mem::take(&mut self.begins), self.is_incomplete);
    }

    /// The next records of one partition that are below its end.
    pub async fn next(
        &mut self,
        run: &Run,
        ends: &SinkOffsets,
    ) -> Result<Option<(TopicPartition, Vec<records::Record>)>> {
        let session = match &self.session {
            Some(session) => session.clone(),
            None => self.session.insert(open_session(run)?).clone(),
        };
        for partition in ends.keys() {
            self.maybe_assign(partition, &session);
        }

        loop {
            if let Some(found) = self.take(ends, &session) {
                return Ok(Some(found));
            }
            if ends.iter().all(|(partition, end)| self.partitions[partition].position >= *end) {
                return Ok(None);
            }

            let event = timeout(&*run.host, FETCH_TIMEOUT, session.next()).await;
            self.handle_event(event.ok_or_else(|| Error::unavailable("no records have arrived"))?, &session)?;
        }
    }

    fn maybe_assign(&mut self, partition: &TopicPartition, session: &Session) {
        if self.partitions.contains_key(partition) {
            return;
        }

        let begin = usize::try_from(partition.index.0).ok().and_then(|index| self.begins.get(index));
        let position = begin.copied().unwrap_or(0);
        self.partitions.insert(partition.clone(), Partition { records: VecDeque::new(), position });
        session.operate(Operation::Assign { partition: partition.clone(), from: Position::Offset(Offset(position)) });
    }

    fn take(&mut self, ends: &SinkOffsets, session: &Session) -> Option<(TopicPartition, Vec<records::Record>)> {
        ends.iter().find_map(|(partition, end)| {
            let fetched = &mut self.partitions.get_mut(partition)?.records;
            let count = fetched.partition_point(|record| record.offset < *end).min(RECORDS_MAX);
            if count == 0 {
                return None;
            }

            if count == fetched.len() {
                session.operate(Operation::Resume(vec![partition.clone()]));
            }
            Some((partition.clone(), fetched.drain(..count).collect()))
        })
    }

    fn handle_event(&mut self, event: Event, session: &Session) -> Result<()> {
        let Some(state) = event.consumed_partition().and_then(|partition| self.partitions.get_mut(partition)) else {
            return Ok(());
        };
        match event {
            Event::Fetched { partition, records, .. } => {
                if let Some(last) = records.last() {
                    state.position = last.offset + 1;
                    state.records.extend(records);
                    session.operate(Operation::Pause(vec![partition]));
                }
            }
            Event::ReachedEnd { offset, .. } => state.position = offset.0,
            Event::ConsumeFailed { partition, error: ConsumeError::OutOfRange(_) } => {
                self.has_gaps = true;
                session.operate(Operation::Assign { partition, from: Position::Earliest });
            }
            Event::ConsumeFailed { partition, error } => return Err(Error::failed(error).about(partition)),
            _ => {}
        }
        Ok(())
    }
}

impl Rereader<'_> {
    async fn convert(&mut self, partition: TopicPartition, fetched: &[records::Record]) -> Result<Vec<Record>> {
        let topic = Arc::from(partition.topic.as_str());
        let partition = Arc::new(partition);

        let mut records = Vec::new();
        for raw in fetched {
            let origin = Origin { partition: Arc::clone(&partition), offset: raw.offset };
            let decoded = self.pipeline.decode(&self.run.host, &topic, &origin, raw).await;
            match decoded.and_then(|record| self.pipeline.transform(record)) {
                Ok(record) => records.extend(record),
                Err(fault) if fault.error.kind == ErrorKind::Data => self.cursor.has_gaps = true,
                Err(fault) => return Err(fault.into_error(format_args!("offset {} of {partition}", raw.offset))),
            }
        }
        Ok(records)
    }
}

impl Rewritten for Rereader<'_> {
    fn read<'a>(&'a mut self, ends: &'a SinkOffsets) -> Pending<'a, Result<Option<Vec<Record>>>> {
        Box::pin(async move {
            let next = self.cursor.next(self.run, ends).await.map_err(|error| error.about("cannot read a repair"))?;
            let Some((partition, fetched)) = next else { return Ok(None) };
            self.convert(partition, &fetched).await.map(Some)
        })
    }

    fn has_gaps(&self) -> bool {
        self.cursor.has_gaps
    }

    fn rewind(&mut self) {
        self.cursor.rewind();
    }
}

/// A consumer with the sink's credentials, which reports a position that is out of range.
pub(super) fn open_session(run: &Run) -> Result<Session> {
    run.recipe.session(&run.host, Role::Consumer, &CONSUMER_KEYS)
}
