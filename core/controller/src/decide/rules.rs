//! Enforces the [rules for topics](highwater_metadata::rules).
//!
//! A change is made first, and undone if the resulting topic is further from a rule than it was. So every request
//! passes the same check, whatever defaults it has used.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_metadata::rules::{Footprint, Violation};
use highwater_metadata::{Image, Topic};
use highwater_wire::ErrorCode;

use super::draft::Draft;
use crate::error::ApiError;

/// The totals of the prefixes that a decision has needed. They are summed once, however many topics it changes.
pub(super) type Totals = BTreeMap<Arc<str>, Footprint>;

/// The topics that a change may affect.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// One, which need not exist yet.
    Topic(&'a str),
    /// All, through their defaults.
    All,
}

/// Makes a change, unless it breaks a rule.
pub(super) fn enforce<T>(
    draft: &mut Draft,
    scope: Scope<'_>,
    change: impl FnOnce(&mut Draft) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    if draft.image().rules().is_empty() {
        return change(draft);
    }

    let savepoint = draft.savepoint();
    let outcome = change(draft)?;
    let before = savepoint.image();
    let mut totals = std::mem::take(&mut draft.totals);

    let after = draft.image();
    let checked = match scope {
        Scope::Topic(name) => after.topic(name).map_or(Ok(()), |topic| check(before, after, topic, &mut totals)),
        Scope::All => after.topics().try_for_each(|topic| check(before, after, topic, &mut totals)),
    };

    let Err(violation) = checked else {
        draft.totals = totals;
        return Ok(outcome);
    };
    // The check of a single topic changes the totals only if it passes.
    if let Scope::Topic(_) = scope {
        draft.totals = totals;
    }
    draft.roll_back(savepoint);
    Err(ApiError::new(ErrorCode::PolicyViolation, violation))
}

/// Compares a topic with its earlier state, and adds the difference to the totals.
fn check(before: &Image, after: &Image, topic: &Topic, totals: &mut Totals) -> Result<(), String> {
    let earlier = before.topic(&topic.name);
    let known = earlier.map(|earlier| Violation::of_topic(before, earlier)).unwrap_or_default();
    if let Some(worse) = Violation::of_topic(after, topic).into_iter().find(|found| found.is_worse_than(&known)) {
        return Err(worse.to_string());
    }

    let old = earlier.map(|earlier| Footprint::of(before, earlier)).unwrap_or_default();
    let new = Footprint::of(after, topic);
    let mut changed = Totals::new();
    for rule in after.rules().totals_of(&topic.name) {
        let total = totals.entry(Arc::clone(&rule.prefix)).or_insert_with(|| Footprint::under(before, &rule.prefix));
        let total = total.replaced(old, new);
        changed.insert(Arc::clone(&rule.prefix), total);

        // A topic that broke the rule without a limit on its bytes counted for nothing, so any limit is an improvement.
        let was_unlimited = known.iter().any(|violation| violation.rule.key == rule.key) && old.counted_by(rule) == 0;
        let has_grown = new.counted_by(rule) > old.counted_by(rule) && !was_unlimited;
        if let Some(violation) = Violation::of_total(rule, total).filter(|_| has_grown) {
            return Err(format!("with this change of topic {}, {violation}", topic.name));
        }
    }
    totals.extend(changed);
    Ok(())
}
