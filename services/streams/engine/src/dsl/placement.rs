//! For SQL: the partitions in which the producers of a topic have put their keys.

use std::collections::BTreeSet;

use highwater_serdes::Data;

use super::{Builder, Stream};
use crate::Record;

impl Builder {
    /// Stops the application at a key in two partitions of a topic, although no store depends on that.
    #[doc(hidden)]
    pub fn check_placement(&self, topic: &str) {
        let topic = self.external(topic);
        self.0.borrow_mut().graph.co_partitioned.push(BTreeSet::from([topic]));
    }

    /// Checks the keys of no topic.
    #[doc(hidden)]
    pub fn trust_placement(&self) {
        self.0.borrow_mut().graph.trusts_placement = true;
    }
}

impl<K: Clone + 'static, V: Clone + 'static> Stream<K, V> {
    /// Replaces each value, given the partition and the timestamp that its input record has in the topic. Without
    /// such a record, the timestamp is 0.
    #[doc(hidden)]
    pub fn map_with_origin<W: Clone + 'static>(
        &self,
        map: impl Fn(V, i32, i64) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.then("origin", &[], move |cx, node, Record { key, value, timestamp }| {
            let written_at = cx.origin.map_or(0, |(_, record)| record.timestamp);
            let value = map(value, cx.partition, written_at);
            cx.forward(node, Record { key, value, timestamp })
        })
    }
}

impl<K: Data, V: Clone + 'static> Stream<K, V> {
    /// Replaces each null key, without causing a repartition. `fill` gets the record's partition, unless the stream is
    /// to be repartitioned anyway.
    #[doc(hidden)]
    pub fn fill_null_keys(&self, fill: impl Fn(&V, Option<i32>) -> K + Send + Sync + 'static) -> Self {
        let stays = !self.is_key_changed;
        self.then("null keys", &[], move |cx, node, mut record| {
            if record.key.is_null() {
                record.key = fill(&record.value, stays.then_some(cx.partition));
            }
            cx.forward(node, record)
        })
    }
}
