//! The aggregate of some records of one key, and its bytes in a repartition.
//!
//! | Bytes | Field |
//! |---|---|
//! | 8, 8 | The lowest and the highest timestamp |
//! | 2 | The number of records |
//! | 1 | Whether an aggregate follows that is not null |
//! | The rest | The aggregate |

use highwater_serdes::{Data, Form, SerdeError};

use crate::Result;
use crate::context::{Context, TIME_MAX};
use crate::topology::NodeId;

const HEADER_BYTES: usize = 19;

/// A partial aggregate. The timestamp of the record that carries it is the stream time at which it counts.
#[derive(Clone, Debug, PartialEq)]
pub struct Partial<A> {
    /// The lowest timestamp of its records.
    pub first: i64,
    /// The highest timestamp of its records.
    pub last: i64,
    /// The number of its records.
    pub records: u16,
    /// `None` if it has no records, and only advances stream time.
    pub aggregate: Option<A>,
}

impl<A> Partial<A> {
    pub(crate) fn of_record(value: A, time: i64) -> Self {
        Self { first: time, last: time, records: 1, aggregate: Some(value) }
    }

    pub(crate) fn empty(time: i64) -> Self {
        Self { first: time, last: time, records: 0, aggregate: None }
    }

    pub(crate) fn map<B>(self, map: impl FnOnce(A) -> B) -> Partial<B> {
        Partial { first: self.first, last: self.last, records: self.records, aggregate: self.aggregate.map(map) }
    }

    /// Notes that all its records are late.
    pub(crate) fn drop_as_late(&self, cx: &mut Context<'_>, node: NodeId) -> Result<()> {
        cx.drop_all_as_late(node, self.last, self.records.into())
    }
}

impl<A: Data> Data for Partial<A> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let aggregate = self.aggregate.as_ref().filter(|aggregate| !aggregate.is_null());
        out.extend_from_slice(&self.first.to_be_bytes());
        out.extend_from_slice(&self.last.to_be_bytes());
        out.extend_from_slice(&self.records.to_be_bytes());
        out.push(aggregate.is_some().into());
        aggregate.map_or(Ok(()), |aggregate| aggregate.encode_in_form(Form::Internal, out))
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let malformed = || SerdeError::new("it is no partial aggregate");
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or_else(malformed)?;
        let first = i64::decode(&header[..8])?;
        let last = i64::decode(&header[8..16])?;
        let records = u16::from_be_bytes([header[16], header[17]]);
        if ![0, first, last, TIME_MAX].is_sorted() {
            return Err(malformed());
        }

        let aggregate = match (records, header[18]) {
            (0, 0) => None,
            (1.., 0) => Some(A::null().ok_or_else(malformed)?),
            (1.., 1) => Some(A::decode_internal_form(rest)?),
            _ => return Err(malformed()),
        };
        Ok(Self { first, last, records, aggregate })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\x03\x01sum";

    #[test]
    fn the_bytes_in_a_repartition_stay_readable() {
        let expected = Partial { first: 1, last: 2, records: 3, aggregate: Some("sum".to_owned()) };
        assert_eq!(Partial::decode(STORED).unwrap(), expected);
    }

    #[test]
    fn a_null_aggregate_differs_from_an_empty_one_and_from_none() {
        for partial in [Partial::of_record(None, 7), Partial::of_record(Some(String::new()), 7), Partial::empty(7)] {
            let mut bytes = Vec::new();
            partial.encode(&mut bytes).unwrap();
            assert_eq!(Partial::decode(&bytes).unwrap(), partial);
        }
    }

    #[test]
    fn other_bytes_are_an_error() {
        assert!(Partial::<String>::decode(&STORED[..HEADER_BYTES - 1]).is_err());
        for (at, byte) in [(0, 0x80), (7, 3), (8, 1), (17, 0), (18, 0), (18, 2)] {
            let mut bytes = STORED.to_vec();
            bytes[at] = byte;
            assert!(Partial::<String>::decode(&bytes).is_err(), "byte {at}");
        }
    }
}
