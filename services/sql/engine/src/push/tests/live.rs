//! A platform whose clock runs, and whose producers write while a push query reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use highwater_client_machine::Position;
use highwater_sql_syntax::{Result, fail, split};
use highwater_streams_engine::{Query, RawRecord, Rows as StoredRows};

use crate::fixture::{Fixture, Rows};
use crate::{
    Access, Catalog, Change, Environment, Feed, LogEntry, NewTopic, Platform, Polled, QueryStatus, Services, TopicInfo,
};

/// The wall clock at the query's start. All other times of a test count from here.
const START_MS: i64 = 1_800_000_000_000;
const POLL_MS: i64 = 100;
const CLIENT_LEFT: &str = "the client has left";

/// Has the streams `s` and `one` with two partitions and one, and the table `t`. All have the key `k` and the value `g`.
pub(super) struct Live {
    fixture: Fixture,
    services: Services,
    clock: Arc<Clock>,
    /// In the order of their writing.
    writes: Vec<Write>,
    duration_ms: i64,
}

#[derive(Clone)]
pub(super) struct Write {
    pub topic: &'static str,
    pub partition: i32,
    pub key: String,
    pub value: &'static str,
    pub timestamp: i64,
    pub written_at: i64,
    pub committed_at: i64,
}

#[derive(Default)]
struct Clock(AtomicI64);

struct LiveFeed<'a> {
    live: &'a Live,
    /// The topic, the partition and the next offset.
    positions: Vec<(String, i32, i64)>,
    paused: Vec<bool>,
}

impl Write {
    /// One without a transaction, from a producer whose clock is right.
    pub fn at(time: i64, topic: &'static str, partition: i32, value: &'static str) -> Self {
        Self { topic, partition, key: "k".to_owned(), value, timestamp: time, written_at: time, committed_at: time }
    }

    fn record(&self, offset: i64) -> RawRecord {
        let key = Some(self.key.clone().into());
        let value = Some(format!(r#"{{"g":"{}"}}"#, self.value).into());
        RawRecord { offset, timestamp: START_MS + self.timestamp, key, value, headers: Vec::new() }
    }
}

impl Live {
    /// The rows that a client gets before it leaves. Panics if the query ends earlier.
    pub fn rows(query: &str, mut writes: Vec<Write>, duration_ms: i64) -> Vec<String> {
        let mut fixture = Fixture::default();
        fixture.run(
            "CREATE STREAM s (k STRING KEY, g STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);
             CREATE STREAM one (k STRING KEY, g STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t (k STRING PRIMARY KEY, g STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);",
        );
        writes.sort_by_key(|write| write.written_at);

        let clock = Arc::new(Clock::default());
        let services = Services { environment: clock.clone(), ..fixture.sandbox.services().clone() };
        let live = Self { fixture, services, clock, writes, duration_ms };

        let mut output = Rows::default();
        let outcome = Fixture::default().session.execute(&live, split(query).unwrap()[0], &[], &mut output);
        let message = outcome.unwrap_err().message;
        assert!(message.contains(CLIENT_LEFT), "{message}");
        output.rows
    }

    fn elapsed_ms(&self) -> i64 {
        self.clock.0.load(Ordering::Relaxed)
    }

    fn written(&self, topic: &str, partition: i32) -> Vec<&Write> {
        let in_partition = self.writes.iter().filter(|write| write.topic == topic && write.partition == partition);
        in_partition.filter(|write| write.written_at <= self.elapsed_ms()).collect()
    }

    fn committed(&self, topic: &str, partition: i32) -> Vec<RawRecord> {
        let stable =
            self.written(topic, partition).into_iter().take_while(|write| write.committed_at <= self.elapsed_ms());
        stable.zip(0..).map(|(write, offset)| write.record(offset)).collect()
    }
}

impl Platform for Live {
    fn services(&self) -> &Services {
        &self.services
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.fixture.sandbox.catalog()
    }

    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool> {
        self.fixture.sandbox.submit(sequence, changes)
    }

    fn status(&self, query: &str) -> QueryStatus {
        self.fixture.sandbox.status(query)
    }

    fn look_up(&self, query: &str, lookup: &Query) -> Result<StoredRows> {
        self.fixture.sandbox.look_up(query, lookup)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        self.fixture.sandbox.log(entries);
    }

    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
        self.fixture.sandbox.topics(only)
    }

    fn topic_id(&self, _: &str) -> Result<u128> {
        Ok(0)
    }

    fn validate_topic(&self, topic: &NewTopic) -> Result<()> {
        self.fixture.sandbox.validate_topic(topic)
    }

    fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        self.fixture.sandbox.create_topic(topic)
    }

    fn delete_topic(&self, name: &str) -> Result<()> {
        self.fixture.sandbox.delete_topic(name)
    }

    fn authorize(&self, topic: &str, access: Access) -> Result<()> {
        self.fixture.sandbox.authorize(topic, access)
    }

    fn produce(&self, topic: &str, _: Vec<(i32, RawRecord)>) -> Result<()> {
        fail!("a push query does not write {topic}")
    }

    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>> {
        let offset = |partition: &i32| if at == Position::Latest { self.committed(topic, *partition).len() } else { 0 };
        Ok(partitions.iter().map(|partition| offset(partition) as i64).collect())
    }

    fn high_watermarks(&self, topic: &str, partitions: &[i32]) -> Result<Vec<i64>> {
        Ok(partitions.iter().map(|partition| self.written(topic, *partition).len() as i64).collect())
    }

    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>> {
        let positions = starts.iter().map(|&(topic, partition, next)| (topic.to_owned(), partition, next)).collect();
        Ok(Box::new(LiveFeed { live: self, positions, paused: vec![false; starts.len()] }))
    }

    fn call_connect(
        &self,
        method: &str,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<(u16, serde_json::Value)> {
        self.fixture.sandbox.call_connect(method, path, body)
    }

    fn sleep(&self, ms: u64) {
        self.clock.0.fetch_add(ms.cast_signed(), Ordering::Relaxed);
    }
}

impl Feed for LiveFeed<'_> {
    fn poll(&mut self) -> Result<Polled> {
        for (index, (topic, partition, next)) in self.positions.iter_mut().enumerate() {
            let records = self.live.committed(topic, *partition).split_off(*next as usize);
            if !self.paused[index] && !records.is_empty() {
                *next += records.len() as i64;
                return Ok(Polled::Records(index, records, *next));
            }
        }

        if self.live.elapsed_ms() >= self.live.duration_ms {
            fail!("{CLIENT_LEFT}");
        }
        self.live.clock.0.fetch_add(POLL_MS, Ordering::Relaxed);
        Ok(Polled::Idle)
    }

    fn pause(&mut self, index: usize, is_paused: bool) {
        self.paused[index] = is_paused;
    }
}

impl Environment for Clock {
    fn now_ms(&self) -> i64 {
        START_MS + self.0.load(Ordering::Relaxed)
    }

    fn random(&self) -> u64 {
        0
    }
}
