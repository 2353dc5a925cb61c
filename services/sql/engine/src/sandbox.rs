//! Topics, a registry and persistent queries in memory. A write returns when every query has processed it.

mod running;
mod services;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_client_machine::{Position, partition_of_key};
use highwater_sql_syntax::{Error, Result, fail};
use highwater_streams_engine::{Query, RawRecord, Rows};

use self::running::Running;
use self::services::Memory;
use crate::repairs::NOTICES_TOPIC;
use crate::{
    Access, Catalog, Change, Feed, LogEntry, NewTopic, Platform, Polled, QueryStatus, Services, TopicInfo,
    dead_letter_topic,
};

const LOG_TOPIC: &str = "default_ksql_processing_log";
/// Queries that feed each other would go on for ever.
const RECORDS_MAX: usize = 1_000_000;

/// A [`Platform`] for tests. Its clock stands at zero, its random numbers repeat, and a push query ends with its
/// topics.
pub struct Sandbox {
    services: Services,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    catalog: Arc<Catalog>,
    topics: Topics,
    /// The topic, partition and offset of every record, in the order of their writing.
    written: Vec<Written>,
    queries: BTreeMap<String, Running>,
    /// The catalog changes of the last statement that had any.
    submitted: Vec<Change>,
    /// The messages of the queries that have stopped, until they are taken.
    stops: Vec<String>,
}

/// The records of each partition, by topic.
type Topics = BTreeMap<String, Vec<Vec<RawRecord>>>;
/// The topic, partition and offset of a record.
type Written = (String, usize, usize);

struct Snapshot(std::vec::IntoIter<Polled>);

impl Default for Sandbox {
    fn default() -> Self {
        let memory = Arc::new(Memory::default());
        let state = State {
            catalog: Arc::new(Catalog::new(LOG_TOPIC)),
            topics: [(LOG_TOPIC.to_owned(), vec![Vec::new()])].into(),
            ..State::default()
        };
        let services = Services { environment: memory.clone(), registry: memory, repairs: Arc::default() };
        Self { services, state: RefCell::new(state) }
    }
}

impl Sandbox {
    /// One that has a catalog, with empty topics.
    ///
    /// # Errors
    /// A query cannot start.
    pub fn with_catalog(catalog: Arc<Catalog>) -> Result<Self> {
        let sandbox = Self::default();
        let topics =
            catalog.sources.values().map(|source| (source.topic.clone(), vec![Vec::new(); source.partitions as usize]));
        sandbox.state.borrow_mut().topics.extend(topics);
        sandbox.follow(catalog).map(|()| sandbox)
    }

    /// Creates sandboxes on any thread that have its present catalog and records. Their queries are paused.
    pub fn copier(&self) -> impl Fn() -> Self + Send + Sync + use<> {
        let services = self.services.clone();
        let topics = self.state.borrow().topics.clone();
        let mut catalog = self.catalog();
        for query in Arc::make_mut(&mut catalog).queries.values_mut() {
            Arc::make_mut(query).is_paused = true;
        }

        move || {
            let state = State { catalog: Arc::clone(&catalog), topics: topics.clone(), ..State::default() };
            Self { services: services.clone(), state: RefCell::new(state) }
        }
    }

    /// The changes of the last statement that had any.
    pub fn submitted(&self) -> Vec<Change> {
        self.state.borrow().submitted.clone()
    }

    /// The messages of the queries that have stopped since the last call.
    pub fn take_stops(&self) -> Vec<String> {
        std::mem::take(&mut self.state.borrow_mut().stops)
    }

    fn follow(&self, catalog: Arc<Catalog>) -> Result<()> {
        let state = &mut *self.state.borrow_mut();
        state.queries.retain(|id, _| catalog.queries.contains_key(id));
        for (id, query) in &catalog.queries {
            match state.queries.get_mut(id) {
                Some(running) if running.query.plan == query.plan => running.adopt(query)?,
                old => {
                    let position = old.map_or(0, |old| old.position);
                    let running = Running::start(query, &self.services, &state.topics, &state.written[..position])?;
                    state.queries.insert(id.clone(), running);
                }
            }
        }
        state.catalog = catalog;
        state.run()
    }

    /// The records of a topic in the order of their writing.
    pub fn records(&self, topic: &str) -> Vec<RawRecord> {
        let state = self.state.borrow();
        let places = state.written.iter().filter(|(name, ..)| name == topic);
        places.map(|(_, partition, offset)| state.topics[topic][*partition][*offset].clone()).collect()
    }
}

impl State {
    fn append(&mut self, topic: &str, partition: Option<usize>, record: RawRecord) -> Result<()> {
        let Some(partitions) = self.topics.get_mut(topic) else { fail!("the topic {topic} does not exist") };
        let partition =
            partition.or(record.key.as_ref().map(|key| partition_of_key(key, partitions.len()) as usize)).unwrap_or(0);

        let offset = partitions[partition].len();
        partitions[partition].push(RawRecord { offset: offset as i64, ..record });
        self.written.push((topic.to_owned(), partition, offset));
        if self.written.len() > RECORDS_MAX { fail!("a test has at most {RECORDS_MAX} records") } else { Ok(()) }
    }

    fn log(&mut self, entries: Vec<LogEntry>) -> Result<()> {
        for entry in entries {
            self.append(LOG_TOPIC, None, RawRecord { value: Some(entry.to_json(0).into()), ..RawRecord::default() })?;
        }
        Ok(())
    }

    /// Lets the queries process all records, in the order of their writing.
    fn run(&mut self) -> Result<()> {
        loop {
            let is_active =
                |running: &&mut Running| running.stop.is_none() && !self.catalog.queries[&running.query.id].is_paused;
            let slowest = self.queries.values_mut().filter(is_active).min_by_key(|running| running.position);
            let Some(running) = slowest.filter(|running| running.position < self.written.len()) else { return Ok(()) };

            let sink = self.catalog.sources[&running.query.sink].topic.clone();
            let letters = dead_letter_topic(&running.query.id);
            let (mut outputs, entries) = running.advance(&self.topics, &self.written)?;
            if let Some((why, _)) = &running.stop {
                self.stops.push(format!("{}: {why}", running.query.id));
            }

            for record in outputs.remove(sink.as_str()).unwrap_or_default() {
                self.append(&sink, None, record)?;
            }
            for record in outputs.remove(letters.as_str()).unwrap_or_default() {
                self.topics.entry(letters.clone()).or_insert_with(|| vec![Vec::new()]);
                self.append(&letters, None, record)?;
            }
            self.log(entries)?;
        }
    }
}

impl Platform for Sandbox {
    fn services(&self) -> &Services {
        &self.services
    }

    fn has_wall_clock(&self) -> bool {
        false
    }

    fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.state.borrow().catalog)
    }

    fn submit(&self, _: u64, changes: Vec<Change>) -> Result<bool> {
        let mut catalog = self.catalog();
        self.state.borrow_mut().submitted.clone_from(&changes);
        Arc::make_mut(&mut catalog).apply(changes);
        self.follow(catalog).map(|()| true)
    }

    fn status(&self, query: &str) -> QueryStatus {
        self.state.borrow().queries.get(query).map(Running::status).unwrap_or_default()
    }

    fn look_up(&self, query: &str, lookup: &Query) -> Result<Rows> {
        self.state.borrow().queries[query].driver.query(lookup).map_err(Error::new)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        _ = self.state.borrow_mut().log(entries);
    }

    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
        let state = self.state.borrow();
        let wanted = state.topics.iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
        Ok(wanted
            .map(|(name, logs)| (name.clone(), TopicInfo { partitions: logs.len() as i32, replicas: 1 }))
            .collect())
    }

    /// The same as in the drivers of its queries.
    fn topic_id(&self, _: &str) -> Result<u128> {
        Ok(0)
    }

    fn validate_topic(&self, _: &NewTopic) -> Result<()> {
        Ok(())
    }

    fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        let partitions = vec![Vec::new(); topic.partitions.clamp(1, 1000) as usize];
        self.state.borrow_mut().topics.entry(topic.name.clone()).or_insert(partitions);
        Ok(())
    }

    fn delete_topic(&self, name: &str) -> Result<()> {
        let state = &mut *self.state.borrow_mut();
        state.topics.remove(name);

        // The entries stay, since queries have positions among them.
        for (topic, ..) in state.written.iter_mut().filter(|(topic, ..)| topic == name) {
            topic.clear();
        }
        Ok(())
    }

    fn authorize(&self, _: &str, _: Access) -> Result<()> {
        Ok(())
    }

    fn produce(&self, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()> {
        let state = &mut *self.state.borrow_mut();
        for (partition, record) in records {
            if topic == NOTICES_TOPIC {
                self.services.repairs.add(&record);
            }
            state.append(topic, Some(partition as usize), record)?;
            state.run()?;
        }
        Ok(())
    }

    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>> {
        let is_at = |record: &RawRecord| match at {
            Position::Earliest => true,
            Position::Latest => false,
            Position::Offset(offset) => record.offset >= offset.0,
            Position::Timestamp(time) => record.timestamp >= time.0,
        };
        let all = &self.state.borrow().topics[topic];
        let logs = partitions.iter().map(|partition| &all[*partition as usize]);
        Ok(logs.map(|log| log.iter().position(is_at).unwrap_or(log.len()) as i64).collect())
    }

    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>> {
        let topics = &self.state.borrow().topics;
        let rest = |(index, (topic, partition, start)): (usize, &(&str, i32, i64))| {
            let records = &topics[*topic][*partition as usize];
            Polled::Records(index, records[*start as usize..].to_vec(), records.len() as i64)
        };
        Ok(Box::new(Snapshot(starts.iter().enumerate().map(rest).collect::<Vec<_>>().into_iter())))
    }

    fn call_connect(&self, _: &str, _: &str, _: Option<&serde_json::Value>) -> Result<(u16, serde_json::Value)> {
        fail!("a test has no Connect")
    }

    fn sleep(&self, _: u64) {}
}

impl Feed for Snapshot {
    fn poll(&mut self) -> Result<Polled> {
        Ok(self.0.next().unwrap_or(Polled::End))
    }

    fn pause(&mut self, _: usize, _: bool) {}
}
