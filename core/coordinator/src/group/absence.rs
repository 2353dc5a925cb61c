//! Keeps the lag of a group whose consumers crash before their first commit.
//!
//! Only a subscription ties such a group to its topics, and it ends with the last member. So the topics are remembered
//! for [`ABSENCE_MAX`]. They count only once the group has come back: the lag of a consumer that ran once ends when it
//! leaves, and cannot raise an alert later.
//!
//! Deliberately absent: a record in the log. A new coordinator exports new series, whose alerts begin again anyway.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::TopicId;

use super::GroupId;
use super::draft::{Draft, Soft};
use super::timers::TimerKey;

/// Kubernetes' longest restart backoff of five minutes, and two for the consumer to start.
const ABSENCE_MAX: Duration = Duration::from_secs(7 * 60);

/// What a group remembers of the last time that it became empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Absence {
    /// The subscribed topics in which it had no offset, until [`ABSENCE_MAX`] has passed.
    topics: Arc<[TopicId]>,
    /// Whether it has had members again after an earlier absence.
    has_returned: bool,
}

impl Absence {
    /// The group has lost its last member.
    pub fn begin(&mut self, topics: Arc<[TopicId]>) {
        self.has_returned |= self.is_recent();
        self.topics = topics;
    }

    /// [`ABSENCE_MAX`] has passed.
    pub fn expire(&mut self, has_members: bool) {
        *self = Self { topics: Arc::default(), has_returned: has_members };
    }

    /// Whether the group must be kept, so that its return is recognized.
    pub fn is_recent(&self) -> bool {
        !self.topics.is_empty()
    }

    /// The topics in which the group has a lag without a subscription.
    pub fn lagging_topics(&self) -> &[TopicId] {
        if self.has_returned { &self.topics } else { &[] }
    }
}

/// Remembers the topics without an offset of a group that loses its last member in this decision.
pub(super) fn maybe_begin(draft: &mut Draft<'_>, id: &GroupId) {
    let coordinator = draft.coordinator;
    let Some(group) = coordinator.group(id) else { return };
    let image = coordinator.image();

    let mut topics: BTreeSet<_> = group.subscriptions().filter_map(|name| Some(image.topic(name)?.id)).collect();
    for (partition, _) in group.offsets.positions(image) {
        topics.remove(&partition.topic);
    }
    if topics.is_empty() {
        return;
    }

    draft.soft(Soft::AbsenceBegan(GroupId::clone(id), topics.into_iter().collect()));
    draft.soft(Soft::SetTimer(TimerKey::Absence(GroupId::clone(id)), draft.now.mono + ABSENCE_MAX));
}
