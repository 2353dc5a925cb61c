//! Reads the committed records of one partition at a time, to find the same records in both clusters.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_client::Session;
use highwater_client_machine::{ConsumeError, Event, Isolation, Operation, OutOfRange, Position};
use highwater_connect_api::{Context, Error, Result, TopicPartition, repair};
use highwater_wire::records::Record;
use tokio::time::{Instant, timeout_at};

use crate::client_keys::Role;
use crate::cluster::{Side, check};

/// How long a partition may deliver nothing before its end.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Reading stops at the end, where there is nothing to wait for.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(1);

/// A cursor in a partition of one cluster.
pub(crate) struct Reader {
    session: Session,
    side: Side,
    assigned: Option<TopicPartition>,
    fetched: std::vec::IntoIter<Record>,
    /// The offsets that are still to read.
    unread: Range<i64>,
}

impl Reader {
    pub fn new(context: &Context, side: Side) -> Result<Self> {
        Ok(Self { session: session(context, side)?, side, assigned: None, fetched: Default::default(), unread: 0..0 })
    }

    /// Starts reading those of these offsets that the partition has.
    pub fn open(&mut self, partition: &TopicPartition, offsets: Range<i64>) {
        self.close();
        let from = Position::Offset(Offset(offsets.start));
        self.session.operate([Operation::Assign { partition: partition.clone(), from }]);
        self.assigned = Some(partition.clone());
        self.unread = offsets;
    }

    /// The offset below which everything has been read.
    pub fn position(&self) -> i64 {
        self.unread.start
    }

    /// The next record; `None` at the end of the offsets or of the partition.
    pub async fn next(&mut self) -> Result<Option<Record>> {
        while self.fetched.len() == 0 {
            let Some(partition) = self.assigned.clone() else { return Ok(None) };
            self.fetch().await.map_err(|error| self.side.blame(error.about(partition)))?;
        }

        let record = self.fetched.next().filter(|record| record.offset < self.unread.end);
        self.unread.start = record.as_ref().map_or(self.unread.end, |record| record.offset + 1);
        if self.unread.is_empty() {
            self.close();
        }
        Ok(record)
    }

    async fn fetch(&mut self) -> Result<()> {
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            let next = timeout_at(deadline, self.session.next_event()).await;
            let next = next.map_err(|_| Error::unavailable("its leader does not respond"))?;
            match next.map_err(|error| self.side.session_error(error))? {
                Event::Fetched { records, .. } => self.fetched = records.into_iter(),
                Event::ReachedEnd { offset, .. } => {
                    self.unread.start = offset.0;
                    self.close();
                }
                Event::ConsumeFailed { error, .. } => {
                    if let ConsumeError::Refused(code) = error {
                        check(code.code(), None)?;
                    }
                    return Err(Error::failed(error));
                }
                _ => continue,
            }
            return Ok(());
        }
    }

    /// Stops reading, and drops what has been fetched.
    pub fn close(&mut self) {
        if let Some(partition) = self.assigned.take() {
            self.session.operate([Operation::Unassign(partition)]);
        }
        self.fetched = Default::default();
        while self.session.take_event().is_some() {}
    }
}

/// A consumer that reads committed records to the end of a partition.
pub(crate) fn session(context: &Context, side: Side) -> Result<Session> {
    side.session(context, Role::Consumer, |config| {
        let consumer = &mut config.consumer;
        consumer.isolation = Isolation::ReadCommitted;
        consumer.out_of_range = OutOfRange::Earliest;
        consumer.fetch_wait_max = FETCH_WAIT_MAX;
    })
}

/// Whether a record and its copy must agree in this header. Those about a truncation's notice hold for one cluster.
pub(crate) fn is_compared_header(key: &str) -> bool {
    key != repair::ANNOUNCED_HEADER && key != repair::DOUBT_HEADER
}

/// A hash of everything that a record shares with its copy.
pub(crate) fn fingerprint(record: &Record) -> u64 {
    let mut hasher = DefaultHasher::new();
    (record.timestamp, &record.key, &record.value).hash(&mut hasher);
    for header in record.headers.iter().filter(|(key, _)| is_compared_header(key)) {
        header.hash(&mut hasher);
    }
    hasher.finish()
}
