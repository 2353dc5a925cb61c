//! The number of partitions over which a producer spreads a topic's records.
//!
//! A broker with stale metadata can report too few partitions, and following it would move keys. So the count decreases
//! only if another topic id shows that the topic was recreated. Ids have no order: of two, the one that was reported
//! first counts as the older.

use highwater_base::ids::TopicId;

#[derive(Debug, Default)]
pub(super) struct PartitionCount {
    current: usize,
    newest_id: Option<TopicId>,
    /// The highest count that was reported for the newest topic.
    newest_count: usize,
    /// The id before `newest_id`, which stale metadata may still have.
    previous_id: Option<TopicId>,
    /// The id in the latest metadata.
    reported_id: Option<TopicId>,
}

impl PartitionCount {
    #[inline]
    pub fn current(&self) -> usize {
        self.current
    }

    /// Takes the topic's id and partition count from the metadata. Old brokers report no id. Returns whether the count
    /// has changed together with the id, so that keys have other partitions than in the topic that was reported before.
    pub fn apply(&mut self, id: Option<TopicId>, count: usize) -> bool {
        let former_count = self.current;
        let is_other_topic = id.is_some_and(|id| self.reported_id.replace(id).is_some_and(|former| former != id));
        self.update(id, count);
        is_other_topic && self.current != former_count
    }

    fn update(&mut self, id: Option<TopicId>, count: usize) {
        if id.is_some() && id == self.previous_id {
            // This may be the live topic after all, if the other id came from stale metadata.
            self.current = self.current.max(count);
            return;
        }

        if let Some(id) = id
            && let Some(replaced) = self.newest_id.replace(id)
            && replaced != id
        {
            self.previous_id = Some(replaced);
            self.newest_count = 0;
        }
        self.newest_count = self.newest_count.max(count);
        self.current = self.newest_count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_topic_id_lowers_the_count() {
        let check = |reports: &[(Option<TopicId>, usize)], expected: usize| {
            let mut count = PartitionCount::default();
            for &(id, reported) in reports {
                count.apply(id, reported);
            }
            assert_eq!(count.current(), expected, "{reports:?}");
        };
        let first = Some(TopicId(1));
        let second = Some(TopicId(2));

        check(&[(first, 3), (second, 1)], 1);
        check(&[(first, 3), (second, 1), (second, 2), (second, 1)], 2);
        check(&[(first, 3), (first, 1)], 3);
        check(&[(None, 3), (None, 1), (first, 1), (None, 1), (first, 1)], 3);

        // Brokers disagree about the id.
        check(&[(first, 1), (second, 3), (first, 1)], 3);
        check(&[(first, 3), (second, 1), (first, 3)], 3);
        check(&[(first, 3), (second, 1), (first, 3), (second, 1)], 1);
    }
}
