//! How far the slot may advance without giving up WAL that a search for [missed writes](crate::missed_writes) could need.
//!
//! A session reports its counts only while it is outside a transaction. The statistics therefore vouch for a position
//! once each session has been seen there, long enough after that position. If one is not, the WAL is searched instead.
//!
//! Sources: PostgreSQL's "The Cumulative Statistics System" and "pg_locks".

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connect_api::Result;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::pgoutput::Lsn;

/// A session that has become idle reports its counts after 10 s.
const REPORT_DELAY: Duration = Duration::from_secs(15);
/// How long the slot waits for a session before the WAL is searched.
const HOLD_MAX: Duration = Duration::from_secs(300);
/// How often, and how far apart, one survey looks at the sessions. Those of a busy pool are idle only for moments.
const SAMPLES_MAX: u32 = 8;
const SAMPLE_PAUSE: Duration = Duration::from_millis(2);

/// The position up to which no write was missed, and the next one.
#[derive(Default)]
pub struct Clearance {
    pub lsn: Lsn,
    /// As of `lsn`. A session that is still in the same transaction has committed nothing since.
    cleared_sessions: BusySessions,
    candidate: Option<Candidate>,
}

/// The virtual id of the transaction of each session that is in one, by process id.
#[derive(Clone, Default)]
pub struct BusySessions(BTreeMap<u32, String>);

/// A position that was the end of the WAL at `since`.
struct Candidate {
    lsn: Lsn,
    since: Instant,
    sessions: BusySessions,
    /// The sessions that may have unreported counts from before it; `None` while any may.
    suspects: Option<Vec<u32>>,
}

impl Clearance {
    /// Notes that the statistics have shown no missed write when the WAL ended at `end`. `sessions` precede both.
    pub fn note_statistics(&mut self, end: Lsn, sessions: &BusySessions, now: Instant) {
        if let Some(candidate) = self.candidate.as_mut().filter(|candidate| now >= candidate.since + REPORT_DELAY) {
            let suspects = candidate.suspects.get_or_insert_with(|| sessions.0.keys().copied().collect());
            suspects.retain(|pid| sessions.0.get(pid).is_some_and(|id| self.cleared_sessions.0.get(pid) != Some(id)));
        }

        let is_cleared = |candidate: &mut Candidate| candidate.suspects.as_ref().is_some_and(Vec::is_empty);
        if let Some(cleared) = self.candidate.take_if(is_cleared) {
            self.advance(cleared.lsn, cleared.sessions);
        }
        let next = || Candidate { lsn: end, since: now, sessions: sessions.clone(), suspects: None };
        self.candidate.get_or_insert_with(next);
    }

    /// Whether a session has held the slot for so long that the WAL has to be searched.
    pub fn is_overdue(&self, now: Instant) -> bool {
        let is_held = |candidate: &Candidate| candidate.suspects.is_some() && now >= candidate.since + HOLD_MAX;
        self.candidate.as_ref().is_some_and(is_held)
    }

    /// Notes that no write before `lsn` was missed. `sessions` precede that position.
    pub fn advance(&mut self, lsn: Lsn, sessions: BusySessions) {
        self.candidate.take_if(|candidate| candidate.lsn <= lsn);
        if lsn >= self.lsn {
            self.lsn = lsn;
            self.cleared_sessions = sessions;
        }
    }
}

impl BusySessions {
    /// The database's sessions that are in a transaction at each of a few looks.
    pub async fn read(connection: &mut Connection) -> Result<Self> {
        let mut busy = Self::sample(connection).await?;
        for _ in 1..SAMPLES_MAX {
            if busy.0.is_empty() {
                break;
            }
            sleep(SAMPLE_PAUSE).await;

            let later = Self::sample(connection).await?;
            busy.0.retain(|pid, _| later.0.contains_key(pid));
        }
        Ok(busy)
    }

    /// Every user sees the lock that a transaction holds on its own id, but not the states of other users' sessions.
    /// Autovacuum, which has no user, and WAL senders change no rows.
    async fn sample(connection: &mut Connection) -> Result<Self> {
        let sql = "SELECT pid, virtualxid FROM pg_locks JOIN pg_stat_activity USING (pid) \
             WHERE virtualxid = virtualtransaction AND datname = current_database() AND usesysid IS NOT NULL \
               AND pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_stat_replication)";
        let rows = connection.query(sql).await?;
        rows.iter().map(|row| Ok((row.parse(0)?, row.text(1).to_owned()))).collect::<Result<_>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has its second, which is also the end of the WAL, the transaction of one session, and the clearance.
    fn check(clearance: &mut Clearance, start: Instant, steps: &[(u64, Option<&str>, u64)]) {
        for (second, transaction, cleared) in steps {
            let now = start + Duration::from_secs(*second);
            clearance.note_statistics(Lsn(*second), &sessions(*transaction), now);
            assert_eq!(clearance.lsn, Lsn(*cleared), "second {second}");
        }
    }

    fn sessions(transaction: Option<&str>) -> BusySessions {
        BusySessions(transaction.map(|id| (7, id.to_owned())).into_iter().collect())
    }

    #[test]
    fn a_position_is_cleared_once_its_writes_would_have_been_counted() {
        let steps = [(10, None, 0), (20, None, 0), (30, None, 10), (40, None, 10), (50, None, 30)];
        check(&mut Clearance::default(), Instant::now(), &steps);
    }

    #[test]
    fn a_session_holds_the_slot_until_it_is_seen_idle() {
        let steps = [(10, None, 0), (30, Some("a"), 0), (40, Some("b"), 0), (50, None, 10)];
        check(&mut Clearance::default(), Instant::now(), &steps);
    }

    #[test]
    fn a_long_transaction_costs_one_search() {
        let start = Instant::now();
        let mut clearance = Clearance::default();
        check(&mut clearance, start, &[(10, None, 0), (30, Some("a"), 0), (310, Some("a"), 0)]);
        assert_eq!([309, 310].map(|second| clearance.is_overdue(start + Duration::from_secs(second))), [false, true]);

        clearance.advance(Lsn(310), sessions(Some("a")));
        check(&mut clearance, start, &[(320, Some("a"), 310), (340, Some("a"), 320), (360, Some("b"), 320)]);
        assert!(!clearance.is_overdue(start + Duration::from_secs(360)));
    }
}
