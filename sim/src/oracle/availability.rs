//! Checks that partitions stay writable during faults that leave enough replicas healthy.
//!
//! Properties:
//! * **Available**: a partition with enough healthy replicas acknowledges writes, once the cluster has had the time
//!   that its configuration allows for failure detection.
//!
//! A broker is healthy if it runs on a responsive disk and is connected to the other healthy brokers, which include a
//! majority of the voters. This is derived from the injected faults, not from the brokers' own views.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Oracle, Place, Violation};
use crate::clock::SimTime;

/// The partitions that healthy brokers have enough of.
#[derive(Debug, Default)]
pub struct Availability {
    healthy: BTreeSet<usize>,
    promised: BTreeMap<Place, Promise>,
}

#[derive(Clone, Copy, Debug)]
struct Promise {
    /// Since when it must become writable, or stay so.
    since: SimTime,
    /// When the last batch was sent that was acknowledged.
    written_at: Option<SimTime>,
}

/// How often a partition is written to.
const WRITTEN_EVERY: Duration = Duration::from_secs(1);

/// How long that may take, on the slowest disks and networks that are drawn.
const WRITTEN_WITHIN: Duration = Duration::from_secs(3);

impl Availability {
    /// Records the healthy brokers and the partitions that they have enough replicas of. Deadlines keep running while
    /// no broker drops out.
    pub fn look(&mut self, now: SimTime, healthy: BTreeSet<usize>, places: &BTreeSet<Place>) {
        if !self.healthy.is_subset(&healthy) || self.healthy.is_empty() {
            (self.healthy, self.promised) = (healthy, BTreeMap::new());
        }
        self.promised.retain(|place, _| places.contains(place));
        for place in places {
            self.promised.entry(*place).or_insert(Promise { since: now, written_at: None });
        }
    }

    /// The partitions whose next write is due, and that must be writable by now: the cluster has had `patience`.
    pub fn places_to_write(&self, now: SimTime, patience: Duration) -> Vec<Place> {
        let due = self.promised.iter().filter(|(_, promise)| promise.due(patience) <= now);
        due.map(|(place, _)| *place).collect()
    }

    /// A batch sent to a partition at `sent_at` was acknowledged.
    pub fn written(&mut self, place: Place, sent_at: SimTime) {
        if let Some(promise) = self.promised.get_mut(&place) {
            promise.written_at = promise.written_at.max(Some(sent_at));
        }
    }

    /// A partition that should have acknowledged something by now, and since when.
    pub fn overdue(&self, now: SimTime, patience: Duration) -> Option<(Place, SimTime)> {
        let is_overdue = |promise: &Promise| promise.due(patience) + WRITTEN_WITHIN < now;
        self.promised.iter().find(|(_, promise)| is_overdue(promise)).map(|(place, promise)| (*place, promise.since))
    }

    /// The healthy brokers.
    pub fn healthy(&self) -> &BTreeSet<usize> {
        &self.healthy
    }
}

impl Promise {
    /// When it is to be written to next.
    fn due(&self, patience: Duration) -> SimTime {
        self.written_at.map_or(self.since + patience, |at| at + WRITTEN_EVERY)
    }
}

impl Oracle {
    /// These brokers are healthy together now. How long the others may be missed is `patience`.
    pub fn health(&mut self, now: SimTime, healthy: BTreeSet<usize>, patience: Duration) {
        self.patience = patience;
        let places =
            self.places().into_iter().filter(|place| self.images.has_enough(self.partition_id(*place), &healthy));
        let places = places.collect();
        self.availability.look(now, healthy, &places);
        if let Some((place, since)) = self.availability.overdue(now, patience) {
            let healthy: Vec<usize> = self.availability.healthy().iter().map(|index| index + 1).collect();
            let row = self.partition_id(place).and_then(|id| self.images.newest()?.partition(id).cloned());
            let witness = format!(
                "{place} accepts no writes, although brokers {healthy:?} have been healthy since {since}: {row:?}"
            );
            self.violate(Violation { property: "Available", witness });
        }
    }

    /// The partitions that must be writable by now, whatever is broken.
    pub fn places_to_write(&self, now: SimTime) -> Vec<Place> {
        self.availability.places_to_write(now, self.patience)
    }

    /// A batch sent to a partition at `sent_at` was acknowledged.
    pub fn written(&mut self, place: Place, sent_at: SimTime) {
        self.availability.written(place, sent_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place = Place { topic: 0, partition: 0 };
    const PATIENCE: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> SimTime {
        SimTime(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn who_stays_healthy_owes_an_answer_whoever_else_recovers() {
        let (mut availability, places) = (Availability::default(), BTreeSet::from([PLACE]));
        availability.look(at(0), BTreeSet::from([0, 1, 2]), &places);
        availability.look(at(3), BTreeSet::from([0, 1]), &places);
        assert_eq!(availability.places_to_write(at(7), PATIENCE), [], "it has time since somebody fell out");
        availability.look(at(8), BTreeSet::from([0, 1, 2]), &places);
        assert_eq!(availability.places_to_write(at(8), PATIENCE), [PLACE]);
        assert_eq!(availability.overdue(at(11), PATIENCE), None);
        assert_eq!(availability.overdue(at(12), PATIENCE), Some((PLACE, at(3))));
        availability.written(PLACE, at(12));
        assert_eq!(availability.overdue(at(12), PATIENCE), None);
        availability.look(at(13), BTreeSet::from([0]), &BTreeSet::new());
        assert_eq!(availability.overdue(at(60), PATIENCE), None, "nothing is promised of what too few have");
    }
}
