//! Checks the replicas of a compacted log. Each compacts on its own, so their bytes differ. They must agree on the
//! records at equal offsets, and on the latest value of each key.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use highwater_core::ids::Offset;
use highwater_wire::records::{Codecs, Record};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Failure;
use crate::oracle::batches;

/// Every record that was ever committed.
#[derive(Debug, Default)]
pub struct Compacted {
    records: BTreeMap<i64, Entry>,
    /// Which of them a batch was found to hold, by its first offset and a hash of its bytes.
    known: BTreeMap<(i64, u64), Rc<[i64]>>,
}

/// What is remembered of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    /// A hash of its key.
    key: u64,
    /// A hash of all of it.
    whole: u64,
    is_tombstone: bool,
}

impl Compacted {
    /// Compares a batch's records with those committed at their offsets, and returns the offsets. `is_news` marks
    /// offsets that have no known record yet.
    ///
    /// # Errors
    /// A record differs.
    pub fn compare(
        &mut self,
        codecs: &mut Codecs,
        (base, batch): (Offset, &Bytes),
        is_news: impl Fn(Offset) -> bool,
    ) -> Result<Rc<[i64]>, Failure> {
        let hash = xxh3_64(batch);
        if let Some(found) = self.known.get(&(base.0, hash)) {
            return Ok(Rc::clone(found));
        }
        let failure = |what: String| ("LogMatching", what);
        let mut found = Vec::new();
        for record in batches::open(codecs, batch).map_err(failure)? {
            let (offset, entry) = (record.offset, Entry::of(&record));
            let known = match is_news(Offset(offset)) {
                true => Some(*self.records.entry(offset).or_insert(entry)),
                false => self.records.get(&offset).copied(),
            };
            if known != Some(entry) {
                return Err(failure(format!("the record at {offset} is {entry:?}, but {known:?} was committed")));
            }
            found.push(offset);
        }
        let found: Rc<[i64]> = found.into();
        self.known.insert((base.0, hash), Rc::clone(&found));
        Ok(found)
    }

    /// Checks that a replica with the records `present` has the latest value of each key between two offsets. A
    /// tombstone may be missing if all that it deleted is missing too. Records up to `end` may have superseded missing
    /// ones. Markers and aborted records are void: they supersede nothing, and may be missing.
    ///
    /// # Errors
    /// It has an older value, or none.
    pub fn judge(
        &self,
        (start, upto): (Offset, Offset),
        end: Offset,
        present: &[i64],
        is_void: impl Fn(i64) -> bool,
    ) -> Result<(), Failure> {
        let counts = |(offset, _): &(&i64, &Entry)| !is_void(**offset);
        let newer = self.records.range(upto.0..end.0.max(upto.0)).filter(counts);
        let mut superseded: BTreeSet<u64> = newer.map(|(_, entry)| entry.key).collect();
        let mut deleted = BTreeSet::new();
        let mut present = present.iter().rev().peekable();
        for (offset, entry) in self.records.range(start.0..upto.0).rev().filter(counts) {
            while present.next_if(|there| *there > offset).is_some() {}
            let is_there = present.next_if_eq(&offset).is_some();
            let is_latest = superseded.insert(entry.key);
            if is_latest && !is_there && entry.is_tombstone {
                deleted.insert(entry.key);
            } else if is_latest && !is_there {
                return Err((
                    "LatestValues",
                    format!("the record at {offset} is missing, and no newer one has its key"),
                ));
            } else if is_there && deleted.contains(&entry.key) {
                return Err((
                    "LatestValues",
                    format!("the record at {offset} is present, but the tombstone that deleted it is gone"),
                ));
            }
        }
        Ok(())
    }
}

impl Entry {
    fn of(record: &Record) -> Self {
        let mut whole = xxh3_64(&record.timestamp.to_le_bytes());
        let mut add = |bytes: Option<&[u8]>| {
            whole = xxh3_64_with_seed(&[u8::from(bytes.is_some())], whole);
            whole = xxh3_64_with_seed(bytes.unwrap_or_default(), whole);
        };
        add(record.key.as_deref());
        add(record.value.as_deref());
        for (name, value) in &record.headers {
            add(Some(name.as_bytes()));
            add(value.as_deref());
        }
        let key = record.key.as_ref().map_or(record.offset as u64, |key| xxh3_64(key));
        Self { key, whole, is_tombstone: record.value.is_none() }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, BatchHeader, Compression};

    use super::*;

    /// A batch of records with these keys and values, from offset 0 on.
    fn batch(records: &[(&str, Option<&str>)]) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None);
        for (key, value) in records {
            let (key, value) = (Some(Bytes::from(key.to_string())), value.map(|value| Bytes::from(value.to_owned())));
            builder.push(&Record { offset: 0, timestamp: 1, key, value, headers: Vec::new() });
        }
        builder.build_with(&mut Codecs::default())
    }

    fn learnt(records: &[(&str, Option<&str>)]) -> Compacted {
        let mut compacted = Compacted::default();
        let batch = batch(records);
        assert!(batch.len() > BatchHeader::LEN);
        compacted.compare(&mut Codecs::default(), (Offset(0), &batch), |_| true).unwrap();
        compacted
    }

    #[test]
    fn equal_offsets_hold_equal_records() {
        let mut compacted = learnt(&[("a", Some("1")), ("b", Some("2"))]);
        let mut compare = |records: &[(&str, Option<&str>)]| {
            let compared = compacted.compare(&mut Codecs::default(), (Offset(0), &batch(records)), |_| false);
            compared.map(|found| found.to_vec()).map_err(|(property, _)| property)
        };
        assert_eq!(compare(&[("a", Some("1"))]), Ok(vec![0]));
        assert_eq!(compare(&[("a", Some("3"))]), Err("LogMatching"));
        assert_eq!(compare(&[("a", Some("1")), ("b", Some("2")), ("c", Some("3"))]), Err("LogMatching"));
    }

    #[test]
    fn of_each_key_the_latest_value_stays() {
        let compacted = learnt(&[("a", Some("1")), ("b", Some("2")), ("a", Some("3")), ("b", None)]);
        let judge = |upto, end, present: &[i64]| {
            compacted
                .judge((Offset(0), Offset(upto)), Offset(end), present, |_| false)
                .err()
                .map(|(property, _)| property)
        };
        assert_eq!(judge(4, 4, &[0, 1, 2, 3]), None);
        assert_eq!(judge(4, 4, &[2, 3]), None);
        assert_eq!(judge(4, 4, &[2]), None, "a tombstone goes when all is gone that it has deleted");
        assert_eq!(judge(4, 4, &[1, 2]), Some("LatestValues"), "a deleted key is back");
        assert_eq!(judge(4, 4, &[0, 3]), Some("LatestValues"));
        assert_eq!(judge(2, 2, &[1]), Some("LatestValues"));
        assert_eq!(judge(2, 3, &[1]), None, "it was superseded by what the copy has further on");
    }
}
