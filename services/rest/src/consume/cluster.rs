//! A consumer's requests besides fetches and group membership: topics, offsets and commits.
//!
//! They use a pooled session, because on the consumer's own connections they would wait behind a fetch or a join.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use highwater_base::ids::{BrokerId, Offset, PartitionIndex};
use highwater_client_machine::admin::{coordinators, error_of, group_offsets, offsets, topics};
use highwater_client_machine::{GroupOffsets, Isolation, Target, TopicPartition};
use highwater_client_session::Session;
use highwater_http::Caller;
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::{ErrorCode, Uuid};

use crate::Proxy;
use crate::failure::{Failure, retry_unavailable};

pub(super) type Partitions = BTreeSet<TopicPartition>;
/// Offsets, each with its commit metadata.
pub(super) type Commits = BTreeMap<TopicPartition, (Offset, Option<String>)>;

/// One end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Boundary {
    Start,
    End,
}

impl Boundary {
    /// The timestamp that stands for it in ListOffsets.
    pub(super) fn timestamp(self) -> i64 {
        match self {
            Self::Start => offsets::EARLIEST,
            Self::End => offsets::LATEST,
        }
    }
}

/// The cluster as one caller sees it. No request creates a topic.
pub struct Cluster {
    pub(super) proxy: Rc<Proxy>,
    pub(super) caller: Caller,
}

/// A partition with its topic's id and its leader.
struct Located<'a> {
    partition: &'a TopicPartition,
    topic_id: Uuid,
    leader: Option<BrokerId>,
}

impl Cluster {
    /// The cluster through the proxy's sessions, with the caller's ACLs.
    pub fn new(proxy: &Rc<Proxy>, caller: &Caller) -> Self {
        Self { proxy: Rc::clone(proxy), caller: caller.clone() }
    }

    /// The topics that the caller cannot use, each with the reason. A topic that does not exist yet is usable.
    pub(super) async fn unusable(&self, topics: &BTreeSet<String>) -> Result<BTreeMap<String, Failure>, Failure> {
        let described = self.retry(async |session| describe(session, topics.iter()).await).await?;
        let failures = described.into_iter().filter_map(|(name, topic)| {
            let failure = check_topic(&name, topic.error_code).err()?;
            (!matches!(failure.status, 404 | 503)).then_some((name, failure))
        });
        Ok(failures.collect())
    }

    /// Fails if the caller may not see the group.
    pub(super) async fn check_group(&self, group: &str) -> Result<(), Failure> {
        self.retry(async |session| coordinator(session, group).await).await.map(drop)
    }

    /// The first offset of each partition at or after a timestamp, or at a [`Boundary`]. It is negative if all records
    /// are older.
    pub(super) async fn list_offsets(
        &self,
        partitions: &Partitions,
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
        self.retry(async |session| {
            let mut queries = Vec::new();
            for Located { partition, leader, .. } in locate(session, partitions.iter()).await? {
                let Some(leader) = leader else {
                    return Err(Failure::new(503, format_args!("Partition {partition} has no leader.")));
                };
                queries.push((leader, partition.topic.as_str(), offsets::at(partition.index.0, timestamp)));
            }

            let mut found = BTreeMap::new();
            for (leader, request) in offsets::list_by_leader(queries, isolation) {
                let response = session.call(Target::Broker(leader), request).await?;
                for (topic, row) in offsets::rows(&response) {
                    check_topic(topic, row.error_code)?;
                    found.insert(TopicPartition::new(topic, PartitionIndex(row.partition_index)), Offset(row.offset));
                }
            }

            if !partitions.iter().all(|partition| found.contains_key(partition)) {
                return Err(Failure::new(500, "A broker's response omits a partition."));
            }
            Ok(found)
        })
        .await
    }

    /// The offsets that a group has committed for those of these partitions that have one.
    pub(super) async fn committed(&self, group: &str, partitions: &Partitions) -> Result<Commits, Failure> {
        self.retry(async |session| {
            let located = locate(session, partitions.iter()).await?;
            let topics = by_topic(&located, |partition| partition.index.0);
            let names = topics.iter().map(|(name, id, _)| (*id, name.clone())).collect();

            let mut request = group_offsets::fetch(group, topics);
            request.require_stable = true;
            let target = coordinator(session, group).await?;

            let mut commits = Commits::new();
            for fetched in session.call(target, request).await?.groups {
                Failure::check(fetched.error_code, None)?;
                for (topic, row) in group_offsets::rows(&fetched.topics, &names) {
                    check_topic(topic, row.error_code)?;
                    let partition = TopicPartition::new(topic, PartitionIndex(row.partition_index));
                    commits.insert(partition, (Offset(row.committed_offset), row.metadata.clone()));
                }
            }
            commits.retain(|_, (offset, _)| offset.0 >= 0);
            Ok(commits)
        })
        .await
    }

    /// Commits offsets, as a member of the group if there is a `member`. Each has its commit metadata.
    ///
    /// # Errors
    /// The status is 409 if the group has members and `member` is not one of them. Any failure may leave some of the
    /// offsets committed.
    pub async fn commit(&self, group: &str, member: Option<GroupOffsets>, commits: &Commits) -> Result<(), Failure> {
        self.retry(async |session| {
            let located = locate(session, commits.keys()).await?;
            let topics = by_topic(&located, |partition| {
                let (offset, metadata) = &commits[partition];
                group_offsets::offset(partition.index.0, offset.0, metadata.clone())
            });

            let mut request = group_offsets::commit(group, topics);
            if let Some(member) = &member {
                request.member_id.clone_from(&member.member_id);
                request.generation_id_or_member_epoch = member.generation;
            }

            let target = coordinator(session, group).await?;
            let response = session.call(target, request).await?;
            match group_offsets::commit_errors(&response).next() {
                Some(code) => Err(commit_failure(code)),
                None => Ok(()),
            }
        })
        .await
    }

    async fn retry<T>(&self, attempt: impl AsyncFn(&mut Session) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut session = self.proxy.session(&self.caller)?;
        retry_unavailable(&*self.proxy.host, async || attempt(&mut session).await).await
    }
}

async fn describe(
    session: &mut Session,
    names: impl Iterator<Item = &String>,
) -> Result<BTreeMap<String, MetadataResponseTopic>, Failure> {
    let request = topics::describe(names.collect::<BTreeSet<_>>());
    let response = session.call(Target::Any, request).await?;
    Ok(response.topics.into_iter().filter_map(|topic| Some((topic.name.clone()?, topic))).collect())
}

/// The partitions in their order, each with its location. Fails if one does not exist.
async fn locate<'a>(
    session: &mut Session,
    partitions: impl Iterator<Item = &'a TopicPartition> + Clone,
) -> Result<Vec<Located<'a>>, Failure> {
    let topics = describe(session, partitions.clone().map(|partition| &partition.topic)).await?;
    let locate = |partition: &'a TopicPartition| {
        let TopicPartition { topic: name, index } = partition;
        let topic = topics.get(name).ok_or_else(|| Failure::of_topic(name, ErrorCode::UnknownTopicOrPartition))?;
        check_topic(name, topic.error_code)?;

        let row = topic.partitions.iter().find(|row| row.partition_index == index.0);
        let row = row.ok_or_else(|| Failure::new(40402, format_args!("Topic {name} has no partition {index}.")))?;
        let leader = (row.leader_id >= 0).then_some(BrokerId(row.leader_id));
        Ok(Located { partition, topic_id: topic.topic_id, leader })
    };
    partitions.map(locate).collect()
}

/// Groups sorted partitions as requests carry them: each topic's name and id, and a row for each partition.
fn by_topic<T>(located: &[Located<'_>], row: impl Fn(&TopicPartition) -> T) -> Vec<(String, Uuid, Vec<T>)> {
    let mut topics = Vec::new();
    for same_topic in located.chunk_by(|left, right| left.partition.topic == right.partition.topic) {
        let first = &same_topic[0];
        let rows = same_topic.iter().map(|located| row(located.partition)).collect();
        topics.push((first.partition.topic.clone(), first.topic_id, rows));
    }
    topics
}

/// The coordinator of a group.
async fn coordinator(session: &mut Session, group: &str) -> Result<Target, Failure> {
    let response = session.call(Target::Any, coordinators::of_group(group)).await?;
    Ok(Target::Broker(coordinators::found(response)?))
}

fn commit_failure(code: ErrorCode) -> Failure {
    match code {
        ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
            let reason = "this instance is not a member of the group's current generation";
            Failure::new(409, format_args!("The offsets are not committed, because {reason} ({code})."))
        }
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            Failure::new(40401, "A topic of the commit is not found.")
        }
        _ => Failure::of_kafka(code, None),
    }
}

fn check_topic(name: &str, code: i16) -> Result<(), Failure> {
    match error_of(code) {
        None => Ok(()),
        Some(code) => Err(Failure::of_topic(name, code)),
    }
}
