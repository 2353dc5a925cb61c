//! Replacements, which are repairs that first empty a table's copies. Only an operator requests one.
//!
//! A replacement sends one truncation to every partition of the table's topic, at one position of the stream, and then
//! reads the table. Every older record of a key precedes the truncation in its partition, and every newer one follows.
//!
//! * The truncations are sent only after a chunk was read, so an unreadable table keeps its copies.
//! * That chunk is discarded: it lacks the rows that were streamed between its query and the truncations.
//! * A lasting warning stands from the truncations to the last row, so a cancelled replacement leaves one.
//! * Where a truncation could not reach exactly the consumers of the table, there is only the repair.

use std::time::Duration;

use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::admin::topics;
use highwater_connect_api::{Access, AclOperation, Context, Error, Need, Record, Result, WarningKind};
use highwater_connect_net::kafka;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{Incremental, command};
use crate::{Common, hints, now_ns};

/// The stream waits while the topic is described.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(10);

/// How far a replacement has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// The next chunk needs [`Incremental::truncations`].
    Due,
    /// The truncations are sent, and the rows follow.
    Refilling,
}

impl<W> Incremental<W> {
    /// The table whose copies are emptied and not yet filled again.
    pub fn refilling_table(&self) -> Option<&str> {
        let request = self.state.queue.front()?;
        (request.replacement == Some(Replacement::Refilling)).then_some(&request.table)
    }

    /// A copy of a table's truncation for each partition of its topic; none if they could not arrive.
    pub async fn truncations(&self, mut truncation: Record) -> Result<Vec<Record>> {
        if !self.can_replace {
            return Ok(Vec::new());
        }

        let described = timeout(DESCRIBE_TIMEOUT, count_partitions(&self.context, &truncation.topic)).await;
        let partitions = described.map_err(|_| Error::unavailable("the brokers have not described the topic"))??;
        truncation.headers.push(hints::replacement_header(now_ns(), partitions));
        if self.state.queue.front().is_some_and(|first| first.repair.is_some() && self.is_announced(&first.table)) {
            truncation.headers.push(hints::announced_header());
        }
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
}

/// Whether a truncation reaches the partition that the connector chooses, in the worker's cluster.
pub fn is_possible(common: &Common) -> bool {
    let properties = common.config.properties();
    !common.diverts_truncations()
        && !properties.contains_key("producer.override.bootstrap.servers")
        && !properties.values().any(|class| class.trim().ends_with("PartitionRouting"))
}

/// The partitions that take a truncation. A compacted topic takes none, since a truncation has no key.
async fn count_partitions(context: &Context, topic: &str) -> Result<i32> {
    context.permit.require(Need::topic(AclOperation::Write, topic)).await?;
    let (config, connector) = kafka::client(&Access::OPERATOR, &context.cluster)?;
    let mut session = Session::with_connector(&config, connector);

    let request = configs::describe([Resource::Topic(topic)], Some(&["cleanup.policy"]));
    let response = session.call(Target::Any, request).await.map_err(Error::unavailable)?;
    let policy = response.results.into_iter().flat_map(|result| result.configs).find_map(|config| config.value);
    if policy.is_some_and(|policy| policy.contains("compact")) {
        return Ok(0);
    }

    let metadata = session.call(Target::Any, topics::describe([topic])).await.map_err(Error::unavailable)?;
    let indexes = metadata.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_index);
    Ok(indexes.max().map_or(0, |last| last.saturating_add(1)))
}
