//! The state of a log's transactional producers: which transactions are open, and which coordinator may end them.
//!
//! A retried marker can arrive after the producer's next transaction has begun, and would end that one. If each
//! transaction has its own epoch, the epoch prevents this. Otherwise the leader remembers the last decision that it
//! wrote. That needs no persistence, because a marker is valid only in the leader epoch that it names.
//!
//! Sources: KIP-98, KIP-664, KIP-890, KIP-1228.

use bytes::BufMut;
use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_base::planted::{self, Bug};
use highwater_wire::describe_producers;
use highwater_wire::records::{BatchHeader, Marker};

use super::{ProducerState, Producers};
use crate::log::small_file::{Contents, SmallFileError};
use crate::log::{AppendError, ProducerTxnStatus, TransactionEnd};

/// A producer's last marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastMarker {
    coordinator_epoch: i32,
    timestamp: i64,
    /// Known only to the leader that has written it.
    decision: Option<Offset>,
}

impl LastMarker {
    const LEN: usize = 20;

    pub fn of(header: &BatchHeader, marker: Marker) -> Self {
        Self { coordinator_epoch: marker.coordinator_epoch, timestamp: header.max_timestamp, decision: None }
    }
}

impl ProducerState {
    /// Rejects a non-transactional batch while the producer has an open transaction.
    pub(super) fn admit_kind(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if self.transaction_start.is_some() && !header.is_transactional() {
            return Err(AppendError::InvalidTxnState(format!(
                "producer {} has an open transaction, but the batch is not transactional",
                header.producer_id
            )));
        }
        Ok(())
    }
}

impl Producers {
    /// Where the oldest open transaction begins.
    pub fn oldest_open(&self) -> Option<Offset> {
        self.open.keys().next().copied()
    }

    /// The number of open transactions.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Where a producer's open transaction begins.
    pub fn open_since(&self, id: ProducerId) -> Option<Offset> {
        self.states.get(&id)?.transaction_start
    }

    /// The oldest open transaction, if its producer has been idle for so long.
    pub fn stalled(&self, idle_ms: i64) -> Option<(ProducerId, Offset)> {
        self.oldest_transaction().filter(|(id, _)| self.states[id].idle_ms > Some(idle_ms))
    }

    pub fn oldest_transaction(&self) -> Option<(ProducerId, Offset)> {
        self.open.first_key_value().map(|(first, id)| (*id, *first))
    }

    pub fn txn_status_of(&self, producer: Producer) -> ProducerTxnStatus {
        match self.states.get(&producer.id) {
            None => ProducerTxnStatus::Unknown,
            Some(state) if state.epoch > producer.epoch => ProducerTxnStatus::Fenced,
            Some(state) if state.epoch == producer.epoch && state.transaction_start.is_some() => {
                ProducerTxnStatus::InTransaction
            }
            Some(_) => ProducerTxnStatus::Idle,
        }
    }

    /// Whether this end, or a later one of the same coordinator, was written here.
    pub fn has_ended(&self, end: &TransactionEnd) -> bool {
        let last = self.states.get(&end.producer.id).and_then(|state| state.last_marker);
        end.decision.is_some()
            && last.is_some_and(|last| {
                last.coordinator_epoch == end.marker.coordinator_epoch && last.decision >= end.decision
            })
    }

    /// Rejects a marker with a stale producer epoch or coordinator epoch.
    pub fn admit_marker(&self, end: &TransactionEnd) -> Result<(), AppendError> {
        let Producer { id, epoch } = end.producer;
        let is_over = match self.txn_status_of(end.producer) {
            ProducerTxnStatus::Fenced => true,
            ProducerTxnStatus::InTransaction => end.bumps_epoch && epoch.0 < i16::MAX,
            ProducerTxnStatus::Unknown | ProducerTxnStatus::Idle => false,
        };
        if is_over {
            return Err(AppendError::InvalidProducerEpoch(format!(
                "a marker of epoch {epoch} is stale for producer {id}"
            )));
        }

        let is_stale = |last: &LastMarker| last.coordinator_epoch > end.marker.coordinator_epoch;
        match self.states.get(&id).and_then(|state| state.last_marker).filter(is_stale) {
            Some(last) if !planted::is(Bug::StaleCoordinatorAccepted) => Err(AppendError::CoordinatorFenced(format!(
                "producer {id} has a newer coordinator, of epoch {}",
                last.coordinator_epoch
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Remembers the decision behind the marker that was just written, to recognize its retries.
    pub fn note_decision(&mut self, end: &TransactionEnd) {
        if let Some(last) = self.states.get_mut(&end.producer.id).and_then(|state| state.last_marker.as_mut()) {
            last.decision = end.decision;
        }
    }

    pub fn describe(&self) -> Vec<describe_producers::ProducerState> {
        let describe = |(id, state): (&ProducerId, &ProducerState)| {
            let ended_at =
                state.last_marker.filter(|_| state.transaction_start.is_none()).map(|marker| marker.timestamp);
            describe_producers::ProducerState {
                producer_id: id.0,
                producer_epoch: state.epoch.0.into(),
                last_sequence: state.batches.back().map_or(-1, |batch| batch.last_sequence),
                last_timestamp: ended_at.or(state.batches.back().map(|batch| batch.timestamp)).unwrap_or(-1),
                coordinator_epoch: state.last_marker.map_or(-1, |marker| marker.coordinator_epoch),
                current_txn_start_offset: state.transaction_start.map_or(-1, |start| start.0),
            }
        };
        self.states.iter().map(describe).collect()
    }

    /// Writes the last markers into a file's contents.
    pub fn put_markers(&self, out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(self.markers().count()).expect("fewer producers than 2^32 fit into memory"));
        for (id, marker) in self.markers() {
            out.put_i64(id.0);
            out.put_i32(marker.coordinator_epoch);
            out.put_i64(marker.timestamp);
        }
    }

    /// Reads what [`Self::put_markers`] has written.
    pub fn take_markers(&mut self, contents: &mut Contents<'_>) -> Result<(), SmallFileError> {
        for _ in 0..contents.count(LastMarker::LEN)? {
            let state = self.states.get_mut(&ProducerId(contents.i64()?)).ok_or(SmallFileError::Damaged)?;
            state.last_marker =
                Some(LastMarker { coordinator_epoch: contents.i32()?, timestamp: contents.i64()?, decision: None });
        }
        Ok(())
    }

    fn markers(&self) -> impl Iterator<Item = (ProducerId, LastMarker)> {
        self.states.iter().filter_map(|(id, state)| Some((*id, state.last_marker?)))
    }
}
