//! Joins of two tables by a foreign key (KIP-213).
//!
//! A left row subscribes at the partition of its foreign key, with a hash of its value. That partition responds with the
//! right row, then and whenever that changes. A response whose hash is no longer the left row's is dropped, since a later
//! one is on its way. Every change is therefore responded to, even without a right row: it may stand
//! for a deletion whose response was dropped. Subscriptions and responses have Java's bytes.

mod messages;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use highwater_serdes::{Data, Form, Topic};

use self::messages::{Instruction, Response, RowHash, Subscription};
use super::table::{Change, Lookup};
use super::{Stream, Table, table};
use crate::context::Context;
use crate::state::{Shape, end_of_prefix, join, key_prefix, split_stamp};
use crate::topology::{StoreId, TopicId};
use crate::{Record, Result};

#[derive(Clone, Copy, PartialEq, Eq)]
enum JoinKind {
    Inner,
    Left,
}

/// The left table's side, which turns its changes into subscriptions.
struct Subscriber<F, S> {
    kind: JoinKind,
    foreign_key: S,
    topic: TopicId,
    format: Topic<Option<F>, Subscription>,
}

/// The right table's side, which stores the subscriptions and responds to them.
#[derive(Clone)]
struct Responder<F, R> {
    rows: Lookup<F, R>,
    /// Its keys are the foreign key and then the left row's key.
    subscriptions: StoreId,
    topic: TopicId,
    format: Topic<Vec<u8>, Response<R>>,
}

impl<K: Data, V: Data> Table<K, V> {
    /// Joins each row with the row of another table that its foreign key names. A change on either side updates the result,
    /// which is in a store of this name. The tables need not be co-partitioned.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let plans = builder.table::<String, String>("plans");
    /// let prices = builder.table::<String, i64>("prices");
    /// plans.join_on("fees", &prices, |_, plan| Some(plan.clone()), |_, price| price);
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("prices", "basic", 500_i64, 0)?;
    /// driver.pipe("plans", "ann", "basic", 1)?;
    /// // A new price reaches every customer with that plan.
    /// driver.pipe("prices", "basic", 600_i64, 2)?;
    /// assert_eq!(driver.get("fees", &"ann".to_owned())?, Some(600_i64));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn join_on<F: Data, R: Data, W: Data>(
        &self,
        name: &str,
        other: &Table<F, R>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(V, R) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        let responses = respond(name, &self.subscribe(name, JoinKind::Inner, foreign_key), other);
        // A filter passes on no deletion of a row that was not there.
        self.resolve(name, &responses, move |left, right| Some(join(left, right?))).filter(|_, _| true)
    }

    /// Like [`join_on`](Self::join_on), and keeps the rows without a partner.
    pub fn left_join_on<F: Data, R: Data, W: Data>(
        &self,
        name: &str,
        other: &Table<F, R>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(V, Option<R>) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        let responses = respond(name, &self.subscribe(name, JoinKind::Left, foreign_key), other);
        self.resolve(name, &responses, move |left, right| Some(join(left, right)))
    }

    fn subscribe<F: Data>(
        &self,
        name: &str,
        kind: JoinKind,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Send + Sync + 'static,
    ) -> Stream<Option<F>, Subscription> {
        self.want_old_values();
        let builder = &self.changes.builder;
        let topic = builder.internal(format!("{name}-subscription-registration-topic"), None);

        let subscriber = Subscriber { kind, foreign_key, topic, format: Topic::internal() };
        self.changes.sink(topic, &[], move |cx, _, record| {
            if !record.value.is_latest {
                return Ok(());
            }
            subscriber.handle_change(cx, record)
        });
        builder.source(topic, Topic::internal(), false)
    }

    fn resolve<R: Data, W: Data>(
        &self,
        name: &str,
        responses: &Stream<K, Response<R>>,
        join: impl Fn(V, Option<R>) -> Option<W> + Send + Sync + 'static,
    ) -> Table<K, W> {
        let lookup = Arc::clone(&self.lookup);
        let row_store = self.row_store;
        let results = responses.then(&format!("join {name}"), &self.stores, move |cx, node, record| {
            let Record { key, value: response, timestamp } = record;
            let left = lookup(cx, &key, None)?.map(|(row, _)| row);
            let is_current = match (&left, response.hash) {
                (Some(row), Some(hash)) => has_hash(cx, row_store, &key, row, hash)?,
                (row, hash) => row.is_none() && hash.is_none(),
            };
            if !is_current {
                return Ok(());
            }

            let joined = left.and_then(|left| join(left, response.right));
            cx.forward(node, Record::new(key, joined, timestamp))
        });
        table::stored(&results, name)
    }
}

impl<F: Data, S> Subscriber<F, S> {
    fn handle_change<K: Data, V: Data>(&self, cx: &mut Context<'_>, record: Record<K, Change<V>>) -> Result<()>
    where
        S: Fn(&K, &V) -> Option<F>,
    {
        let Record { key, value: change, timestamp } = record;
        if change.new.is_none() && change.old.is_none() {
            return Ok(());
        }

        let select = |row: &V| (self.foreign_key)(&key, row).filter(|foreign_key| !foreign_key.is_null());
        let new = change.new.as_ref().and_then(select);
        let old = cx.of_old_row(|| change.old.as_ref().and_then(select));
        let has_moved = old.is_some() && (new.is_none() || cx.bytes(&new)? != cx.bytes(&old)?);

        let hash = match &change.new {
            Some(row) => Some(RowHash::of(&cx.canonical_bytes(row)?)),
            None => None,
        };
        let key = cx.bytes(&key)?;
        // Without a foreign key, a subscription goes to any partition, only to be responded to.
        let mut send = |foreign_key, instruction| {
            let subscription = Subscription { instruction, hash, key: key.to_vec(), partition: cx.partition };
            cx.emit(self.topic, &self.format, &Record::new(foreign_key, subscription, timestamp))
        };

        if self.kind == JoinKind::Inner && new.is_none() {
            return send(old, Instruction::UnsubscribeAndRespond);
        }
        if has_moved {
            send(old, Instruction::Unsubscribe)?;
        }
        send(new, Instruction::Subscribe)
    }
}

impl<F: Data, R: Data> Responder<F, R> {
    fn handle_subscription(&self, cx: &mut Context<'_>, record: Record<Option<F>, Subscription>) -> Result<()> {
        let Record { key: foreign_key, value: subscription, timestamp } = record;
        let mut found = None;
        if let Some(foreign_key) = &foreign_key {
            let store_key = join(&[&key_prefix(&cx.bytes(foreign_key)?), &subscription.key]);
            let kept = (subscription.instruction == Instruction::Subscribe).then_some(&subscription);
            cx.put(self.subscriptions, store_key, kept, timestamp)?;
            found = (self.rows)(cx, foreign_key, None)?;
        }

        let (row, row_time) = found.unzip();
        let timestamp = timestamp.max(row_time.unwrap_or(0));
        match subscription.instruction {
            Instruction::Unsubscribe => Ok(()),
            Instruction::UnsubscribeAndRespond => self.send(cx, subscription, None, timestamp),
            Instruction::Subscribe => self.send(cx, subscription, row, timestamp),
        }
    }

    fn handle_change(&self, cx: &mut Context<'_>, record: &Record<F, Change<R>>) -> Result<()> {
        let prefix = key_prefix(&cx.bytes(&record.key)?);
        let end = end_of_prefix(&prefix);
        for (_, stamped) in cx.state.scan(self.subscriptions, (&prefix, end.as_deref()), usize::MAX)? {
            let (subscription, _) = cx.unstamp(self.subscriptions, &stamped)?;
            self.send(cx, subscription, record.value.new.clone(), record.timestamp)?;
        }
        Ok(())
    }

    /// Sends a response to the left row's own partition, whatever partitioner has put the row there.
    fn send(&self, cx: &mut Context<'_>, to: Subscription, right: Option<R>, timestamp: i64) -> Result<()> {
        let layout = cx.shared.layout;
        let record = Record::new(to.key, Response { hash: to.hash, right }, timestamp);
        let partition = to.partition.rem_euclid(layout.partitions[self.topic]);
        cx.emit_to(&layout.names[self.topic], &self.format, &record, |_| Some(partition))
    }
}

/// Adds the operators of the right table's side, and returns their responses.
fn respond<K: Data, F: Data, R: Data>(
    name: &str,
    subscriptions: &Stream<Option<F>, Subscription>,
    right: &Table<F, R>,
) -> Stream<K, Response<R>> {
    let builder = &subscriptions.builder;
    builder.assert_same(&right.changes.builder);
    right.want_old_values();

    let store = builder.store(&format!("{name}-subscription-store"), Shape::Plain, "subscriptions");
    let topic = builder.internal(format!("{name}-subscription-response-topic"), None);
    let responder =
        Responder { rows: Arc::clone(&right.lookup), subscriptions: store, topic, format: Topic::internal() };

    let stores = [&right.stores[..], &[store]].concat();
    subscriptions.sink(topic, &stores, {
        let responder = responder.clone();
        move |cx, _, record| responder.handle_subscription(cx, record)
    });
    right.changes.sink(topic, &[store], move |cx, _, record| {
        if !record.value.is_latest {
            return Ok(());
        }
        responder.handle_change(cx, &record)
    });
    builder.source(topic, Topic::internal(), false)
}

/// Whether a left row is the one that has subscribed with this hash.
fn has_hash<K: Data, V: Data>(
    cx: &mut Context<'_>,
    row_store: Option<StoreId>,
    key: &K,
    row: &V,
    hash: RowHash,
) -> Result<bool> {
    if RowHash::of(&cx.canonical_bytes(row)?) == hash {
        return Ok(true);
    }

    // An encoding that is not canonical, an application's own or an earlier release's, has hashed the bytes that it stored.
    if let Some(store) = row_store {
        let key = cx.bytes(key)?;
        let stamped = cx.state.get(store, &key)?.expect("the row was found in this store");
        let (_, stored) = split_stamp(&stamped);
        return Ok(RowHash::of(stored) == hash);
    }

    // A computed row has no stored bytes, so those of an earlier release are computed too.
    let mut legacy = Vec::new();
    Ok(row.encode_in_form(Form::Legacy, &mut legacy).is_ok() && RowHash::of(&legacy) == hash)
}
