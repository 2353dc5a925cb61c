//! The processing log for a caller who may not read its topic: the server reads it, and passes on the caller's rows.

use highwater_sql_engine::{Access, Authority as _, Feed, LogEntry, Owner, Permission, Platform as _, Polled, Result};

use super::Brokers;

struct OwnRows<'a> {
    caller: Owner,
    feed: Box<dyn Feed + 'a>,
}

impl Brokers {
    /// Who looks up the partitions and offsets of a topic.
    pub(super) fn describer_of(&self, topic: &str) -> &Self {
        if self.is_shared_log(topic) { self.as_server() } else { self }
    }

    /// `None` if the caller must fetch these partitions itself.
    pub(super) fn consume_own_rows(&self, starts: &[(&str, i32, i64)]) -> Result<Option<Box<dyn Feed + '_>>> {
        let Some(&(log, ..)) = starts.iter().find(|(topic, ..)| self.is_shared_log(topic)) else { return Ok(None) };
        if self.is_granted(Access::Read, log)? {
            return Ok(None);
        }

        // The server's credentials must fetch nothing else.
        if starts.iter().any(|(topic, ..)| *topic != log) {
            return Err(Permission::Topic(Access::Read, log.to_owned()).denial());
        }
        let feed = self.as_server().consume(starts)?;
        Ok(Some(Box::new(OwnRows { caller: self.caller(), feed })))
    }

    fn is_shared_log(&self, topic: &str) -> bool {
        self.identity.is_identified
            && self.cluster.service_id().is_some_and(|id| highwater_sql_cluster::log_topic(id) == topic)
    }
}

impl Feed for OwnRows<'_> {
    fn poll(&mut self) -> Result<Polled> {
        let mut polled = self.feed.poll()?;
        if let Polled::Records(_, records, _) = &mut polled {
            let header = LogEntry::header(&self.caller);
            records.retain(|record| record.headers.contains(&header));
        }
        Ok(polled)
    }

    fn pause(&mut self, index: usize, is_paused: bool) {
        self.feed.pause(index, is_paused);
    }
}
