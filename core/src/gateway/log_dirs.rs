//! DescribeLogDirs: the sizes of all logs, from every shard.
//!
//! Sources: KIP-113, KIP-827 (free disk space), KIP-1066 (a drained broker's directory is reported as cordoned).

use std::collections::{BTreeMap, BTreeSet};

use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::acl::{Operation, Resource};
use highwater_wire::ErrorCode;
use highwater_wire::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic, RemoteStatus,
};

use super::call::{Context, Outcome};
use super::share::letters;
use super::{access, controller_port, rules};
use crate::disk::space::{SpaceLevel, SpaceReport};
use crate::ids::{PartitionId, ShardId};
use crate::message::PartitionRequest;
use crate::metadata::features::is_upgrade_complete;

/// A request in progress.
pub(super) struct LogDirsCall {
    /// The partitions that are asked for; `None` asks for all.
    wanted: Option<BTreeSet<(String, i32)>>,
    sizes: Vec<(PartitionId, u64)>,
    space: Option<SpaceReport>,
    remote: Option<RemoteStatus>,
    blocked_letters: BTreeMap<String, String>,
    missing: u16,
}

impl LogDirsCall {
    /// Asks every shard.
    ///
    /// # Errors
    /// The response for an unauthorized caller.
    pub(super) fn begin(context: &mut Context<'_>, request: DescribeLogDirsRequest) -> Result<Self, Outcome> {
        let refuse = |code: ErrorCode| DescribeLogDirsResponse { error_code: code.code(), ..Default::default() };
        context.require(Operation::Describe, Resource::CLUSTER).map_err(refuse)?;

        let wanted = request.topics.map(|topics| {
            let names = topics
                .into_iter()
                .flat_map(|topic| topic.partitions.into_iter().map(move |partition| (topic.topic.clone(), partition)));
            names.collect()
        });

        for shard in 1..=context.shards {
            context.ask(ShardId(shard), PartitionRequest::DescribeLogDirs);
        }

        Ok(Self {
            wanted,
            sizes: Vec::new(),
            space: None,
            remote: None,
            blocked_letters: BTreeMap::new(),
            missing: context.shards,
        })
    }

    /// Takes the sizes of one shard's logs.
    pub(super) fn place(
        &mut self,
        sizes: Vec<(PartitionId, u64)>,
        space: Option<SpaceReport>,
        remote: Option<RemoteStatus>,
        blocked_letters: Vec<(String, String)>,
    ) {
        self.blocked_letters.extend(blocked_letters);
        self.sizes.extend(sizes);
        self.space = self.space.or(space);
        self.remote = self.remote.take().into_iter().chain(remote).reduce(RemoteStatus::merged);
        self.missing -= 1;
    }

    /// Whether every shard has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// The response to a complete request.
    pub(super) fn end(self, context: &Context<'_>) -> DescribeLogDirsResponse {
        let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
        for (partition, size) in self.sizes {
            // A topic may have been deleted while the shards were asked.
            let Some(topic) = context.image.topic_by_id(partition.topic) else { continue };
            // Tools whose users have wildcard ACLs expect to find every stored topic in the metadata.
            if *topic.name == *AUDIT_TOPIC && !context.may(Operation::Describe, Resource::topic(AUDIT_TOPIC)) {
                continue;
            }

            let key = (topic.name.to_string(), partition.index.0);
            if self.wanted.as_ref().is_none_or(|wanted| wanted.contains(&key)) {
                let row = DescribeLogDirsPartition {
                    partition_index: key.1,
                    partition_size: i64::try_from(size).unwrap_or(i64::MAX),
                    ..Default::default()
                };
                topics.entry(key.0).or_default().push(row);
            }
        }
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let result = DescribeLogDirsResult {
            error_code: ErrorCode::None.code(),
            log_dir: context.config.log_dir.clone(),
            topics: topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic { name, partitions }).collect(),
            total_bytes: self.space.map_or(-1, |report| bytes(report.space.total)),
            usable_bytes: self.space.map_or(-1, |report| bytes(report.space.usable)),
            allocated_bytes: self.space.and_then(|report| report.allocated).map_or(-1, bytes),
            is_full: self.space.is_some_and(|report| report.level == SpaceLevel::Full),
            remote: self.remote,
            warnings: warnings(context, self.blocked_letters),
            is_ahead_of_cluster: !is_upgrade_complete(context.image),
            is_cordoned: context.image.broker(context.config.node_id).is_some_and(|broker| broker.is_drained),
        };
        DescribeLogDirsResponse { results: vec![result], ..Default::default() }
    }
}

/// What `cluster health` shows for this broker.
fn warnings(context: &Context<'_>, blocked_letters: BTreeMap<String, String>) -> Vec<String> {
    let mut warnings = controller_port::warnings(context);
    warnings.extend(letters::warnings(context, blocked_letters));
    if context.reports_for_cluster() {
        warnings.extend(access::warnings(context));
        warnings.extend(rules::warning(context));
    }
    warnings
}
