//! A dead letter that waits for its source record, which the task behind a repartition does not have.

use std::sync::Arc;

use bytes::Bytes;
use highwater_client_machine::OutgoingRecord;
use highwater_wire::records::Record as Fetched;

use super::failure::{error_header, unwritable_letter};
use super::{Shared, SourceKey};
use crate::Result;
use crate::rejections::Rejections;

pub(crate) struct PendingLetter {
    pub source: SourceKey,
    pub(super) cause: Arc<LetterCause>,
}

/// What the letters of one record of a repartition have in common.
pub(super) struct LetterCause {
    pub topic: Arc<str>,
    pub message: String,
    pub is_late: bool,
    /// The value of a letter whose source record has been deleted.
    pub row: Option<Bytes>,
}

impl PendingLetter {
    /// Roughly its memory.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.cause.message.len() + self.cause.row.as_ref().map_or(0, Bytes::len)
    }

    /// The letter, given the source record unless that has been deleted. Fails if the brokers are known to reject it.
    pub fn complete(
        &self,
        source: Option<&Fetched>,
        shared: Shared<'_>,
        rejections: &mut Rejections,
    ) -> Result<OutgoingRecord> {
        let cause = &*self.cause;
        let (topic, partition, offset) = self.source;
        let mut headers = source.map(|source| source.headers.clone()).unwrap_or_default();
        headers.extend([
            error_header("message", &cause.message),
            error_header("topic", &shared.layout.names[topic]),
            error_header("partition", &partition),
            error_header("offset", &offset),
        ]);
        if cause.is_late {
            headers.extend(source.map(|source| error_header("timestamp", &source.timestamp)));
            headers.push(error_header("records", &1));
        }
        if source.is_none() {
            headers.push(error_header("truncated", &true));
        }

        let key = source.and_then(|source| source.key.clone());
        let value = source.map_or(&cause.row, |source| &source.value).clone();
        let letter =
            OutgoingRecord { topic: Arc::clone(&cause.topic), key, value, headers, ..OutgoingRecord::default() };

        // It is no result of the next step.
        let rejection = rejections.screen(&letter, None);
        rejections.end_step();
        match rejection {
            Some(why) => Err(unwritable_letter(&cause.message, &cause.topic, &why)),
            None => Ok(letter),
        }
    }
}
