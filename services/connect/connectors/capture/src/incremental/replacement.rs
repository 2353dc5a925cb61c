//! Replacements, which are snapshots that first empty a table's copies, and the warnings that ask for them.
//!
//! A replacement sends one truncation to every partition of the table's topic, at one position of the stream, and then
//! reads the table. Every older record of a key precedes the truncation in its partition, and every newer one follows.
//!
//! * The truncations are sent only after a chunk was read, so an unreadable table keeps its copies.
//! * That chunk is discarded: it lacks the rows that were streamed between its query and the truncations.
//! * A lasting warning stands from the truncations to the last row, so a cancelled replacement leaves one.
//!
//! Deliberately absent: deletes for the keys in the topic, since copies also have rows whose records have expired.
//! So is a marker other than a truncation: sinks that do not know it would fail, store it, or silently keep their rows.

use std::time::Duration;

use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::admin::topics;
use highwater_connect_api::{Access, AclOperation, Context, Error, Need, Record, Result, WarningKind};
use highwater_connect_net::kafka;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{Incremental, command, remedy};
use crate::{Common, hints, now_ns};

/// The stream waits while the topic is described.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
const MANUAL_REMEDY: &str =
    "Empty the copies yourself, take a snapshot without --replace, and acknowledge the warning.";

/// How far a replacement has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// The next chunk needs [`Incremental::truncations`].
    Due,
    /// The truncations are sent, and the rows follow.
    Refilling,
}

impl<W> Incremental<W> {
    /// Warns that a table has lost rows without records. A replacement that is reading it starts over.
    pub fn note_extra_rows(&mut self, table: &str, reason: &str) {
        let advice = self.replacement_remedy(table);
        let message = format!("Copies of {table} may keep rows that it no longer has, since {reason}. {advice}");
        self.context.warnings.raise_lasting(WarningKind::LostInput, table, message);

        if let Some(request) = self.state.queue.front_mut()
            && request.table == table
            && request.replacement.is_some()
        {
            request.replacement = Some(Replacement::Due);
            request.order.clear();
            self.start_over(table);
        }
    }

    /// Ends the warning about a table's extra rows.
    pub fn note_repaired(&self, table: &str) {
        self.context.warnings.resolve(WarningKind::LostInput, table);
    }

    /// Warns that a table has rows that its topic lacks. `problem` is a sentence.
    pub fn note_missing_rows(&self, table: &str, problem: &str) {
        let advice = remedy(&self.context.connector, table);
        let message = format!("{problem} {advice} Add --replace if rows were also deleted, or have other keys now.");
        self.context.warnings.raise_lasting(WarningKind::SnapshotNeeded, table, message);
    }

    /// The table whose copies are emptied and not yet filled again.
    pub fn refilling_table(&self) -> Option<&str> {
        let request = self.state.queue.front()?;
        (request.replacement == Some(Replacement::Refilling)).then_some(&request.table)
    }

    /// A copy of a table's truncation for each partition of its topic.
    ///
    /// # Errors
    /// The truncations could not reach exactly the consumers of this table.
    pub async fn truncations(&self, mut truncation: Record) -> Result<Vec<Record>> {
        if !self.can_replace {
            return Err(impossible("the connector's transforms or producer would drop or reroute a truncation"));
        }

        let described = timeout(DESCRIBE_TIMEOUT, count_partitions(&self.context, &truncation.topic)).await;
        let partitions = described.map_err(|_| Error::unavailable("the brokers have not described the topic"))??;
        truncation.headers.push(hints::replacement_header(now_ns(), partitions));
        Ok((0..partitions).map(|index| Record { partition: Some(index), ..truncation.clone() }).collect())
    }

    pub(super) fn warn_of_emptied_copies(&self, table: &str) {
        let message = format!(
            "Copies of {table} are emptied, and lack rows until its snapshot has ended. If that was stopped or has \
             failed, run `{} --replace`.",
            command(&self.context.connector, table)
        );
        self.context.warnings.raise_lasting(WarningKind::LostInput, table, message);
    }

    /// The connector does not know its consumers, so only an acknowledgement ends this warning.
    pub(super) fn warn_of_repeated_truncation(&self, table: &str) {
        let message = format!(
            "The replacement of {table} has sent a truncation to several partitions. A consumer that empties its \
             table at each of them loses rows, such as another product's sink, or a SQL sink before version 0.1.6. If \
             there is one, let it catch up and run `{}`. In any case, acknowledge this warning.",
            command(&self.context.connector, table)
        );
        self.context.warnings.raise_lasting(WarningKind::Other, &format!("other consumers of {table}"), message);
    }

    fn replacement_remedy(&self, table: &str) -> String {
        let command = command(&self.context.connector, table);
        let repair = if self.can_replace {
            format!("Run `{command} --replace`.")
        } else {
            format!("Delete its rows from the copies, run `{command}`, and acknowledge this warning.")
        };
        format!("{repair} If the table is gone, drop its copies and acknowledge this warning.")
    }
}

/// Whether a truncation reaches the partition that the connector chooses, in the worker's cluster.
pub fn is_possible(common: &Common) -> bool {
    let properties = common.config.properties();
    !common.diverts_truncations()
        && !properties.contains_key("producer.override.bootstrap.servers")
        && !properties.values().any(|class| class.trim().ends_with("PartitionRouting"))
}

async fn count_partitions(context: &Context, topic: &str) -> Result<i32> {
    context.permit.require(Need::topic(AclOperation::Write, topic)).await?;
    let (config, connector) = kafka::client(&Access::OPERATOR, &context.cluster)?;
    let mut session = Session::with_connector(&config, connector);

    let request = configs::describe([Resource::Topic(topic)], Some(&["cleanup.policy"]));
    let response = session.call(Target::Any, request).await.map_err(Error::unavailable)?;
    let policy = response.results.into_iter().flat_map(|result| result.configs).find_map(|config| config.value);
    if policy.is_some_and(|policy| policy.contains("compact")) {
        return Err(impossible("a compacted topic takes no truncation, which has no key"));
    }

    let metadata = session.call(Target::Any, topics::describe([topic])).await.map_err(Error::unavailable)?;
    let indexes = metadata.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_index);
    let last = indexes.max().ok_or_else(|| {
        Error::config(format_args!("topic {topic} does not exist")).with_remedy("Create it, and repeat the request.")
    })?;
    Ok(last.saturating_add(1))
}

fn impossible(cause: &str) -> Error {
    Error::config(cause).with_remedy(MANUAL_REMEDY)
}
