//! Removal of expired offsets, offsets of deleted topics, and empty groups.
//!
//! A sweep visits all groups, with bounded work per decision. Offsets of a deleted topic are removed soon after the
//! topic. Everything else is checked every `offsets.retention.check.interval.ms`, as in Kafka. An offset expires when
//! it has been unused for the retention time. That time counts from when the group became empty; for groups that never
//! have members and for unsubscribed topics, it counts from the commit. [`Leaps`] of the clock do not count.
//!
//! A group that has lost an offset skips records, and even an offset at the end of its log is needed for the records to
//! come. So the default retention is long, and the number of [idle](IDLE_AFTER) groups is limited instead.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::limits::{SWEPT_BYTES_MAX, SWEPT_OFFSETS_MAX};
use highwater_base::planted::{self, Bug};
use highwater_base::time::WallMs;
use highwater_metadata::Image;
use highwater_metadata::leaps::Leaps;

use super::{Committed, remove};
use crate::group::classic::{ClassicGroup, State};
use crate::group::draft::{Draft, Soft};
use crate::group::machine::{Group, GroupCoordinator};
use crate::group::timers::{Sweep, TimerKey};
use crate::group::{GroupId, groups, share};

/// The delay between a metadata change and its sweep, so that many changes share one.
const SWEEP_DELAY: Duration = Duration::from_secs(1);

/// A group is idle when all its offsets have been unused for this long, which is Kafka's default retention.
const IDLE_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Adopts a new metadata image, and schedules a sweep for deleted topics.
pub(in crate::group) fn adopt(draft: &mut Draft<'_>, image: &Arc<Image>) {
    draft.soft(Soft::Image(Arc::clone(image)));
    // A sweep in progress has checked its earlier groups against older metadata, so it restarts.
    draft.soft(Soft::SweptUpTo(Sweep::Deleted, None));
    let soon = draft.now.mono + SWEEP_DELAY;
    let timer = TimerKey::Sweep(Sweep::Deleted);
    if draft.coordinator.timers().deadline(&timer).is_none() {
        draft.soft(Soft::SetTimer(timer, soon));
    }
}

/// Sweeps the next groups.
pub(in crate::group) fn decide_sweep(draft: &mut Draft<'_>, sweep: Sweep) {
    let coordinator = draft.coordinator;
    let mut work = Work { offsets: SWEPT_OFFSETS_MAX, bytes: SWEPT_BYTES_MAX };
    let timer = TimerKey::Sweep(sweep);
    if sweep == Sweep::Expired && coordinator.swept_up_to(sweep).is_none() && remove_surplus(draft, &mut work) {
        return draft.soft(Soft::SetTimer(timer, draft.now.mono));
    }

    let retention = (sweep == Sweep::Expired).then_some(coordinator.config().offsets_retention);
    let begin = coordinator.swept_up_to(sweep).map_or(Bound::Unbounded, Bound::Included);
    let mut left = coordinator.groups().range::<GroupId, _>((begin, Bound::Unbounded));
    let mut next = left.next();
    while let Some((id, group)) = next
        && sweep_group(draft, retention, id, group, &mut work)
    {
        next = left.next();
    }

    draft.soft(Soft::SweptUpTo(sweep, next.map(|(id, _)| GroupId::clone(id))));
    draft.soft(match (next, sweep) {
        (Some(_), _) => Soft::SetTimer(timer, draft.now.mono),
        (None, Sweep::Deleted) => Soft::CancelTimer(timer),
        (None, Sweep::Expired) => {
            Soft::SetTimer(timer, draft.now.mono + coordinator.config().offsets_retention_check_interval)
        }
    });
}

/// The remaining budget of one decision. Each group costs one extra offset, since some have none.
struct Work {
    offsets: usize,
    bytes: usize,
}

/// Removes some of the idle groups beyond the limit. Returns whether there were any.
fn remove_surplus(draft: &mut Draft<'_>, work: &mut Work) -> bool {
    let surplus = surplus_groups(draft.coordinator, draft.now.wall);
    for (id, group) in &surplus {
        if !sweep_group(draft, Some(IDLE_AFTER), id, group, work) {
            break;
        }
    }
    !surplus.is_empty()
}

/// The idle groups beyond the limit: those whose last commit is the oldest.
fn surplus_groups(coordinator: &GroupCoordinator, now: WallMs) -> Vec<(&GroupId, &Group)> {
    let groups = coordinator.groups();
    let Some(limit) = coordinator.config().idle_groups_max.filter(|limit| groups.size() > *limit) else {
        return Vec::new();
    };

    let leaps = coordinator.leaps();
    let is_idle = |(id, group): &(&GroupId, &Group)| {
        !group.offsets.is_empty()
            && !group.has_members()
            && coordinator.known().pending.of_group(id).next().is_none()
            && group
                .offsets
                .iter()
                .all(|(topic, _, committed)| has_expired(IDLE_AFTER, group, topic, committed, leaps, now))
    };
    let last_commit = |group: &Group| group.offsets.iter().map(|(.., committed)| committed.committed_at).max();

    let mut idle: Vec<_> = groups.iter().filter(|(_, group)| group.share.is_none()).filter(is_idle).collect();
    idle.sort_by_cached_key(|(_, group)| Reverse(last_commit(group)));
    idle.split_off(limit.min(idle.len()))
}

/// Sweeps one group. Without a `retention`, nothing expires. Returns whether it finished the group and has budget for
/// another.
fn sweep_group(
    draft: &mut Draft<'_>,
    retention: Option<Duration>,
    id: &GroupId,
    group: &Group,
    work: &mut Work,
) -> bool {
    if group.share.is_some() {
        // The tombstones of one share group may fill the decision.
        return !share::remove_deleted_topics(draft, id);
    }

    let image = draft.coordinator.image();
    let leaps = draft.coordinator.leaps();
    let now = draft.now.wall;
    // A tombstone would supersede a pending transactional commit.
    let pending = &draft.coordinator.known().pending;
    let expires = retention.is_some();
    work.offsets = work.offsets.saturating_sub(1);

    let mut left = 0;
    for (topic, partition, committed) in group.offsets.iter() {
        work.offsets = work.offsets.saturating_sub(1);
        let has_expired =
            retention.is_some_and(|retention| has_expired(retention, group, topic, committed, leaps, now));
        if committed.is_current(topic, image) && !has_expired || pending.contains(id, topic, partition) {
            if expires {
                draft.event(super::committed(id, topic, partition, committed.offset));
            }
            left += 1;
            continue;
        }
        let Some(bytes) = work.bytes.checked_sub(id.len() + topic.len()) else { return false };
        work.bytes = bytes;
        remove(draft, id, topic, partition);
    }

    let is_abandoned = !group.has_members()
        && !group.absence.is_recent()
        && group.classic.as_ref().is_none_or(ClassicGroup::is_abandoned);
    if expires && left == 0 && is_abandoned && pending.of_group(id).next().is_none() {
        let Some(bytes) = work.bytes.checked_sub(id.len()) else { return false };
        work.bytes = bytes;
        groups::remove(draft, id, group);
    }
    work.offsets > 0
}

fn has_expired(
    retention: Duration,
    group: &Group,
    topic: &str,
    committed: &Committed,
    leaps: &Leaps,
    now: WallMs,
) -> bool {
    let Some(WallMs(unused_since)) = unused_since(group, committed) else { return false };
    if group.is_subscribed_to(topic) && !planted::is(Bug::ExpiresWhileUsed) {
        return false;
    }

    let (since_ms, retention_ms) = match committed.expires_at {
        Some(WallMs(expires_at)) => (committed.committed_at.0, expires_at.saturating_sub(committed.committed_at.0)),
        None => (unused_since, i64::try_from(retention.as_millis()).unwrap_or(i64::MAX)),
    };
    let delay_ms = leaps.delay_ms(now, retention_ms.unsigned_abs());
    now.0.saturating_sub_unsigned(delay_ms).saturating_sub(since_ms) >= retention_ms
}

/// Since when an offset may have been unused; `None` if unknown.
fn unused_since(group: &Group, committed: &Committed) -> Option<WallMs> {
    if group.consumer.is_some() && !group.has_members() {
        return Some(committed.committed_at.max(group.empty_since));
    }
    let Some(group) = &group.classic else { return Some(committed.committed_at) };
    match group.state {
        _ if group.protocol_type.is_none() => Some(committed.committed_at),
        State::Empty if group.state_since.0 == -1 => Some(committed.committed_at),
        State::Empty => Some(group.state_since),
        State::Stable if group.knows_subscriptions() => Some(committed.committed_at),
        State::Stable | State::PreparingRebalance(_) | State::CompletingRebalance => None,
    }
}
