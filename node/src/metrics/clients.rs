//! Who uses what: turns the shards' usage of each interval into counters for `/metrics` and rates for `highwater top`.
//!
//! Invariants:
//! * At most [`SERIES_MAX`] clients have counters of their own. The others count towards one row, so the sum over all
//!   rows still grows with every request.
//! * A counter never falls. That of a client which loses its place ends, and begins at 0 if the client returns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_core::metadata::Image;
use highwater_core::usage::{ClientName, OTHERS, Usage, UsageTable, split_off_quiet};
use highwater_wire::ErrorCode;
use highwater_wire::describe_activity::{ClientActivity, ErrorCount, WriterActivity};

/// The most clients with series of their own, and the most in a sample.
const SERIES_MAX: usize = 500;
/// The most writers in a sample.
const WRITERS_MAX: usize = 2000;
/// The intervals that rank the clients, and in which their errors are counted: one minute.
const WINDOW: usize = 12;

/// The counters of each client since it got its series.
pub(super) type Totals = BTreeMap<ClientName, Usage>;

/// The usage of the last intervals.
#[derive(Default)]
pub(super) struct Clients {
    /// The newest last.
    intervals: VecDeque<UsageTable>,
    /// The sums over `intervals`, of the clients that deserve a series.
    recent: BTreeMap<ClientName, Usage>,
    totals: Totals,
}

impl Clients {
    /// Adds an interval. Returns the clients that it has throttled for the first time in a minute.
    pub(super) fn advance(&mut self, interval: UsageTable) -> Vec<ClientName> {
        let was_throttled = |name| self.recent.get(name).is_some_and(|usage| !usage.throttled.is_zero());
        let throttled = interval.iter().filter(|(name, usage)| !usage.throttled.is_zero() && !was_throttled(*name));
        let newly_throttled = throttled.map(|(name, _)| name.clone()).collect();

        self.intervals.push_back(interval);
        self.intervals.drain(..self.intervals.len().saturating_sub(WINDOW));
        self.rank();
        self.count_newest();
        newly_throttled
    }

    pub(super) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The rates of the newest interval, which has lasted for so many seconds.
    pub(super) fn activity(&self, seconds: f64) -> Vec<ClientActivity> {
        let newest: BTreeMap<_, _> = self.intervals.back().into_iter().flat_map(UsageTable::iter).collect();
        let idle = Usage::default();
        let row = |(name, recent): (&ClientName, &Usage)| {
            let usage = newest.get(name).copied().unwrap_or(&idle);
            // Every consumer gets this one as it joins its group.
            let errors = recent.errors.iter().filter(|(code, _)| **code != ErrorCode::MemberIdRequired.code());
            let errors = errors.map(|(code, count)| ErrorCount { code: *code, count: count.cast_signed() });
            ClientActivity {
                user: name.user.to_string(),
                client_id: name.client_id.to_string(),
                request_rate: usage.requests as f64 / seconds,
                bytes_in_rate: usage.bytes_in as f64 / seconds,
                bytes_out_rate: usage.bytes_out as f64 / seconds,
                throttled: (usage.throttled.as_secs_f64() / seconds).min(1.0),
                errors: errors.collect(),
                failed_logins: recent.failed_logins.cast_signed(),
            }
        };
        self.recent.iter().map(row).collect()
    }

    /// Who has written to which topic in the newest interval, the busiest first.
    pub(super) fn writers(&self, image: &Image, seconds: f64) -> Vec<WriterActivity> {
        let mut writers = Vec::new();
        for (name, usage) in self.intervals.back().into_iter().flat_map(UsageTable::iter) {
            writers.extend(usage.written.iter().filter_map(|(topic, records)| {
                Some(WriterActivity {
                    client_id: name.client_id.to_string(),
                    topic: image.topic_by_id(*topic)?.name.to_string(),
                    records_rate: *records as f64 / seconds,
                })
            }));
        }
        writers.sort_by(|left, right| right.records_rate.total_cmp(&left.records_rate));
        writers.truncate(WRITERS_MAX);
        writers
    }

    fn rank(&mut self) {
        let mut sums: BTreeMap<ClientName, Usage> = BTreeMap::new();
        for (name, usage) in self.intervals.iter().flat_map(UsageTable::iter) {
            add_later(sums.entry(name.clone()).or_default(), usage);
        }

        let mut rows: Vec<_> = sums.into_iter().collect();
        split_off_quiet(&mut rows, SERIES_MAX, |(_, usage)| usage);
        self.recent = rows.into_iter().collect();
    }

    fn count_newest(&mut self) {
        let others = ClientName { user: OTHERS.into(), client_id: OTHERS.into() };

        // An idle client keeps its series until an active one needs the place.
        let wanted: BTreeSet<_> = self.recent.keys().chain(self.totals.keys()).collect();
        let mut surplus = wanted.len().saturating_sub(SERIES_MAX);
        self.totals.retain(|name, _| {
            let is_dropped = surplus > 0 && !self.recent.contains_key(name) && *name != others;
            surplus -= usize::from(is_dropped);
            !is_dropped
        });

        let mut unlisted = None;
        for (name, usage) in self.intervals.back().into_iter().flat_map(UsageTable::iter) {
            match self.recent.contains_key(name) {
                true => add_later(self.totals.entry(name.clone()).or_default(), usage),
                false => unlisted.get_or_insert_with(Usage::default).add(usage),
            }
        }
        if let Some(usage) = unlisted {
            add_later(self.totals.entry(others).or_default(), &usage);
        }
    }
}

/// Adds the usage of a later interval, whose throttle time does not overlap. The topics are not kept.
fn add_later(sum: &mut Usage, later: &Usage) {
    let throttled: Duration = sum.throttled + later.throttled;
    sum.add(later);
    sum.throttled = throttled;
    sum.written.clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_stay_bounded_and_count_every_request() {
        let mut clients = Clients::default();
        let mut before = Totals::new();
        for interval in 0..40 {
            let mut table = UsageTable::default();
            for client in 0..2500 {
                table.row("ann", &format!("job-{interval}-{client}")).requests += 1;
                table.row("bob", "flood").requests += u64::from(interval >= 20);
            }
            clients.advance(table);

            let totals = clients.totals();
            assert!(totals.len() <= SERIES_MAX + 1, "{} series", totals.len());
            let increase = |(name, usage): (&ClientName, &Usage)| {
                usage.requests.checked_sub(before.get(name).map_or(0, |usage| usage.requests)).unwrap()
            };
            assert_eq!(totals.iter().map(increase).sum::<u64>(), if interval < 20 { 2500 } else { 5000 });
            before = totals.clone();
        }

        let flood = clients.activity(5.0).into_iter().find(|client| client.client_id == "flood").unwrap();
        assert_eq!(flood.request_rate, 500.0);
    }
}
