//! The deletion of superseded points, and of what failed attempts have left.
//!
//! Each point uses only its own pieces and those of the committed point before it. So an older object that neither a
//! committed point nor a [kept](super::kept) one names is never named again, and may be deleted at any later time.

use std::collections::BTreeSet;

use highwater_security::encryption::Seed;

use super::Host;
use super::kept::KeptPoints;
use crate::metadata::remote::{Bucket, PointId};
use crate::planted::{self, Bug};
use crate::remote::names;
use crate::remote::point::{LogCopy, OpenPointError, RestorePoint};
use crate::remote::store::{NAMES_MAX, Operation, StoreResponse};
use crate::time::Instant;

/// One pass over the objects of a generation's points.
pub(super) struct Expiry {
    pub(super) due: Instant,
    generation: u64,
    scope: Scope,
    /// Attempts that ended before their points were stored.
    abandoned: BTreeSet<u64>,
    /// The objects of the surviving point.
    surviving: BTreeSet<String>,
    /// Those of them that no listing has shown.
    pub(super) unseen: BTreeSet<String>,
    /// The points in the bucket.
    stored: BTreeSet<u64>,
    step: Step,
    /// Whether it reads every point, to put it under the first master key.
    pub(super) rewraps_all: bool,
    /// The point that was read last.
    last_read: Option<u64>,
    /// The points that were read, and need a master key which this node lacks.
    pub(super) unreadable: Vec<u64>,
    /// The pass that was scheduled before this one, and follows it.
    pub(super) postponed: Option<Box<Self>>,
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

/// The request in progress. They come in this order.
enum Step {
    ListPoints,
    Read(u64),
    /// Store a point under the first master key.
    Rewrap(Box<RestorePoint>),
    ListObjects,
    /// Delete the garbage in a listing, which continues after this name.
    Delete(Option<String>),
    /// Read the kept point that has become the oldest.
    ReadOldest(u64),
}

impl Expiry {
    /// The expiry of abandoned attempts, and of everything before the committed point `survivor`.
    pub(super) fn new(
        due: Instant,
        generation: u64,
        survivor: Option<&RestorePoint>,
        abandoned: BTreeSet<u64>,
    ) -> Self {
        let mut surviving = BTreeSet::new();
        let mut scope = Scope::None;
        if let Some(point) = survivor {
            surviving.insert(names::point(point.id()));
            surviving.extend(point.logs.iter().flat_map(LogCopy::piece_names));
            scope = Scope::Before { number: point.number, metadata_offset: point.metadata_offset };
        }
        let unseen = surviving.clone();
        Self {
            due,
            generation,
            scope,
            abandoned,
            surviving,
            unseen,
            stored: BTreeSet::new(),
            step: Step::ListPoints,
            rewraps_all: false,
            last_read: None,
            unreadable: Vec::new(),
            postponed: None,
        }
    }

    /// The pass that completes the rotation of the master key. It deletes nothing, so it need not wait for `scheduled`.
    pub(super) fn of_rotation(now: Instant, generation: u64, scheduled: Option<Self>) -> Self {
        Self {
            rewraps_all: true,
            postponed: scheduled.map(Box::new),
            ..Self::new(now, generation, None, BTreeSet::new())
        }
    }

    /// The expiry of all points, which `bucket` no longer names.
    pub(super) fn of_all(due: Instant, bucket: Bucket) -> Self {
        Self { scope: Scope::All(bucket.attempt), ..Self::new(due, bucket.generation, None, BTreeSet::new()) }
    }

    /// The first request of the pass.
    pub(super) fn begin(&mut self, kept: &mut KeptPoints) -> Operation {
        self.stored.clear();
        self.last_read = None;
        self.unreadable.clear();
        kept.held.clear();
        self.list_points(None)
    }

    /// The next request; `None` at the end. `seed` must be fresh.
    pub(super) fn handle_response(
        &mut self,
        host: &mut Host<'_>,
        kept: &mut KeptPoints,
        response: StoreResponse,
        seed: &Seed,
    ) -> Result<Option<Operation>, String> {
        let masters = &host.image.broker_config().encryption.master_keys;
        let after = response.names.get(NAMES_MAX - 1).cloned();
        match std::mem::replace(&mut self.step, Step::ListPoints) {
            Step::ListPoints => {
                self.stored.extend(response.names.iter().filter_map(|name| names::point_number(self.generation, name)));
                kept.held.extend(response.names.iter().filter_map(|name| names::held_number(self.generation, name)));
                Ok(if after.is_some() { Some(self.list_points(after)) } else { self.read_next(host, kept) })
            }
            Step::Read(number) => self.handle_point(host, kept, number, &response.body, seed),
            Step::Rewrap(point) => {
                kept.note(&point);
                Ok(self.read_next(host, kept))
            }
            Step::ListObjects => Ok(self.handle_objects(host, kept, response.names, after)),
            Step::Delete(after) => Ok(self.continue_after(host, kept, after)),
            Step::ReadOldest(number) => {
                if let Ok(point) = RestorePoint::from_object(self.id(number), &response.body, masters) {
                    host.tiering.handle_oldest_point(&point);
                }
                Ok(None)
            }
        }
    }

    /// The value of [`Bucket::retained_since`] after the pass.
    pub(super) fn retained_since(&self, bucket: Bucket, kept: &KeptPoints) -> Option<i64> {
        let oldest = kept.oldest().filter(|_| !planted::is(Bug::BucketKeptExtentsReleased));
        match (self.scope, oldest) {
            (Scope::None, _) => bucket.retained_since,
            (_, Some((_, metadata_offset))) | (Scope::Before { metadata_offset, .. }, None) => {
                bucket.retained_since.map(|since| since.max(metadata_offset))
            }
            (Scope::All(number), None) => bucket.retained_since.filter(|_| bucket.attempt != number),
        }
    }

    fn list_points(&mut self, after: Option<String>) -> Operation {
        self.step = Step::ListPoints;
        Operation::List { prefix: names::cuts_prefix(self.generation), after }
    }

    /// Reads the next point that may be kept or needs another key. After the last one, the deletions begin.
    fn read_next(&mut self, host: &Host<'_>, kept: &mut KeptPoints) -> Option<Operation> {
        // Known points are read again, since another broker may have rewrapped them meanwhile.
        if self.rewraps_all {
            let number = self.stored.iter().copied().find(|number| Some(*number) > self.last_read)?;
            self.step = Step::Read(number);
            return Some(self.read(number));
        }

        let config = host.image.remote_config();
        let leased: BTreeSet<_> = host.tiering.leased_points().collect();
        let is_wanted = |number: &u64| config.keeps_points() || kept.held.contains(number) || leased.contains(number);
        if let Some(number) = self.stored.iter().copied().find(|number| is_wanted(number) && !kept.knows(*number)) {
            self.step = Step::Read(number);
            return Some(self.read(number));
        }

        kept.choose(config, &self.stored, &leased, self.end());
        Some(self.list_objects(None))
    }

    fn handle_point(
        &mut self,
        host: &Host<'_>,
        kept: &mut KeptPoints,
        number: u64,
        object: &[u8],
        seed: &Seed,
    ) -> Result<Option<Operation>, String> {
        self.last_read = Some(number);
        let masters = &host.image.broker_config().encryption.master_keys;
        let name = names::point(self.id(number));
        match RestorePoint::from_object(self.id(number), object, masters) {
            Ok(mut point) => {
                if (self.rewraps_all || host.is_first_key_agreed()) && point.rewrap(masters) {
                    let parts = vec![point.to_object(masters, seed)];
                    self.step = Step::Rewrap(Box::new(point));
                    return Ok(Some(Operation::Put { name, parts }));
                }
                kept.note(&point);
            }
            Err(OpenPointError::MissingKey(_, header)) => {
                kept.note_unreadable(number, header);
                self.unreadable.push(number);
            }
            Err(OpenPointError::Format(error)) => return Err(format!("{name}: {error}; delete it if that persists")),
        }
        Ok(self.read_next(host, kept))
    }

    fn list_objects(&mut self, after: Option<String>) -> Operation {
        self.step = Step::ListObjects;
        Operation::List { prefix: names::points_prefix(self.generation), after }
    }

    fn handle_objects(
        &mut self,
        host: &Host<'_>,
        kept: &mut KeptPoints,
        mut listed: Vec<String>,
        after: Option<String>,
    ) -> Option<Operation> {
        let mut held = listed.iter().filter_map(|name| names::held_number(self.generation, name));
        if held.any(|number| !kept.held.contains(&number)) {
            return Some(self.begin(kept));
        }

        for name in &listed {
            self.unseen.remove(name);
        }
        listed.retain(|name| self.is_garbage(kept, name));
        if listed.is_empty() {
            return self.continue_after(host, kept, after);
        }
        self.step = Step::Delete(after);
        Some(Operation::Delete(listed))
    }

    fn continue_after(&mut self, host: &Host<'_>, kept: &KeptPoints, after: Option<String>) -> Option<Operation> {
        if after.is_some() {
            return Some(self.list_objects(after));
        }
        let (number, _) = kept.oldest().filter(|(_, offset)| host.image.bucket().retained_since < Some(*offset))?;
        self.step = Step::ReadOldest(number);
        Some(self.read(number))
    }

    fn is_garbage(&self, kept: &KeptPoints, name: &str) -> bool {
        let Some(number) = names::point_number(self.generation, name) else { return false };
        let is_expired = number < self.end() || self.abandoned.contains(&number);
        is_expired && !self.surviving.contains(name) && !kept.needs(number, name)
    }

    /// The first number that does not expire.
    fn end(&self) -> u64 {
        match self.scope {
            Scope::None => 0,
            Scope::Before { number, .. } | Scope::All(number) => number,
        }
    }

    fn read(&self, number: u64) -> Operation {
        Operation::Get { name: names::point(self.id(number)), range: None }
    }

    fn id(&self, number: u64) -> PointId {
        PointId { generation: self.generation, number }
    }
}
