//! The remedies of Streams, as statements that a user of SQL can run.
//!
//! An error of Streams may name a *fault*, which is what has gone wrong, and a *remedy*, which is how to recover.

use highwater_sql_syntax::Quoted;
use highwater_streams_engine::{Culprit, Error, Fault, RecordPlace, Remedy};

use super::PersistentQuery;
use crate::partitioning::REPARTITION_PROPERTY;

/// For a query that an edit of its queries file has stopped.
pub(crate) const REVERT_ADVICE: &str =
    "in the queries file, restore its statement, or give the new one another name and topic";

impl PersistentQuery {
    /// The message for an error that has ended this query, with what a user of SQL can do about it.
    /// `group` is the query's consumer group.
    pub fn explain_failure(&self, error: &Error, group: &str) -> String {
        if let Some(culprit) = error.culprit() {
            let stop = self.explain_stop(culprit, error.problem());
            return match error.fault().zip(error.remedy()) {
                Some((fault, remedy)) => format!("{stop} To keep such records, {}", self.advice(fault, remedy, group)),
                None => stop,
            };
        }
        match error.fault().zip(error.remedy()) {
            Some((fault, remedy)) => format!("{}: {}", error.problem(), self.advice(fault, remedy, group)),
            None => error.to_string(),
        }
    }

    /// The message for a stop. `problem` names the record and the cause.
    pub(crate) fn explain_stop(&self, culprit: &Culprit, problem: &str) -> String {
        let for_all = self.way_on(&Culprit::Result);
        let for_all = format!("To move all that fails to the query's dead-letter topic, run {for_all}");
        let advice = match culprit {
            Culprit::Record(_) => format!("To skip this record, run {} {for_all}", self.way_on(culprit)),
            Culprit::Result => for_all,
        };
        format!("the query has stopped, and has lost nothing: {problem}. {advice}")
    }

    /// The statement with which this query continues after a stop.
    pub fn way_on(&self, culprit: &Culprit) -> String {
        let id = Quoted(&self.id);
        match culprit {
            Culprit::Record(RecordPlace { topic, partition, offset }) => {
                format!("ALTER QUERY {id} SKIP RECORD '{topic}' PARTITION {partition} OFFSET {offset};")
            }
            Culprit::Result => format!("ALTER QUERY {id} ON ERROR DEAD LETTER;"),
        }
    }

    fn advice(&self, fault: Fault, remedy: &Remedy, group: &str) -> String {
        match remedy {
            _ if fault == Fault::RepairBlocked => {
                "the query tries again by itself, and takes a new declaration when its statement is run with CREATE OR \
                 REPLACE"
                    .to_owned()
            }
            Remedy::Restart => "the query starts again by itself".to_owned(),
            // An empty topic would lack the rows that the query has written.
            Remedy::CreateTopic { .. } if fault == Fault::OutputMissing && self.owns_sink => self.how_to_start_over(),
            Remedy::CreateTopic { topic } => {
                format!("create it with `highwater topic create {topic} --partitions {}`", self.partitions_of(topic))
            }
            Remedy::Configure { topic, key, value } => {
                format!("run `highwater topic alter {topic} --config {key}={value}`")
            }
            // Starting over would lose the results of all records that the topic no longer has.
            Remedy::SkipDeleted { topic, .. } => {
                let command = format!("highwater group reset-offsets {group} --topic {topic} --to available");
                format!("to continue with the records that are left, {}", self.while_paused(&command))
            }
            Remedy::RestoreOffsets => {
                let command = format!("highwater streams reset {group} --keep-state");
                format!(
                    "to continue at its last commit, {}. Or, {}",
                    self.while_paused(&command),
                    self.how_to_start_over()
                )
            }
            Remedy::RevertTopology => REVERT_ADVICE.to_owned(),
            Remedy::TrustKeys => format!(
                "if each key stays in one partition, run SET '{REPARTITION_PROPERTY}' = 'false'; and the query's \
                 statement with CREATE OR REPLACE. Otherwise set that to 'true', and then, {}",
                self.how_to_start_over()
            ),
            _ if fault == Fault::KeysMisplaced => {
                format!("run SET '{REPARTITION_PROPERTY}' = 'true'; and then, {}", self.how_to_start_over())
            }
            // The new query finds no large value of a key that has moved.
            _ if fault == Fault::PartitionsChanged && self.plan().is_ok_and(|plan| plan.reads_change_events()) => {
                format!(
                    "send the table's rows again with `highwater connect snapshot`, and let the new query skip the \
                 earlier updates that lack a large value. Then, {}",
                    self.how_to_start_over()
                )
            }
            _ => self.how_to_start_over(),
        }
    }

    fn while_paused(&self, command: &str) -> String {
        format!("run `{command}` between PAUSE {0}; and RESUME {0};, or while no server runs", Quoted(&self.id))
    }

    /// A new query has a new id, and so new offsets and internal topics.
    fn how_to_start_over(&self) -> String {
        let sink = self.plan().ok().and_then(|plan| plan.sink).filter(|_| self.owns_sink);
        let statement = match sink {
            Some(sink) => {
                format!("DROP {} {} DELETE TOPIC", sink.source.kind.noun().to_uppercase(), Quoted(&self.sink))
            }
            None => format!("TERMINATE {}", Quoted(&self.id)),
        };
        format!(
            "to write all its results again, run {statement}; and then the query's statement. Queries that read a \
             dropped sink must be dropped first. In a queries file, give the query another name and topic"
        )
    }

    /// The partitions that a source or the sink had when it was declared.
    fn partitions_of(&self, topic: &str) -> i32 {
        let Ok(plan) = self.plan() else { return 1 };
        let mut sources = plan.root.sources();
        sources.extend(plan.sink.as_ref().map(|sink| &sink.source));
        sources.iter().find(|source| source.topic == topic).map_or(1, |source| source.partitions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn the_advice_for_added_partitions_names_a_snapshot_only_for_change_events() {
        for (format, expected) in [("DEBEZIUM_JSON", true), ("JSON", false)] {
            let mut fixture = Fixture::default();
            fixture.run(&format!(
                "CREATE TABLE t (id INT PRIMARY KEY, v STRING) WITH (VALUE_FORMAT='{format}', PARTITIONS=1);
                 CREATE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM t;"
            ));
            let advice = fixture.query_of("COPY").advice(Fault::PartitionsChanged, &Remedy::Reset, "g");
            assert_eq!(advice.contains("connect snapshot"), expected, "{advice}");
        }
    }

    #[test]
    fn the_advice_for_lost_state_can_be_run_and_counts_each_record_once() {
        let mut fixture = Fixture::default();
        fixture.run(
            "CREATE STREAM a (k STRING KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=3);
             CREATE TABLE `the sums` WITH (KAFKA_TOPIC='sums') AS SELECT k, SUM(n) n FROM a GROUP BY k;
             INSERT INTO a VALUES ('x', 2);",
        );
        let query = fixture.query_of("the sums");

        let advice = query.advice(Fault::ChangelogLost, &Remedy::Reset, "g");
        fixture.run(&advice[advice.find("DROP").unwrap()..=advice.find(';').unwrap()]);
        assert_eq!(fixture.run(&query.statement)["warnings"], serde_json::json!([]));
        assert_eq!(fixture.rows("SELECT * FROM `the sums`;"), ["x|2"]);

        let advice = query.advice(Fault::InputMissing, &Remedy::CreateTopic { topic: "A".to_owned() }, "g");
        assert_eq!(advice, "create it with `highwater topic create A --partitions 3`");

        let advice =
            query.advice(Fault::RecordsDeleted, &Remedy::SkipDeleted { topic: "A".to_owned(), partition: 1 }, "g");
        assert!(advice.contains("reset-offsets g --topic A --to available") && !advice.contains("DROP"), "{advice}");
    }
}
