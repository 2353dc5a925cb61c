//! Which queries their owners' permissions allow to run.
//!
//! Invariant: a query with an owner runs only on a verdict about that very version of it, and only until the verdict
//! expires. A query that is held back is *suspended*: it commits and stops as for `PAUSE`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_sql_engine::PersistentQuery;

/// How long a verdict counts after the brokers were asked for it. That leaves a query 2 s of the promised 10 to stop.
const VERDICT_VALIDITY: Duration = Duration::from_secs(8);
const UNCHECKED: &str = "the brokers have not confirmed its owner's permissions lately";

/// The verdicts about all queries with owners, by their ids.
pub type Verdicts = BTreeMap<String, Verdict>;

/// Whether a query's owner may read and write what the query does.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The version that was checked.
    pub query: Arc<PersistentQuery>,
    /// Why it must not run.
    pub denial: Option<String>,
}

#[derive(Default)]
pub(crate) struct Clearance {
    verdicts: Arc<Verdicts>,
    /// `None` until the catalog has been read.
    expires_at: Option<Instant>,
    is_expired: bool,
}

impl Clearance {
    /// Returns whether other queries may run than before.
    pub fn renew(&mut self, now: Instant, verdicts: Arc<Verdicts>, age: Duration) -> bool {
        let has_changed = verdicts != self.verdicts;
        self.verdicts = verdicts;
        self.expires_at = Some(now + VERDICT_VALIDITY.saturating_sub(age));
        self.advance(now) || has_changed
    }

    /// Returns whether other queries may run than before.
    pub fn advance(&mut self, now: Instant) -> bool {
        let is_expired = *self.expires_at.get_or_insert(now + VERDICT_VALIDITY) <= now;
        std::mem::replace(&mut self.is_expired, is_expired) != is_expired
    }

    pub fn permits(&self, query: &Arc<PersistentQuery>) -> bool {
        let is_allowed = |verdict: &Verdict| verdict.denial.is_none() && is_same(&verdict.query, query);
        query.owner.is_none() || !self.is_expired && self.verdicts.get(&query.id).is_some_and(is_allowed)
    }

    /// Why a query is suspended. One that only waits for its first verdict is not.
    pub fn objection(&self, query: &PersistentQuery) -> Option<&str> {
        query.owner.as_ref()?;
        let denial = self.verdicts.get(&query.id).and_then(|verdict| verdict.denial.as_deref());
        denial.or(self.is_expired.then_some(UNCHECKED))
    }
}

impl PartialEq for Verdict {
    fn eq(&self, other: &Self) -> bool {
        self.denial == other.denial && is_same(&self.query, &other.query)
    }
}

/// Plans are large, and mostly shared.
fn is_same(one: &Arc<PersistentQuery>, other: &Arc<PersistentQuery>) -> bool {
    Arc::ptr_eq(one, other) || one == other
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Without an owner, it is a record of version 0.1.0.
    fn query(owner: Option<&str>) -> Arc<PersistentQuery> {
        let mut stored = json!({
            "id": "Q", "statement": "", "sources": [], "sink": "S", "owns_sink": true, "is_paused": false,
            "properties": {}, "plan_version": 1, "plan": null,
        });
        if let Some(name) = owner {
            stored["owner"] = json!({"name": name, "is_first_administrator": false});
        }
        Arc::new(serde_json::from_value(stored).unwrap())
    }

    fn about_alice(denial: Option<&str>) -> Arc<Verdicts> {
        let verdict = Verdict { query: query(Some("alice")), denial: denial.map(str::to_owned) };
        Arc::new([("Q".to_owned(), verdict)].into())
    }

    fn at(seconds: u64) -> Instant {
        Instant(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_query_runs_only_on_a_verdict_about_its_present_owner() {
        let mut clearance = Clearance::default();
        assert!(!clearance.permits(&query(Some("alice"))));

        assert!(clearance.renew(at(0), about_alice(None), Duration::ZERO));
        assert!(!clearance.renew(at(1), about_alice(None), Duration::ZERO));
        assert!(clearance.permits(&query(Some("alice"))));
        assert!(!clearance.permits(&query(Some("bob"))));

        assert!(clearance.renew(at(2), about_alice(Some("no Read")), Duration::ZERO));
        assert!(!clearance.permits(&query(Some("alice"))));
        assert_eq!(clearance.objection(&query(Some("alice"))), Some("no Read"));
    }

    #[test]
    fn a_verdict_expires_by_the_time_of_its_request_and_only_for_queries_with_owners() {
        let mut clearance = Clearance::default();
        clearance.renew(at(3), about_alice(None), Duration::from_secs(3));
        assert!(!clearance.advance(at(7)));
        assert!(clearance.advance(at(8)));

        assert!(!clearance.permits(&query(Some("alice"))));
        assert_eq!(clearance.objection(&query(Some("alice"))), Some(UNCHECKED));
        assert!(clearance.permits(&query(None)));
        assert_eq!(clearance.objection(&query(None)), None);

        assert!(clearance.renew(at(9), about_alice(None), Duration::ZERO));
        assert!(clearance.permits(&query(Some("alice"))));
    }
}
