//! The state of one transactional id, and its transitions.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{Producer, ProducerEpoch, ProducerId};
use highwater_base::limits::TRANSACTION_PARTITIONS_BYTES_MAX;
use highwater_base::planted::{self, Bug};
use highwater_base::time::WallMs;
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType;

/// What a coordinator knows of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnState {
    /// The only producer that may use the id.
    pub producer: Producer,
    /// The status of its last transaction.
    pub status: Status,
    /// The partitions of a transaction that is not complete.
    pub partitions: PartitionNames,
    /// How long a transaction may be open.
    pub timeout_ms: i32,
    /// When the last one began; -1 before the first.
    pub began: WallMs,
    /// Whether its end raises the epoch.
    pub bumps_epoch: bool,
    pub(super) updated: WallMs,
    /// The previous epoch, for a producer that may have missed the current one.
    pub(super) last_epoch: Option<ProducerEpoch>,
    /// The producer's previous id, if the last transition has changed it.
    pub(super) previous_id: Option<ProducerId>,
    /// The id that takes over when a prepared transaction is complete.
    pub(super) next_id: Option<ProducerId>,
}

/// The status of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The producer has begun none.
    Empty,
    /// It is open.
    Ongoing,
    /// It is decided, and markers are missing.
    Prepared(ControlType),
    /// Every partition has its marker.
    Complete(ControlType),
}

/// Partitions by the names of their topics, as Kafka's records and requests have them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionNames(BTreeMap<String, BTreeSet<i32>>);

impl TxnState {
    /// The last epoch that a producer gets. One more is left to fence it.
    pub const EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

    /// An id that is used for the first time.
    pub(super) fn new(id: ProducerId, timeout_ms: i32, now: WallMs) -> Self {
        Self {
            producer: Producer::new(id.0, 0),
            status: Status::Empty,
            partitions: PartitionNames::default(),
            timeout_ms,
            began: WallMs(-1),
            bumps_epoch: false,
            updated: now,
            last_epoch: None,
            previous_id: None,
            next_id: None,
        }
    }

    /// Starts a producer, or bumps the epoch of the `current` one. `fresh` is the state for a new producer id. An open
    /// transaction is aborted instead, and the producer must retry.
    pub(super) fn init(&self, current: Option<Producer>, fresh: Self) -> Result<Self, ErrorCode> {
        if current.is_some_and(|current| current.id != self.producer.id && !self.has_replaced(current)) {
            return Err(ErrorCode::ProducerFenced);
        }
        match self.status {
            Status::Ongoing => return Ok(self.prepared(ControlType::Abort, true, Some(fresh.producer.id))),
            Status::Prepared(_) => return Err(ErrorCode::ConcurrentTransactions),
            Status::Empty | Status::Complete(_) => {}
        }

        let last_epoch = current.map(|current| current.epoch);
        let wanted = match last_epoch {
            None => self.bumped(),
            Some(epoch) if epoch == self.producer.epoch => self.bumped(),
            // The producer missed the response, or does not know that its transaction timed out.
            Some(_) if last_epoch == self.last_epoch => self.producer,
            Some(_) => return Err(ErrorCode::ProducerFenced),
        };

        let producer = if wanted.epoch > Self::EPOCH_MAX { fresh.producer } else { wanted };
        Ok(Self { producer, last_epoch, previous_id: current.map(|current| current.id), ..fresh })
    }

    /// Whether a producer may write now.
    pub(super) fn admit(&self, producer: Producer) -> Result<(), ErrorCode> {
        match self.status {
            Status::Prepared(_) if producer == self.successor() => Err(ErrorCode::ConcurrentTransactions),
            _ if producer.id != self.producer.id => Err(ErrorCode::InvalidProducerIdMapping),
            _ if producer.epoch != self.producer.epoch || producer.epoch > Self::EPOCH_MAX => {
                Err(ErrorCode::ProducerFenced)
            }
            Status::Prepared(_) => Err(ErrorCode::ConcurrentTransactions),
            Status::Empty | Status::Ongoing | Status::Complete(_) => Ok(()),
        }
    }

    /// Adds partitions to the open transaction, or begins one.
    pub(super) fn add(&self, added: &PartitionNames, bumps_epoch: bool, now: WallMs) -> Result<Self, ErrorCode> {
        let partitions: PartitionNames = self.partitions.iter().chain(added.iter()).collect();
        if partitions.bytes() > TRANSACTION_PARTITIONS_BYTES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        let began = if self.status == Status::Ongoing { self.began } else { now };
        Ok(Self { status: Status::Ongoing, partitions, began, bumps_epoch, previous_id: None, ..*self })
    }

    /// Ends the transaction of a producer that keeps its epoch.
    pub(super) fn end(&self, producer: Producer, control: ControlType) -> Result<Self, ErrorCode> {
        match self.status {
            _ if producer.id != self.producer.id => Err(ErrorCode::InvalidProducerIdMapping),
            _ if producer.epoch != self.producer.epoch => Err(ErrorCode::ProducerFenced),
            Status::Ongoing => Ok(self.prepared(control, false, None)),
            Status::Empty | Status::Prepared(_) | Status::Complete(_) => self.end_again(control),
        }
    }

    /// Ends the transaction of a producer that bumps its epoch for each one. A request with the previous epoch is a
    /// retry. With the current epoch the producer may abort even if nothing is open: it cannot know whether a write
    /// without a response began a transaction.
    pub(super) fn end_and_bump(
        &self,
        producer: Producer,
        control: ControlType,
        spare: Option<ProducerId>,
        now: WallMs,
    ) -> Result<Self, ErrorCode> {
        let is_replaced = self.has_replaced(producer) && self.producer.epoch.0 == 0;
        // If the last EndTxn did not bump the epoch, a successor did, and that EndTxn was the successor's.
        let is_repeated =
            is_replaced || self.bumps_epoch && producer.epoch.0.checked_add(1) == Some(self.producer.epoch.0);

        match self.status {
            Status::Prepared(_) if producer == self.successor() => Err(ErrorCode::ConcurrentTransactions),
            _ if producer.id != self.producer.id && !is_replaced => Err(ErrorCode::InvalidProducerIdMapping),
            // A timeout used up the last epoch, and had no spare producer id.
            Status::Complete(_) if is_repeated && self.producer.epoch > Self::EPOCH_MAX => {
                Ok(Self { next_id: spare, ..self.end_again(control)? }.completed(control))
            }
            Status::Prepared(_) | Status::Complete(_) if is_repeated => self.end_again(control),
            Status::Ongoing if producer == self.producer => Ok(self.prepared(control, true, spare)),
            Status::Empty | Status::Complete(_) if producer == self.producer => match control {
                ControlType::Abort => Ok(Self { began: now, ..self.prepared(control, true, spare) }),
                ControlType::Commit => Err(ErrorCode::InvalidTxnState),
            },
            Status::Empty | Status::Ongoing | Status::Prepared(_) | Status::Complete(_) => {
                Err(ErrorCode::ProducerFenced)
            }
        }
    }

    /// Decides the transaction. Markers with a bumped epoch fence the producer's writes in flight.
    pub(super) fn prepared(&self, control: ControlType, bumps_epoch: bool, spare: Option<ProducerId>) -> Self {
        let prepared = Self { status: Status::Prepared(control), bumps_epoch, previous_id: None, ..self.clone() };
        if !bumps_epoch {
            return prepared;
        }
        let next_id = spare.filter(|_| self.producer.epoch >= Self::EPOCH_MAX);
        Self { producer: self.bumped(), last_epoch: Some(self.producer.epoch), next_id, ..prepared }
    }

    /// Every partition has its marker.
    pub(super) fn completed(&self, control: ControlType) -> Self {
        Self {
            producer: self.successor(),
            status: Status::Complete(control),
            partitions: PartitionNames::default(),
            previous_id: Some(self.producer.id),
            next_id: None,
            ..*self
        }
    }

    /// The producer of the next transaction.
    pub(super) fn successor(&self) -> Producer {
        self.next_id.map_or(self.producer, |id| Producer::new(id.0, 0))
    }

    /// Handles EndTxn without an open transaction. It must match the earlier decision.
    fn end_again(&self, control: ControlType) -> Result<Self, ErrorCode> {
        match self.status {
            Status::Complete(ControlType::Commit) if planted::is(Bug::CommitToldAsAbort) => {
                self.completed(ControlType::Abort).end_again(control)
            }
            Status::Complete(decided) if decided == control => Ok(self.clone()),
            Status::Prepared(decided) if decided == control => Err(ErrorCode::ConcurrentTransactions),
            Status::Empty | Status::Ongoing | Status::Prepared(_) | Status::Complete(_) => {
                Err(ErrorCode::InvalidTxnState)
            }
        }
    }

    fn bumped(&self) -> Producer {
        Producer::new(self.producer.id.0, self.producer.epoch.0.saturating_add(1))
    }

    /// Whether the last step has replaced this producer's id, which had no epochs left.
    fn has_replaced(&self, producer: Producer) -> bool {
        producer.id != self.producer.id && self.previous_id == Some(producer.id) && producer.epoch >= Self::EPOCH_MAX
    }
}

impl Status {
    /// All of them, in the order of Kafka's numbers.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepared(ControlType::Commit),
        Self::Prepared(ControlType::Abort),
        Self::Complete(ControlType::Commit),
        Self::Complete(ControlType::Abort),
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepared(ControlType::Commit) => "PrepareCommit",
            Self::Prepared(ControlType::Abort) => "PrepareAbort",
            Self::Complete(ControlType::Commit) => "CompleteCommit",
            Self::Complete(ControlType::Abort) => "CompleteAbort",
        }
    }
}

impl PartitionNames {
    /// From each topic's name and indexes.
    pub fn of_topics<'a>(topics: impl IntoIterator<Item = (&'a String, &'a Vec<i32>)>) -> Self {
        let mut names = Self::default();
        for (topic, indexes) in topics.into_iter().filter(|(_, indexes)| !indexes.is_empty()) {
            names.0.entry(topic.clone()).or_default().extend(indexes);
        }
        names
    }

    /// Each topic's name and indexes.
    pub fn topics(&self) -> impl Iterator<Item = (String, Vec<i32>)> {
        self.0.iter().map(|(topic, indexes)| (topic.clone(), indexes.iter().copied().collect()))
    }

    /// Each partition.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32)> {
        self.0.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.as_str(), *index)))
    }

    /// Whether a partition is among them.
    pub fn contains(&self, (topic, index): (&str, i32)) -> bool {
        self.0.get(topic).is_some_and(|indexes| indexes.contains(&index))
    }

    /// About how many bytes they take in a record.
    fn bytes(&self) -> usize {
        self.0.iter().map(|(topic, indexes)| topic.len() + size_of::<i32>() * (indexes.len() + 1)).sum()
    }
}

impl<'a> FromIterator<(&'a str, i32)> for PartitionNames {
    fn from_iter<I: IntoIterator<Item = (&'a str, i32)>>(partitions: I) -> Self {
        let mut names = Self::default();
        for (topic, index) in partitions {
            names.0.entry(topic.to_owned()).or_default().insert(index);
        }
        names
    }
}
