//! Shows SQL in which partitions the producers of a topic have put their keys.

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
