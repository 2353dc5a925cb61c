//! Where the rows of a repartition come from, so that the dead letter of one can be its source record.
//!
//! A *source record* is the record of an external topic that has caused a row. A result that time has caused has none,
//! and a partial aggregate has one for each of its rows. A *traced* topology starts each value of its repartitions with
//! their places, in postcard's encoding:
//!
//! | Field | Contents |
//! |---|---|
//! | `(u16, bool)` | The number of places, and whether the value is null |
//! | `(Option<(u32, i32)>, i64)` for each | The topic and the partition if they change, and the change of the offset |
//! | The rest | The value |
//!
//! Deliberately absent: headers, which cost several allocations for each row and are copied to the sinks.

use highwater_serdes::{Data, Form, SerdeError};
use highwater_wire::records::Record as Fetched;
use smallvec::SmallVec;

use super::{Context, Shared};
use crate::topology::TopicId;

/// Where a source record is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourcePlace {
    /// See [`Shared::source_tags`].
    tag: u32,
    partition: i32,
    offset: i64,
}

pub(crate) type SourcePlaces = SmallVec<[SourcePlace; 1]>;

/// The topic, partition and offset of a source record.
pub(crate) type SourceKey = (TopicId, i32, i64);

/// A value in a repartition of a traced topology.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Traced<V> {
    pub sources: SourcePlaces,
    pub value: V,
}

/// How a place differs from the one before it.
type Delta = (Option<(u32, i32)>, i64);
/// A flag, and three varints.
const DELTA_BYTES_MAX: usize = 1 + 5 + 5 + 10;

impl<V: Data> Data for Traced<V> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let count = u16::try_from(self.sources.len()).map_err(SerdeError::new)?;
        let is_null = self.value.is_null();
        let mut buffer = [0; DELTA_BYTES_MAX];
        out.extend_from_slice(postcard::to_slice(&(count, is_null), &mut buffer).map_err(SerdeError::new)?);

        let mut last = SourcePlace::default();
        for place in &self.sources {
            let partition = (place.tag, place.partition);
            let changed = (partition != (last.tag, last.partition)).then_some(partition);
            let delta: Delta = (changed, place.offset.wrapping_sub(last.offset));
            out.extend_from_slice(postcard::to_slice(&delta, &mut buffer).map_err(SerdeError::new)?);
            last = *place;
        }

        if is_null { Ok(()) } else { self.value.encode_in_form(Form::Internal, out) }
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let malformed = || SerdeError::new("it is no row with the places of its source records");
        let (sources, value) = split(bytes).ok_or_else(malformed)?;
        let value = match value {
            Some(bytes) => V::decode_internal_form(bytes)?,
            None => V::null().ok_or_else(malformed)?,
        };
        Ok(Self { sources, value })
    }
}

impl Context<'_> {
    /// The places of the source records of what is being forwarded.
    #[inline]
    pub fn sources(&self) -> SourcePlaces {
        match self.source() {
            Some(place) => SourcePlaces::from_buf([place]),
            None => self.out.result_sources.clone().unwrap_or_default(),
        }
    }

    /// The place of the current row's source record, if it has one and the topology is traced.
    #[inline]
    pub fn source(&self) -> Option<SourcePlace> {
        let (topic, record) = self.origin.filter(|_| self.out.result_sources.is_none())?;
        match self.shared.source_tags().find(|(source, _)| *source == topic) {
            Some((_, tag)) => Some(SourcePlace { tag, partition: self.partition, offset: record.offset }),
            None => self.shared.split_traced(topic, record)?.0.first().copied(),
        }
    }
}

impl Shared<'_> {
    /// Separates a repartition's record from its source records. Those of a topic that was deleted since are left out.
    pub fn untrace(&self, topic: Option<TopicId>, record: &Fetched) -> (Fetched, Vec<SourceKey>) {
        let Some((places, value)) = topic.and_then(|topic| self.split_traced(topic, record)) else {
            return (record.clone(), Vec::new());
        };
        let value = record.value.as_ref().zip(value).map(|(whole, value)| whole.slice_ref(value));

        let key_of = |place: &SourcePlace| {
            let (topic, _) = self.source_tags().find(|(_, tag)| *tag == place.tag)?;
            Some((topic, place.partition, place.offset))
        };
        (Fetched { value, ..record.clone() }, places.iter().filter_map(key_of).collect())
    }

    /// The traced topics, each with a number that differs from the others', and from that of an earlier topic of its name.
    #[inline]
    fn source_tags(&self) -> impl Iterator<Item = (TopicId, u32)> {
        let layout = self.layout;
        self.graph.traced_sources.iter().zip(0_u32..).map(move |(topic, rank)| (*topic, layout.short_id(*topic) ^ rank))
    }

    fn split_traced<'r>(&self, topic: TopicId, record: &'r Fetched) -> Option<(SourcePlaces, Option<&'r [u8]>)> {
        let is_traced = self.graph.is_traced && self.graph.repartition_types.contains_key(&topic);
        split(record.value.as_deref().filter(|_| is_traced)?)
    }
}

/// The places and the value of a [`Traced`].
#[inline]
fn split(bytes: &[u8]) -> Option<(SourcePlaces, Option<&[u8]>)> {
    let ((count, is_null), mut rest) = postcard::take_from_bytes::<(u16, bool)>(bytes).ok()?;

    let mut places = SourcePlaces::new();
    let mut last = SourcePlace::default();
    for _ in 0..count {
        let ((changed, distance), after) = postcard::take_from_bytes::<Delta>(rest).ok()?;
        let (tag, partition) = changed.unwrap_or((last.tag, last.partition));
        last = SourcePlace { tag, partition, offset: last.offset.wrapping_add(distance) };
        if !(0..i64::MAX).contains(&last.offset) {
            return None;
        }
        places.push(last);
        rest = after;
    }
    Some((places, (!is_null).then_some(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = b"\x03\0\x01\x07\x02\xc8\x01\0\x02\x01\x07\x04\xbf\x01row";

    fn traced(value: Option<&str>) -> Traced<Option<String>> {
        let places = [(1, 100), (1, 101), (2, 5)].map(|(partition, offset)| SourcePlace { tag: 7, partition, offset });
        Traced { sources: places.into_iter().collect(), value: value.map(str::to_owned) }
    }

    #[test]
    fn the_bytes_in_a_repartition_stay_readable() {
        assert_eq!(Traced::decode(STORED).unwrap(), traced(Some("row")));
    }

    #[test]
    fn a_null_value_differs_from_an_empty_one() {
        for value in [None, Some("")] {
            let mut bytes = Vec::new();
            traced(value).encode(&mut bytes).unwrap();
            assert_eq!(Traced::decode(&bytes).unwrap(), traced(value));
        }
    }

    #[test]
    fn places_that_end_too_early_are_an_error() {
        for len in 0..STORED.len() - "row".len() {
            assert!(Traced::<Option<String>>::decode(&STORED[..len]).is_err(), "{len} bytes");
        }
    }
}
