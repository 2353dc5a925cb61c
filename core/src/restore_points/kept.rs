//! The superseded points that stay: hourly and daily ones, and those that an operator or a drill holds.
//!
//! Periods are counted, not timed, so a wrong clock expires at most one kept point for each period that it shows.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::records::crc32c;

use crate::config::RemoteConfig;
use crate::planted::{self, Bug};
use crate::remote::point::{LogCopy, PointHeader, RestorePoint};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// What the coordinator knows of the points in the bucket. Only a rotation of the master key reads one again.
#[derive(Default)]
pub(super) struct KeptPoints {
    summaries: BTreeMap<u64, Summary>,
    /// The points that an operator holds.
    pub(super) held: BTreeSet<u64>,
    /// The superseded points that the last expiry has spared.
    spared: BTreeSet<u64>,
    /// Whether all points have been put under the first master key.
    pub(super) is_rewrapped: bool,
    /// Why the last expiry has failed, if it has.
    pub(super) failure: Option<String>,
}

struct Summary {
    header: PointHeader,
    /// The hashes of its pieces' names; a collision only spares garbage. `None` if its master key is missing.
    pieces: Option<BTreeSet<u32>>,
}

impl KeptPoints {
    pub(super) fn knows(&self, number: u64) -> bool {
        self.summaries.contains_key(&number)
    }

    pub(super) fn note(&mut self, point: &RestorePoint) {
        let pieces = point.logs.iter().flat_map(LogCopy::piece_names).map(|name| hash(&name)).collect();
        self.summaries.insert(point.number, Summary { header: point.header(), pieces: Some(pieces) });
    }

    pub(super) fn note_unreadable(&mut self, number: u64, header: PointHeader) {
        self.summaries.insert(number, Summary { header, pieces: None });
    }

    /// Decides which of the `stored` points below `end` stay.
    pub(super) fn choose(&mut self, config: &RemoteConfig, stored: &BTreeSet<u64>, leased: &BTreeSet<u64>, end: u64) {
        self.summaries.retain(|number, _| stored.contains(number));
        self.spared = &self.held | leased;
        if config.keeps_points() {
            self.spared.extend(self.first_of_periods(HOUR_MS, config.hourly_points));
            self.spared.extend(self.first_of_periods(DAY_MS, config.daily_points));
        }
        self.spared.retain(|number| *number < end && stored.contains(number));
    }

    /// The number and the metadata offset of the oldest point that was spared.
    pub(super) fn oldest(&self) -> Option<(u64, i64)> {
        self.spared.first().map(|number| (*number, self.summaries[number].header.metadata_offset))
    }

    /// Whether a spared point needs an object that has this number in its name.
    pub(super) fn needs(&self, number: u64, name: &str) -> bool {
        let hash = hash(name);
        let names_it = |spared| self.summaries[spared].pieces.as_ref().is_none_or(|pieces| pieces.contains(&hash));
        self.spared.contains(&number)
            || self.spared.range(number..).any(names_it) && !planted::is(Bug::BucketKeptPiecesExpire)
    }

    pub(super) fn warnings(&self, generation: u64) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.failure.clone());
        if let Some(number) = self.spared.intersection(&self.held).next() {
            warnings.push(format!(
                "restore point {number} is held, so no record that was deleted since leaves the bucket; end that with \
                 `highwater bucket release {number} --generation {generation:016x}`"
            ));
        }
        if let Some(number) = self.spared.iter().find(|number| self.summaries[number].pieces.is_none()) {
            warnings.push(format!("the kept restore point {number} needs a master key that this node lacks"));
        }
        warnings
    }

    /// The first point of each of the last `count` periods.
    fn first_of_periods(&self, period_ms: i64, count: usize) -> Vec<u64> {
        let mut periods = BTreeSet::new();
        let mut firsts = Vec::new();
        for (number, summary) in &self.summaries {
            if periods.insert(summary.header.taken_ms.div_euclid(period_ms)) {
                firsts.push(*number);
            }
        }
        firsts.split_off(firsts.len().saturating_sub(count))
    }
}

fn hash(name: &str) -> u32 {
    crc32c(&[name.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    #[test]
    fn the_first_points_of_the_last_hours_and_days_stay_with_the_held_ones() {
        let config = RemoteConfig { hourly_points: 3, daily_points: 2, ..BrokerConfig::default().remote() };
        let mut kept = KeptPoints { held: [7].into(), ..KeptPoints::default() };
        let mut stored = BTreeSet::new();

        // Two points an hour.
        for number in 0..=105 {
            kept.note(&RestorePoint { number, taken_ms: number as i64 * HOUR_MS / 2, ..RestorePoint::default() });
            stored.insert(number);
            kept.choose(&config, &stored, &[9].into(), number);
            stored.retain(|other| *other == number || kept.spared.contains(other));
        }
        assert_eq!(stored, [7, 9, 48, 96, 100, 102, 104, 105].into());
    }
}
