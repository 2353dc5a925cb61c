//! Shows SQL in which partitions the producers of a topic have put their keys.

use highwater_serdes::Data;

use super::Stream;

impl<K: Clone + 'static, V: Clone + 'static> Stream<K, V> {
    /// Calls a function with each key, its partition, and the number of partitions that `topic` has at present. The
    /// stream must come from that topic without a repartition.
    #[doc(hidden)]
    pub fn peek_placement(&self, topic: &str, look: impl Fn(&K, i32, i32) + Send + Sync + 'static) -> Self {
        let topic = self.builder.external(topic);
        self.then("placement", &[], move |cx, node, record| {
            look(&record.key, cx.partition, cx.shared.layout.partitions[topic]);
            cx.forward(node, record)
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
