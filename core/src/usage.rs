//! What each client has used since the driver last asked, by user and client id.
//!
//! Invariants:
//! * A table has at most [`CLIENTS_MAX`] rows, however many client ids there are.
//! * No count is lost: the rows of the quietest clients are merged into that of [`OTHERS`] when the table is full. So a
//!   client that floods keeps its row among any number of others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::describe_activity::REQUEST_WEIGHT;

use crate::ids::TopicId;
use crate::time::Instant;

/// The most rows of a table.
pub const CLIENTS_MAX: usize = 2000;
/// The user and the client id of the row for the clients that have none of their own.
pub const OTHERS: &str = "(others)";
/// The user of a failed authentication that has named no existing one. The name might be a mistyped password.
pub const UNKNOWN_USER: &str = "(unknown)";

/// Longer user names and client ids are truncated.
const NAME_BYTES_MAX: usize = 200;
/// The most topics for which a row has the client's writes.
const WRITTEN_TOPICS_MAX: usize = 256;

/// The usage of all clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageTable {
    /// By user, and then by client id. The values are positions in `rows`.
    index: BTreeMap<Arc<str>, BTreeMap<Arc<str>, usize>>,
    rows: Vec<(ClientName, Usage)>,
}

/// A client, as far as a broker can tell them apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientName {
    /// The name of its user.
    pub user: Arc<str>,
    /// Its client id.
    pub client_id: Arc<str>,
}

/// What one client has used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Its completed requests.
    pub requests: u64,
    /// Their bytes.
    pub bytes_in: u64,
    /// The bytes of their responses.
    pub bytes_out: u64,
    /// The time for which at least one of its connections was throttled.
    pub throttled: Duration,
    /// The responses with an error, by the first error code of each.
    pub errors: BTreeMap<i16, u64>,
    /// Its failed authentications.
    pub failed_logins: u64,
    /// The records that it has appended to each topic.
    pub written: BTreeMap<TopicId, u64>,
    /// The end of the time in `throttled`.
    throttled_until: Option<Instant>,
}

impl UsageTable {
    /// The row of a client, which is added if it has none.
    pub fn row(&mut self, user: &str, client_id: &str) -> &mut Usage {
        let [user, client_id] = [user, client_id].map(|name| &name[..name.floor_char_boundary(NAME_BYTES_MAX)]);
        let position = match self.index.get(user).and_then(|client_ids| client_ids.get(client_id)) {
            Some(position) => *position,
            None => self.insert(ClientName { user: user.into(), client_id: client_id.into() }),
        };
        &mut self.rows[position].1
    }

    /// All rows, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&ClientName, &Usage)> {
        self.rows.iter().map(|(name, usage)| (name, usage))
    }

    /// Adds what the clients have used on another shard in the same time.
    pub fn add(&mut self, other: &Self) {
        for (name, usage) in other.iter() {
            self.row(&name.user, &name.client_id).add(usage);
        }
    }

    /// Takes the usage up to now. The rest of a throttle time stays, so that it counts while it lasts.
    pub(crate) fn take(&mut self, now: Instant) -> Self {
        let mut taken = std::mem::take(self);
        for (name, usage) in &mut taken.rows {
            let Some(until) = usage.throttled_until.take().filter(|until| *until > now) else { continue };
            usage.throttled = usage.throttled.saturating_sub(until.since(now));
            self.row(&name.user, &name.client_id).note_throttle(now, until.since(now));
        }
        taken
    }

    #[cold]
    fn insert(&mut self, name: ClientName) -> usize {
        if self.rows.len() == CLIENTS_MAX {
            self.merge_quiet_rows();
        }

        // The merge may have added the row, if it is that of the others.
        let client_ids = self.index.entry(Arc::clone(&name.user)).or_default();
        *client_ids.entry(Arc::clone(&name.client_id)).or_insert_with(|| {
            self.rows.push((name, Usage::default()));
            self.rows.len() - 1
        })
    }

    fn merge_quiet_rows(&mut self) {
        let mut rows = std::mem::take(self).rows;
        let quiet = split_off_quiet(&mut rows, CLIENTS_MAX / 2, |(_, usage)| usage);
        for (name, usage) in rows {
            let position = self.insert(name);
            self.rows[position].1 = usage;
        }

        let others = self.row(OTHERS, OTHERS);
        for (_, usage) in &quiet {
            others.add(usage);
        }
    }
}

impl Usage {
    /// Counts a throttle time that begins now, as far as it does not overlap an earlier one.
    pub(crate) fn note_throttle(&mut self, now: Instant, pause: Duration) {
        let counted_until = self.throttled_until.map_or(now, |until| until.max(now));
        if now + pause > counted_until {
            self.throttled += (now + pause).since(counted_until);
            self.throttled_until = Some(now + pause);
        }
    }

    /// Counts appended records.
    pub(crate) fn note_written(&mut self, topic: TopicId, records: u64) {
        if let Some(count) = self.written.get_mut(&topic) {
            *count += records;
        } else if self.written.len() < WRITTEN_TOPICS_MAX {
            self.written.insert(topic, records);
        }
    }

    /// Adds usage of the same time.
    pub fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.throttled = self.throttled.max(other.throttled);
        self.failed_logins += other.failed_logins;
        for (code, count) in &other.errors {
            *self.errors.entry(*code).or_default() += count;
        }
        for (topic, records) in &other.written {
            self.note_written(*topic, *records);
        }
    }

    /// The load on the broker, for comparing clients.
    pub fn weight(&self) -> u64 {
        self.bytes_in + self.bytes_out + u64::from(REQUEST_WEIGHT) * self.requests
    }

    /// The number of responses with an error.
    pub fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }
}

/// Keeps up to `kept_max` rows, and returns the others. Each of load, throttle time, failed authentications and errors
/// gets its share, so that no crowd of one kind hides the worst client of another.
pub fn split_off_quiet<T>(rows: &mut Vec<T>, kept_max: usize, usage_of: impl Fn(&T) -> &Usage) -> Vec<T> {
    type Rank = fn(&Usage) -> u64;
    let rankings: [(Rank, usize); 4] = [
        (|usage| u64::try_from(usage.throttled.as_micros()).unwrap_or(u64::MAX), kept_max / 8),
        (|usage| usage.failed_logins, kept_max / 8),
        (Usage::error_count, kept_max / 8),
        (Usage::weight, kept_max),
    ];

    let mut kept = 0;
    for (rank, share) in rankings {
        let rest = &mut rows[kept..];
        rest.sort_by_cached_key(|row| std::cmp::Reverse(rank(usage_of(row))));
        kept += rest.iter().take(share.min(kept_max - kept)).take_while(|row| rank(usage_of(row)) > 0).count();
    }
    rows.split_off(kept_max.min(rows.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_crowd_of_client_ids_hides_no_culprit_and_loses_no_request() {
        let mut table = UsageTable::default();
        table.row("ann", "throttled").note_throttle(Instant(0), SECOND);
        table.row("bob", "stranger").failed_logins = 1;
        for client in 0..100_000 {
            table.row("carl", &format!("job-{client}")).requests += 1;
            table.row("carl", "flood").requests += u64::from(client >= 50_000);
            assert!(table.rows.len() <= CLIENTS_MAX);
        }

        assert_eq!(table.iter().map(|(_, usage)| usage.requests).sum::<u64>(), 150_000);
        assert_eq!(table.row("carl", "flood").requests, 50_000);
        assert_eq!(table.row("ann", "throttled").throttled, SECOND);
        assert_eq!(table.row("bob", "stranger").failed_logins, 1);
    }

    #[test]
    fn overlapping_throttle_times_count_once_and_while_they_last() {
        let start = Instant(0);
        let mut table = UsageTable::default();
        table.row("ann", "app").note_throttle(start + SECOND, 10 * SECOND);
        table.row("ann", "app").note_throttle(start + 2 * SECOND, 10 * SECOND);

        let throttled = [5, 10, 15, 20].map(|at| table.take(start + at * SECOND).row("ann", "app").throttled.as_secs());
        assert_eq!(throttled, [4, 5, 2, 0]);
    }
}
