//! A persistent query of a sandbox.
//!
//! A driver can neither hand over its stores nor roll them back. So a new version of a query, and one that has stopped,
//! processes its earlier records again, and what it writes meanwhile is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::{self as streams, Culprit, Policy, RawRecord, TestDriver};

use super::{Topics, Written};
use crate::repairs::NOTICES_TOPIC;
use crate::{ErrorHandling, LogEntry, Observer, PersistentQuery, QueryState, QueryStatus, Services, dead_letter_topic};

/// The records that a query has written, by topic.
type Outputs = BTreeMap<Arc<str>, Vec<RawRecord>>;

pub(super) struct Running {
    pub query: Arc<PersistentQuery>,
    pub driver: TestDriver,
    /// The index of the next record to process, among all that were written.
    pub position: usize,
    /// Why it has stopped, and before what, if skipping that would help.
    pub stop: Option<(String, Option<Culprit>)>,
    observer: Arc<Observer>,
    services: Services,
}

impl Running {
    /// A query that has `processed` some records already.
    pub fn start(
        query: &Arc<PersistentQuery>,
        services: &Services,
        topics: &Topics,
        processed: &[Written],
    ) -> Result<Self> {
        let (topology, observer) = query.plan()?.topology(&query.id, services, None)?;
        let partitions = |topic: &str| topics.get(topic).map_or(1, |partitions| partitions.len() as i32);
        let mut driver = crate::push::driver(&topology, &query.id, partitions)?;

        let settings = driver.settings_mut();
        settings.dead_letter_topic = Some(dead_letter_topic(&query.id).into());
        settings.on_unreadable = Policy::Skip;
        settings.on_failure = Policy::Skip;
        for place in processed {
            process(&mut driver, topics, place).map_err(Error::new)?;
        }
        observer.summarize(&driver.stats());
        observer.take_entries();

        let position = processed.len();
        let services = services.clone();
        let mut running = Self { query: Arc::clone(query), driver, position, stop: None, observer, services };
        running.set_handlers()?;
        Ok(running)
    }

    /// Takes a version of the query with the same plan. If that differs, it tries again after a stop.
    pub fn adopt(&mut self, query: &Arc<PersistentQuery>) -> Result<()> {
        if self.query != *query {
            self.query = Arc::clone(query);
            self.stop = None;
        }
        self.set_handlers()
    }

    /// Processes the next record, or stops before it. Also returns the entries for the processing log.
    pub fn advance(&mut self, topics: &Topics, written: &[Written]) -> Result<(Outputs, Vec<LogEntry>)> {
        let place @ (topic, ..) = &written[self.position];
        let repaired = if topic == NOTICES_TOPIC { self.driver.apply_repairs() } else { Ok(()) };
        let error = match repaired.and_then(|()| process(&mut self.driver, topics, place)) {
            Ok(outputs) => {
                self.position += 1;
                self.observer.summarize(&self.driver.stats());
                return Ok((outputs, self.observer.take_entries()));
            }
            Err(error) => error,
        };
        let culprit = error.culprit().cloned();
        if culprit.is_none() && error.fault().is_none() {
            return Err(Error::new(error));
        }

        let why = self.query.explain_failure(&error, &self.query.id);
        let mut entries = self.observer.take_entries();
        entries.push(LogEntry::failure(&self.query.id, &why));

        *self = Self::start(&self.query, &self.services, topics, &written[..self.position])?;
        self.stop = Some((why, culprit));
        Ok((Outputs::new(), entries))
    }

    pub fn status(&self) -> QueryStatus {
        let (why, culprit) = self.stop.clone().unzip();
        QueryStatus {
            state: why.map_or(QueryState::Running, QueryState::Failed),
            culprit: culprit.flatten(),
            counts: self.observer.counts(&self.driver.stats()),
            ..QueryStatus::default()
        }
    }

    fn set_handlers(&mut self) -> Result<()> {
        let settings = self.driver.settings_mut();
        settings.on_unreadable = Policy::Fail;
        settings.on_failure = Policy::Fail;
        settings.skipped_records.clone_from(&self.query.skipped_records);
        ErrorHandling::parse(&self.query.properties)?.apply(settings);
        Ok(())
    }
}

fn process(driver: &mut TestDriver, topics: &Topics, (topic, partition, offset): &Written) -> streams::Result<Outputs> {
    if let Some(record) = topics.get(topic).and_then(|partitions| partitions.get(*partition)?.get(*offset)) {
        driver.append(topic, Some(*partition as i32), record.clone())?;
        driver.run()?;
    }
    Ok(driver.read_all())
}
