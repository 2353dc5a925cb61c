//! Compares an output with the expected records.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_streams_engine::RawRecord;

/// Each key's values, with their timestamps if these are compared.
type ByKey = BTreeMap<Option<Bytes>, Vec<(Option<Bytes>, Option<i64>)>>;

/// What must be equal for each key of an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// All values and timestamps, in order.
    Records,
    /// All values and timestamps, in any order.
    Unordered,
    /// The last value.
    Table,
}

impl Comparison {
    /// Describes the first difference.
    pub(crate) fn difference(self, found: &[RawRecord], expected: &[RawRecord]) -> Option<String> {
        let found = self.by_key(found);
        let expected = self.by_key(expected);
        let key = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key))?;

        let found = found.get(key).map_or(&[][..], Vec::as_slice);
        let expected = expected.get(key).map_or(&[][..], Vec::as_slice);
        let at = found.iter().zip(expected).take_while(|(one, other)| one == other).count();
        Some(format!("record {at} of key {key:?} is {:?}, and must be {:?}", found.get(at), expected.get(at)))
    }

    fn by_key(self, records: &[RawRecord]) -> ByKey {
        let mut by_key = ByKey::new();
        for RawRecord { key, value, timestamp, .. } in records {
            match self {
                Self::Records | Self::Unordered => {
                    by_key.entry(key.clone()).or_default().push((value.clone(), Some(*timestamp)));
                }
                Self::Table if value.is_none() => _ = by_key.remove(key),
                Self::Table => _ = by_key.insert(key.clone(), vec![(value.clone(), None)]),
            }
        }

        for (key, records) in &mut by_key {
            // Records without a key are in any partition.
            if self == Self::Unordered || key.is_none() {
                records.sort();
            }
        }
        by_key
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a value of one key, and `-` a tombstone.
    fn records(values: &str) -> Vec<RawRecord> {
        let record = |value: u8| RawRecord {
            key: Some("key".into()),
            value: (value != b'-').then(|| vec![value].into()),
            ..RawRecord::default()
        };
        values.bytes().map(record).collect()
    }

    #[test]
    fn each_comparison_ignores_only_what_it_names() {
        for (found, expected, verdicts) in [
            ("ab", "ab", [true, true, true]),
            ("ba", "ab", [false, true, false]),
            ("abb", "ab", [false, false, true]),
            ("a-", "", [false, false, true]),
            ("", "a", [false, false, false]),
        ] {
            let are_equal = [Comparison::Records, Comparison::Unordered, Comparison::Table]
                .map(|comparison| comparison.difference(&records(found), &records(expected)).is_none());
            assert_eq!(are_equal, verdicts, "{found} and {expected}");
        }
    }
}
