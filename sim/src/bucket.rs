//! The contents of the simulated object store.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use highwater_core::remote::store::{NAMES_MAX, Operation, StoreError, StoreResponse, StoreResult};

use crate::clock::SimTime;

/// The objects in the simulated object store.
#[derive(Clone, Debug, Default)]
pub struct Bucket {
    objects: BTreeMap<String, Object>,
    /// When each deleted object existed.
    deleted: BTreeMap<String, Range<SimTime>>,
}

/// A stored object.
#[derive(Clone, Debug)]
pub struct Object {
    /// Its contents.
    pub bytes: Bytes,
    /// When it was stored.
    pub since: SimTime,
    /// Whether brokers may not know of it: a stale list has omitted it, or a late request has brought it back.
    pub may_be_missed: bool,
}

impl Bucket {
    /// The same objects, stored before the start of another run.
    pub fn for_new_run(&self) -> Self {
        let mut objects = self.objects.clone();
        for object in objects.values_mut() {
            object.since = SimTime(0);
        }
        Self { objects, deleted: BTreeMap::new() }
    }

    /// An object's contents.
    pub fn find(&self, name: &str) -> Option<&Bytes> {
        self.objects.get(name).map(|object| &object.bytes)
    }

    /// The objects whose names begin with `prefix`, in order.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Object)> {
        self.objects.range(prefix.to_owned()..).take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Performs an operation. A list shows the objects as they were at `listed_at`.
    ///
    /// # Errors
    /// The object or the range of a read does not exist, or a swap's condition does not hold.
    pub fn apply(&mut self, operation: &Operation, now: SimTime, listed_at: SimTime) -> StoreResult {
        let mut response = StoreResponse::default();
        match operation {
            Operation::Put { name, parts } => self.put(name, parts.concat().into(), now),
            Operation::Swap { name, expected, .. } if self.find(name) != expected.as_ref() => {
                return Err(StoreError::Conflict);
            }
            Operation::Swap { name, body, .. } => self.put(name, body.clone(), now),
            Operation::Get { name, range } => response.body = self.read(name, range.clone())?,
            Operation::Delete(names) => self.delete(names, now),
            Operation::List { prefix, after } => response.names = self.list(prefix, after.as_ref(), listed_at),
        }
        Ok(response)
    }

    fn put(&mut self, name: &str, bytes: Bytes, now: SimTime) {
        let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/.-".contains(&byte));
        assert!(is_valid, "a driver need not escape the name {name}");

        let may_be_missed = self.deleted.contains_key(name);
        let empty = Object { bytes: Bytes::new(), since: now, may_be_missed };
        self.objects.entry(name.to_owned()).or_insert(empty).bytes = bytes;
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let bytes = self.find(name).ok_or(StoreError::NotFound)?;
        let Some(range) = range else { return Ok(bytes.clone()) };
        let range = range.start as usize..bytes.len().min(range.end as usize);
        if range.is_empty() {
            return Err(StoreError::Rejected("416 Range Not Satisfiable".to_owned()));
        }
        Ok(bytes.slice(range))
    }

    /// Removes objects.
    pub fn delete(&mut self, names: &[String], now: SimTime) {
        assert!(names.len() <= NAMES_MAX, "a store limits the names in one request");
        for name in names {
            if let Some(object) = self.objects.remove(name) {
                self.deleted.insert(name.clone(), object.since..now);
            }
        }
    }

    fn list(&mut self, prefix: &str, after: Option<&String>, at: SimTime) -> Vec<String> {
        let is_wanted = |name: &String| name.starts_with(prefix) && Some(name) > after;
        let existed = self.deleted.iter().filter(|(name, time)| time.contains(&at) && is_wanted(name));
        let mut names: BTreeSet<&String> = existed.map(|(name, _)| name).collect();
        for (name, object) in self.objects.iter_mut().filter(|(name, _)| is_wanted(name)) {
            if object.since <= at {
                names.insert(name);
            } else {
                object.may_be_missed = true;
            }
        }
        names.into_iter().take(NAMES_MAX).cloned().collect()
    }
}
