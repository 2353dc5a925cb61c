//! Decodes a partition's fetched bytes into the records that are visible to the consumer.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_base::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_wire::Isolation;
use highwater_wire::fetch::AbortedTransaction;
use highwater_wire::records::{BatchError, BatchHeader, Batches, ControlType, Record, records, verify_crc};

use crate::boundary::ConsumeError;

/// The size of an uncompressed record without contents.
const RECORD_BYTES_MIN: usize = 7;

/// One partition's part of a fetch response.
#[derive(Debug, PartialEq)]
pub struct Decoded {
    /// The records that the isolation level shows.
    pub records: Vec<Record>,
    /// The next fetch offset: after the last whole batch, even if that had no visible record.
    pub next_offset: Offset,
}

/// [`decode`] or [`split`].
pub(crate) type Decode = fn(Bytes, Offset, Isolation, &[AbortedTransaction]) -> Result<Decoded, ConsumeError>;

/// Decodes the records from `from` on. An incomplete last batch is left for the next fetch.
///
/// # Errors
/// A batch is corrupt.
pub fn decode(
    bytes: Bytes,
    from: Offset,
    isolation: Isolation,
    aborted: &[AbortedTransaction],
) -> Result<Decoded, ConsumeError> {
    let mut transactions = Transactions::new(isolation, aborted);
    let expected = expected_records(&bytes);
    collect_batches(bytes, from, |header, batch, visible| {
        verify_crc(&batch)?;
        if transactions.hides(header, &batch)? || header.next_offset() <= from.0 {
            return Ok(());
        }

        if visible.is_empty() {
            visible.reserve_exact(expected);
        }
        for record in records(&batch, DECOMPRESSED_BATCH_BYTES_MAX)? {
            let record = record?;
            if record.offset >= from.0 {
                visible.push(record);
            }
        }
        Ok(())
    })
}

/// Like [`decode`], with each visible batch as the value of one record.
pub(crate) fn split(
    bytes: Bytes,
    from: Offset,
    isolation: Isolation,
    aborted: &[AbortedTransaction],
) -> Result<Decoded, ConsumeError> {
    let mut transactions = Transactions::new(isolation, aborted);
    collect_batches(bytes, from, |header, batch, visible| {
        if transactions.hides(header, &batch)? || header.next_offset() <= from.0 {
            // The driver verifies only what it receives.
            verify_crc(&batch)?;
            return Ok(());
        }

        let offset = header.base_offset.max(from.0);
        visible.push(Record { offset, value: Some(batch), ..Record::default() });
        Ok(())
    })
}

/// The sum of the batches' record counts. They are not checked yet, so the bytes bound each.
fn expected_records(bytes: &Bytes) -> usize {
    let count = |(header, batch): (BatchHeader, Bytes)| {
        usize::try_from(header.record_count).unwrap_or(0).min(batch.len() / RECORD_BYTES_MIN)
    };
    Batches(bytes.clone()).map_while(Result::ok).map(count).sum()
}

/// Passes each whole batch to `add_visible`, which appends its records. An error names the offset that was reached.
fn collect_batches(
    bytes: Bytes,
    from: Offset,
    mut add_visible: impl FnMut(&BatchHeader, Bytes, &mut Vec<Record>) -> Result<(), BatchError>,
) -> Result<Decoded, ConsumeError> {
    let mut decoded = Decoded { records: Vec::new(), next_offset: from };
    for batch in Batches(bytes) {
        let offset = decoded.next_offset;
        let damaged = |error: BatchError| ConsumeError::Damaged { offset, reason: error.to_string() };

        let (header, batch) = batch.map_err(damaged)?;
        add_visible(&header, batch, &mut decoded.records).map_err(damaged)?;
        decoded.next_offset = offset.max(Offset(header.next_offset()));
    }
    Ok(decoded)
}

/// Which transactions a reader must not see.
struct Transactions {
    isolation: Isolation,
    /// Aborted transactions that have not begun yet: first offset and producer, latest first.
    ahead: Vec<(i64, i64)>,
    /// The producers whose transaction at this point is an aborted one.
    open: BTreeSet<i64>,
}

impl Transactions {
    fn new(isolation: Isolation, aborted: &[AbortedTransaction]) -> Self {
        let mut ahead: Vec<_> =
            aborted.iter().map(|transaction| (transaction.first_offset, transaction.producer_id)).collect();
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        Self { isolation, ahead, open: BTreeSet::new() }
    }

    fn hides(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<bool, BatchError> {
        while let Some((_, producer)) = self.ahead.pop_if(|(first_offset, _)| *first_offset <= header.last_offset()) {
            self.open.insert(producer);
        }
        if header.is_control() {
            let marker = records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?.next().transpose()?;
            if marker.and_then(|marker| marker.control_type()) == Some(ControlType::Abort) {
                self.open.remove(&header.producer_id);
            }
            return Ok(true);
        }
        let aborted = header.is_transactional() && self.open.contains(&header.producer_id);
        Ok(aborted && self.isolation == Isolation::ReadCommitted)
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, Compression};

    use super::*;

    fn record(value: &'static str) -> Record {
        Record { value: Some(Bytes::from_static(value.as_bytes())), ..Default::default() }
    }

    fn batch(base_offset: i64, values: &[&'static str]) -> BatchBuilder {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(base_offset);
        values.iter().for_each(|value| builder.push(&record(value)));
        builder
    }

    fn transactional(base_offset: i64, producer: i64, value: &'static str) -> Bytes {
        batch(base_offset, &[value]).producer(producer, 0, 0).transactional().build()
    }

    fn marker(base_offset: i64, producer: i64, control: ControlType) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None)
            .base_offset(base_offset)
            .producer(producer, 0, -1)
            .transactional()
            .control();
        builder.push(&Record::marker(control, 0, 0));
        builder.build()
    }

    fn values(bytes: &[Bytes], from: i64, isolation: Isolation, aborted: &[(i64, i64)]) -> (Vec<String>, i64) {
        let aborted: Vec<_> = aborted
            .iter()
            .map(|(producer_id, first_offset)| AbortedTransaction {
                producer_id: *producer_id,
                first_offset: *first_offset,
            })
            .collect();
        let decoded = decode(bytes.concat().into(), Offset(from), isolation, &aborted).unwrap();
        let text = |record: &Record| String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap();
        (decoded.records.iter().map(text).collect(), decoded.next_offset.0)
    }

    #[test]
    fn records_before_the_position_are_left_out_of_the_batch_that_holds_it() {
        let bytes = [batch(10, &["a", "b", "c"]).build()];
        assert_eq!(values(&bytes, 11, Isolation::ReadUncommitted, &[]), (vec!["b".to_owned(), "c".to_owned()], 13));
    }

    #[test]
    fn a_batch_that_is_cut_off_is_left_for_later() {
        let whole = batch(0, &["a"]).build();
        let cut = batch(1, &["b"]).build().slice(..40);
        assert_eq!(values(&[whole, cut], 0, Isolation::ReadUncommitted, &[]), (vec!["a".to_owned()], 1));
    }

    #[test]
    fn control_batches_are_passed_over_and_never_shown() {
        let bytes = [transactional(0, 7, "a"), marker(1, 7, ControlType::Commit)];
        assert_eq!(values(&bytes, 0, Isolation::ReadUncommitted, &[]), (vec!["a".to_owned()], 2));
    }

    #[test]
    fn an_aborted_transaction_is_hidden_from_its_first_record_to_its_marker() {
        let bytes = [
            transactional(0, 7, "aborted"),
            transactional(1, 8, "other producer"),
            marker(2, 7, ControlType::Abort),
            transactional(3, 7, "next transaction"),
        ];
        let seen = values(&bytes, 0, Isolation::ReadCommitted, &[(7, 0)]);
        assert_eq!(seen, (vec!["other producer".to_owned(), "next transaction".to_owned()], 4));
        let all = values(&bytes, 0, Isolation::ReadUncommitted, &[(7, 0)]);
        assert_eq!(all.0.len(), 3);
    }

    #[test]
    fn splitting_keeps_the_visible_batches_whole() {
        let visible = batch(0, &["a", "b"]).build();
        let bytes = [visible.clone(), transactional(2, 7, "aborted"), marker(3, 7, ControlType::Abort)].concat();
        let aborted = [AbortedTransaction { producer_id: 7, first_offset: 2 }];
        let found = split(bytes.into(), Offset(1), Isolation::ReadCommitted, &aborted).unwrap();
        let records = vec![Record { offset: 1, value: Some(visible), ..Record::default() }];
        assert_eq!(found, Decoded { records, next_offset: Offset(4) });
    }

    #[test]
    fn a_flipped_bit_is_an_error_that_names_the_offset() {
        let mut damaged = batch(1, &["b"]).build().to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let bytes = [batch(0, &["a"]).build(), damaged.into()].concat();
        let error = decode(bytes.into(), Offset(0), Isolation::ReadUncommitted, &[]).unwrap_err();
        assert!(matches!(error, ConsumeError::Damaged { offset: Offset(1), .. }), "{error}");
    }
}
