//! Stores the choices for a queries file in a topic with one partition.
//!
//! The first record of a key counts, so servers that start at once agree. The topic is therefore not compacted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_client_machine::Position;
use highwater_sql_engine::{FileChoices, NewTopic, Platform as _, Polled, Result};
use highwater_sql_syntax::fail;
use highwater_streams_engine::RawRecord;

use super::{Brokers, groups};

const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The topic, and what has been read of it.
pub(crate) struct ChoiceLog {
    brokers: Brokers,
    service_id: String,
    topic: String,
    choices: RefCell<BTreeMap<String, String>>,
    /// The next offset to read.
    position: Cell<i64>,
}

impl ChoiceLog {
    /// Creates the topic, unless it exists.
    pub fn open(brokers: Brokers, service_id: &str, replicas: Option<i32>) -> Result<Self> {
        let topic = highwater_sql_cluster::choices_topic(service_id);
        if brokers.topics(Some(&topic))?.is_empty() {
            let configs = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
            let configs = configs.map(|(key, value)| (key, value.to_owned())).into();
            brokers.create_topic(&NewTopic { name: topic.clone(), partitions: 1, replicas, configs })?;
        }

        Ok(Self {
            brokers,
            service_id: service_id.to_owned(),
            topic,
            choices: RefCell::default(),
            position: Cell::new(0),
        })
    }

    fn read_to_end(&self) -> Result<()> {
        let end = self.brokers.offsets(&self.topic, &[0], Position::Latest)?[0];
        if self.position.get() >= end {
            return Ok(());
        }

        let started_at = Instant::now();
        let mut feed = self.brokers.consume(&[(self.topic.as_str(), 0, self.position.get())])?;
        while self.position.get() < end {
            if started_at.elapsed() > READ_TIMEOUT {
                fail!("cannot read the topic {} within {} s", self.topic, READ_TIMEOUT.as_secs());
            }
            let Polled::Records(_, records, next) = feed.poll()? else { continue };

            for record in records {
                let key = text(record.key.as_deref());
                self.choices.borrow_mut().entry(key).or_insert_with(|| text(record.value.as_deref()));
            }
            self.position.set(next);
        }
        Ok(())
    }
}

impl FileChoices for ChoiceLog {
    fn find(&self, key: &str) -> Result<Option<String>> {
        let is_known = self.choices.borrow().contains_key(key);
        if !is_known {
            self.read_to_end()?;
        }
        Ok(self.choices.borrow().get(key).cloned())
    }

    fn choose(&self, key: &str, proposal: &str) -> Result<String> {
        let record = RawRecord {
            timestamp: self.brokers.services().environment.now_ms(),
            key: Some(key.to_owned().into()),
            value: Some(proposal.to_owned().into()),
            ..RawRecord::default()
        };
        self.brokers.produce(&self.topic, vec![(0, record)])?;

        let Some(chosen) = self.find(key)? else { fail!("the topic {} has lost a record; start again", self.topic) };
        Ok(chosen)
    }

    /// A query with state creates its checkpoint log before it runs, and that outlasts its offsets.
    fn has_started(&self, query: &str) -> Result<bool> {
        let application = highwater_sql_cluster::application(&self.service_id, query);
        let has_log = !self.brokers.topics(Some(&format!("{application}-task-checkpoints")))?.is_empty();
        Ok(has_log || groups::has_offsets(&self.brokers, &application)?)
    }
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}
