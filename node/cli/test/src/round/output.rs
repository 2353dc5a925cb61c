//! Selects the records of a round that are judged.

use std::collections::BTreeSet;

use super::Round;
use crate::Result;
use crate::judge::{Output, OutputRecord, Reference};
use crate::topics::PartitionLog;

impl Round<'_> {
    pub(super) async fn note_startup_records(&mut self) -> Result<()> {
        if !self.has_written() {
            return Ok(());
        }
        self.standing().await?;
        let written = self.output(&BTreeSet::new()).topics.into_values().flatten();
        self.startup_records = written.map(|record| record.text).collect();

        // One that came too late to be left out of the reference would otherwise be missing here.
        for record in self.plan.reference.iter().flat_map(|reference| reference.output.topics.values().flatten()) {
            self.startup_records.remove(&record.text);
        }
        Ok(())
    }

    /// `tables` are the topics of which only each key's last value counts.
    pub(super) fn output(&self, tables: &BTreeSet<String>) -> Output {
        if self.plan.args.check_only {
            return Output::default();
        }

        let mut output = Output { dead_letters: self.rejected_records(), ..Output::default() };
        for ((topic, _), log) in &self.topics.partitions {
            let records = self.results_in(log, tables.contains(topic));
            if self.plan.args.dead_letters.contains(topic) {
                output.dead_letters.extend(records.into_iter().map(|record| record.text));
            } else if self.is_compared(topic) && !records.is_empty() {
                output.topics.entry(topic.clone()).or_default().extend(records);
            }
        }
        output
    }

    pub(super) fn is_compared(&self, topic: &String) -> bool {
        let args = self.plan.args;
        if !args.output.is_empty() {
            return args.output.contains(topic);
        }
        let is_internal = topic.ends_with("-changelog") || self.shared.traffic.borrow().groups.reads(topic);
        !is_internal && !args.is_input(topic) && !args.check_only
    }

    pub(super) async fn as_reference(&mut self) -> Result<Reference> {
        let mut tables = BTreeSet::new();
        for topic in self.output(&BTreeSet::new()).topics.into_keys() {
            let is_meant_as_table = self.shared.traffic.borrow().habits.compacted_topics.contains(&topic);
            if is_meant_as_table
                || self.plan.args.last_value.contains(&topic)
                || self.admin.is_compacted(&topic).await?
            {
                tables.insert(topic);
            }
        }
        let output = self.output(&tables);

        let traffic = self.shared.traffic.borrow();
        let written = || traffic.habits.written_topics.iter().cloned();
        let stages: Vec<_> = written().filter(|topic| traffic.groups.reads(topic)).collect();
        let has_results =
            |topic: &String| output.topics.contains_key(topic) || self.plan.args.dead_letters.contains(topic);
        let targets = written().filter(|topic| has_results(topic) || stages.contains(topic)).collect();
        Ok(Reference { output, tables, targets, stages })
    }

    /// Leaves out the startup records, except those that overwrite a result in a table.
    fn results_in(&self, log: &PartitionLog, is_table: bool) -> Vec<OutputRecord> {
        let mut keys_with_results = BTreeSet::new();
        let mut results = Vec::new();
        for record in log.records.values() {
            let overwrites_result = is_table && keys_with_results.contains(&record.key);
            if overwrites_result || !self.startup_records.contains(&record.text) {
                keys_with_results.insert(&record.key);
                results.push(record.clone());
            }
        }
        results
    }

    /// The records that share consumers have rejected, in the input and in the topics of later stages.
    fn rejected_records(&self) -> Vec<String> {
        let rejections = &self.shared.traffic.borrow().rejections;
        let of_input =
            self.feeder.written().filter(|(record, offset)| rejections.contains(&(record.partition.clone(), *offset)));
        let mut rejected: Vec<_> = of_input.map(|(record, _)| record.value.clone()).collect();

        for (partition, offset) in rejections.iter().filter(|((topic, _), _)| !self.plan.args.is_input(topic)) {
            let record = self.topics.partitions.get(partition).and_then(|log| log.records.get(offset));
            rejected.extend(record.map(|record| record.text.clone()));
        }
        rejected
    }
}
