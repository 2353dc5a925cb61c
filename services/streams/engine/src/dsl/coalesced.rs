//! Keeps a table's updates in a cache, where a later one of the same key replaces them.

use std::time::Duration;

use highwater_serdes::Data;

use super::Table;
use super::table::Change;
use crate::cache::{Cache, Cached, encoded_len};
use crate::context::Context;
use crate::topology::NodeId;
use crate::{Record, Result};

/// The sum of a key's cached updates: the row before the first, and the row after the last.
#[derive(Clone)]
struct Update<V> {
    change: Change<V>,
    timestamp: i64,
    old_bytes: usize,
    new_bytes: usize,
}

impl<K: Data, V: Data> Table<K, V> {
    /// The same table with fewer updates: of those that a key gets between two commits, usually only the last is
    /// emitted, without headers. A row that comes and goes between them is not emitted at all.
    ///
    /// The test driver commits after each record, and so emits every update.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::Builder;
    /// # let builder = Builder::new();
    /// builder.stream::<String, i64>("orders").group_by_key().count("counts").coalesced().to("order-counts");
    /// # builder.build()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn coalesced(&self) -> Self {
        self.want_old_values();
        let changes = self.changes.then("coalesce", &[], coalesce);
        self.changes.builder.edit(changes.node, |node| node.timing.caches = true);
        Self { changes, ..self.clone() }
    }
}

impl<K: Data, V: Data> Cached<K> for Update<V> {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.old_bytes + self.new_bytes
    }

    fn flush(cache: Cache<K, Self>, cx: &mut Context<'_>, node: NodeId, start: Duration) -> Result<()> {
        let mut updates = cache.entries;
        updates.retain(|(_, update)| update.change.new.is_some() || update.change.old.is_some());
        // In this order, no update makes another one late.
        updates.sort_by_cached_key(|(_, update)| update.timestamp);

        let graph = cx.shared.graph;
        let may_be_late = graph.reached_from(node, None).iter().any(|next| graph.nodes[*next].goes_by_time(graph));
        for (key, update) in updates {
            let record = Record::new(key, update.change, update.timestamp);
            cx.flush_entry(node, record, |change| change.new.as_ref(), may_be_late, start)?;
        }
        Ok(())
    }
}

fn coalesce<K: Data, V: Data>(cx: &mut Context<'_>, node: NodeId, record: Record<K, Change<V>>) -> Result<()> {
    // An old version of a versioned table does not replace the current row.
    if !cx.may_cache(node) || !record.value.is_latest {
        return cx.forward(node, record);
    }
    let Record { key, value: change, timestamp } = record;
    let id = cx.bytes(&key)?;
    let scratch = &mut cx.out.scratch;
    let new_bytes = encoded_len(change.new.as_ref(), scratch)?;

    let mut cache = cx.state.caches.writer::<K, Update<V>>(node, cx.shared.settings.may_skip());
    if let Some((place, _)) = cache.find(&id) {
        cache.update(place, timestamp, |update| {
            update.change.new = change.new;
            update.timestamp = timestamp;
            update.new_bytes = new_bytes;
        });
    } else {
        let old_bytes = encoded_len(change.old.as_ref(), scratch)?;
        cache.push(&id, key, Update { change, timestamp, old_bytes, new_bytes }, timestamp);
    }
    Ok(())
}
