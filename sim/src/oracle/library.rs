//! Checks the group whose members use Highwater's own client.
//!
//! Properties:
//! * **AtLeastOnce**: every acknowledged record that still exists was processed by some member, unless its topic is
//!   compacted.
//!
//! Deliberately absent: ownership and commits, which are internal to the client.

use std::collections::{BTreeMap, BTreeSet};

use super::{Place, Violation};

/// The progress of the group whose members use Highwater's own client.
#[derive(Debug, Default)]
pub struct LibraryGroup {
    processed: BTreeMap<Place, BTreeSet<i64>>,
    /// The end offsets that a member has reached, with all earlier records processed.
    reached: BTreeMap<Place, i64>,
}

impl LibraryGroup {
    /// A member has processed a record.
    pub fn processes(&mut self, place: Place, offset: i64) {
        self.processed.entry(place).or_default().insert(offset);
    }

    /// A member has found nothing behind this offset.
    pub fn reaches(&mut self, place: Place, end: i64) {
        let reached = self.reached.entry(place).or_default();
        *reached = end.max(*reached);
    }

    /// The first of these partitions whose end no member has reached.
    pub fn unread(&self, ends: &BTreeMap<Place, i64>) -> Option<Place> {
        let is_missing = |(place, end): &(&Place, &i64)| self.reached.get(place).is_none_or(|reached| reached < *end);
        ends.iter().find(is_missing).map(|(place, _)| *place)
    }

    /// Checks an acknowledged record that the audit has found.
    ///
    /// # Errors
    /// No member has processed it.
    pub fn judge(&self, place: Place, offset: i64) -> Result<(), Violation> {
        if self.processed.get(&place).is_some_and(|processed| processed.contains(&offset)) {
            return Ok(());
        }
        let witness = format!("no member of the library's group processed {place} offset {offset}");
        Err(Violation { property: "AtLeastOnce", witness })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_acknowledged_must_have_been_processed_and_every_end_reached() {
        let place = Place { topic: 0, partition: 0 };
        let (mut group, ends) = (LibraryGroup::default(), BTreeMap::from([(place, 2)]));
        group.processes(place, 0);
        assert!(group.judge(place, 0).is_ok());
        assert_eq!(group.judge(place, 1).unwrap_err().property, "AtLeastOnce");
        assert_eq!(group.unread(&ends), Some(place));
        group.reaches(place, 2);
        group.reaches(place, 1);
        assert_eq!(group.unread(&ends), None);
    }
}
