//! The deletion of superseded points, and of what failed attempts have left.
//!
//! Each point uses only its own pieces and those of the committed point before it. So an older object that a committed
//! point does not name is never named again, and any broker may delete it at any later time.

use std::collections::BTreeSet;

use crate::metadata::remote::Bucket;
use crate::remote::names;
use crate::remote::point::{LogCopy, RestorePoint};
use crate::remote::store::{NAMES_MAX, Operation};
use crate::time::Instant;

/// One pass over the objects of a generation's points.
pub(super) struct Expiry {
    pub(super) due: Instant,
    generation: u64,
    scope: Scope,
    /// Attempts that ended before their points were stored.
    abandoned: BTreeSet<u64>,
    /// The objects of the surviving point.
    kept: BTreeSet<String>,
    /// Those of them that no listing has shown.
    pub(super) unseen: BTreeSet<String>,
    cursor: Cursor,
}

/// Which points expire.
#[derive(Clone, Copy)]
enum Scope {
    None,
    /// Those before a committed one.
    Before {
        number: u64,
        metadata_offset: i64,
    },
    /// All, because they were turned off with this number.
    All(u64),
}

enum Cursor {
    After(Option<String>),
    End,
}

impl Expiry {
    /// The expiry of abandoned attempts, and of everything before the committed point `survivor`.
    pub(super) fn new(
        due: Instant,
        generation: u64,
        survivor: Option<&RestorePoint>,
        abandoned: BTreeSet<u64>,
    ) -> Self {
        let mut kept = BTreeSet::new();
        let mut scope = Scope::None;
        if let Some(point) = survivor {
            kept.insert(names::point(point.id()));
            kept.extend(point.logs.iter().flat_map(LogCopy::piece_names));
            scope = Scope::Before { number: point.number, metadata_offset: point.metadata_offset };
        }
        Self { due, generation, scope, abandoned, unseen: kept.clone(), kept, cursor: Cursor::After(None) }
    }

    /// The expiry of all points, which `bucket` no longer names.
    pub(super) fn of_all(due: Instant, bucket: Bucket) -> Self {
        Self { scope: Scope::All(bucket.attempt), ..Self::new(due, bucket.generation, None, BTreeSet::new()) }
    }

    /// The first request of the pass.
    pub(super) fn begin(&mut self) -> Operation {
        self.cursor = Cursor::After(None);
        self.next_listing().expect("the pass has not ended")
    }

    /// The request after a deletion; `None` at the end.
    pub(super) fn next_listing(&self) -> Option<Operation> {
        let Cursor::After(after) = &self.cursor else { return None };
        Some(Operation::List { prefix: names::points_prefix(self.generation), after: after.clone() })
    }

    /// The request after a listing; `None` at the end.
    pub(super) fn handle_listed(&mut self, mut names: Vec<String>) -> Option<Operation> {
        self.cursor = if names.len() < NAMES_MAX { Cursor::End } else { Cursor::After(names.last().cloned()) };
        for name in &names {
            self.unseen.remove(name);
        }

        names.retain(|name| self.is_garbage(name));
        if names.is_empty() { self.next_listing() } else { Some(Operation::Delete(names)) }
    }

    /// The value of [`Bucket::retained_since`] after the pass.
    pub(super) fn retained_since(&self, bucket: Bucket) -> Option<i64> {
        match self.scope {
            Scope::None => bucket.retained_since,
            Scope::Before { metadata_offset, .. } => bucket.retained_since.map(|since| since.max(metadata_offset)),
            Scope::All(number) => bucket.retained_since.filter(|_| bucket.attempt != number),
        }
    }

    fn is_garbage(&self, name: &str) -> bool {
        let end = match self.scope {
            Scope::None => 0,
            Scope::Before { number, .. } | Scope::All(number) => number,
        };
        let is_expired = |number| number < end || self.abandoned.contains(&number);
        names::point_number(self.generation, name).is_some_and(is_expired) && !self.kept.contains(name)
    }
}
