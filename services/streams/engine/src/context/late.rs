//! What happens to a record that comes too late for an operator: it becomes a dead letter in the same transaction.
//!
//! Operators only note the lateness. The letter is written when the unit of failure ends, so it has the input record or
//! the result that was late, and not the record that has moved the time. A unit has at most one letter.

use highwater_wire::records::Record as Fetched;

use super::Context;
use super::failure::{Subject, error_header};
use crate::error::fail;
use crate::settings::Policy;
use crate::topology::{NodeId, TopicId};
use crate::{Bug, DropReason, Error, Result};

/// For SQL: makes a dead letter readable that has a repartition's record, for lack of a source record.
pub trait LetterFormat: Send + Sync {
    /// The value of a record's dead letter, which then has no key. With `None` the letter has the record's
    /// bytes. The name is that of `Stream::repartition`; the sides of a join are `NAME-left` and `NAME-right`.
    fn value_of(&self, repartition: &str, record: &Fetched) -> Option<Vec<u8>>;
}

/// Why the current unit of failure needs a dead letter.
#[derive(Clone, Copy)]
pub(crate) struct Lateness {
    /// The first operator for which it was late.
    node: NodeId,
    /// Its timestamp there.
    pub time: i64,
    /// More than one for a partial aggregate.
    records: usize,
}

impl Context<'_> {
    /// Notes that the current record is late for an operator, and counts it.
    pub fn drop_as_late(&mut self, node: NodeId, time: i64) -> Result<()> {
        self.drop_all_as_late(node, time, 1)
    }

    /// The same for a partial aggregate of this many records.
    pub fn drop_all_as_late(&mut self, node: NodeId, time: i64, records: usize) -> Result<()> {
        self.out.lateness.get_or_insert(Lateness { node, time, records });
        for _ in 0..records {
            self.drop_record(node, DropReason::Late)?;
        }
        Ok(())
    }

    /// Whether the application has chosen the results of Kafka Streams for late records, even where they may be wrong.
    pub fn skips_late(&self) -> bool {
        self.shared.settings.on_late == Policy::Skip
    }

    /// Passes a late record to its handler. `topic` is `None` for a result, and `record` if its bytes are unknown.
    #[cold]
    pub(super) fn handle_late(
        &mut self,
        Lateness { node, time, records }: Lateness,
        topic: Option<TopicId>,
        record: Option<&Fetched>,
    ) -> Result<()> {
        let settings = self.shared.settings;
        if self.skips_late() || settings.has(Bug::LateDropped) {
            return Ok(());
        }

        let operator = &self.shared.graph.nodes[node].name;
        let Some(record) = record else {
            fail!(
                Topology,
                "a punctuation uses the timestamp {time}, which is late for {operator}, and has no record for a dead \
                 letter: lengthen the retention or the grace period, or set late.record.handler=skip"
            );
        };

        let subject = Subject { node, topic, record };
        let what = if topic.is_some() { self.describe(subject) } else { "a result".to_owned() };
        let message = format!("{what}: its timestamp {time} is late for {operator}");
        if settings.on_late == Policy::Fail || settings.dead_letter_topic.is_none() {
            let error = Error::record(format_args!("{message}; lengthen its grace period or its time to live"));
            return Err(error.caused_by(self.culprit(subject)));
        }

        let headers = vec![error_header("timestamp", &record.timestamp), error_header("records", &records)];
        self.keep_as_dead_letter(subject, DropReason::Late, &message, headers)
    }
}

#[cfg(test)]
mod tests;
