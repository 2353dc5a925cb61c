//! A consumer's requests besides fetches and group membership: topics, offsets and commits.
//!
//! They use a pooled session, because on the consumer's own connections they would wait behind a fetch or a join.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Offset, PartitionIndex};
use highwater_client_machine::{ConsumeError, GroupOffsets, Isolation, Target, TopicPartition};
use highwater_http::Caller;
use highwater_wire::find_coordinator::FindCoordinatorRequest;
use highwater_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponseTopic};
use highwater_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use highwater_wire::{ErrorCode, Uuid};

use crate::Proxy;
use crate::failure::Failure;
use crate::session::Session;

/// How long transient errors are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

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
            Self::Start => -2,
            Self::End => -1,
        }
    }
}

/// The cluster as one caller sees it. No request creates a topic.
pub struct Cluster {
    /// Has the sessions.
    pub proxy: Rc<Proxy>,
    /// Whose ACLs apply.
    pub caller: Caller,
}

/// Where a partition is.
struct Location {
    topic_id: Uuid,
    leader: Option<BrokerId>,
}

impl Cluster {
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
            let mut by_leader: BTreeMap<BrokerId, Vec<&TopicPartition>> = BTreeMap::new();
            for (partition, location) in locate(session, partitions.iter()).await? {
                let no_leader = || Failure::new(503, format_args!("Partition {partition} has no leader."));
                by_leader.entry(location.leader.ok_or_else(no_leader)?).or_default().push(partition);
            }
            let mut offsets = BTreeMap::new();
            for (leader, led) in by_leader {
                offsets.extend(list_offsets(session, leader, &led, timestamp, isolation).await?);
            }
            let is_complete = partitions.iter().all(|partition| offsets.contains_key(partition));
            is_complete.then_some(offsets).ok_or_else(|| Failure::new(500, "A broker's response omits a partition."))
        })
        .await
    }

    /// The offsets that a group has committed for those of these partitions that have one.
    pub(super) async fn committed(&self, group: &str, partitions: &Partitions) -> Result<Commits, Failure> {
        self.retry(async |session| {
            let located = locate(session, partitions.iter()).await?;
            let topics = located.chunk_by(|a, b| a.0.topic == b.0.topic).map(|rows| OffsetFetchRequestTopics {
                name: rows[0].0.topic.clone(),
                topic_id: rows[0].1.topic_id,
                partition_indexes: rows.iter().map(|(partition, _)| partition.index.0).collect(),
            });
            let topics = Some(topics.collect());
            let groups = vec![OffsetFetchRequestGroup { group_id: group.to_owned(), topics, ..Default::default() }];
            let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
            let target = coordinator(session, group).await?;
            let mut commits = Commits::new();
            for response in session.call(target, request).await?.groups {
                Failure::check(response.error_code, None)?;
                for topic in response.topics {
                    let named = located.iter().find(|(_, location)| location.topic_id == topic.topic_id);
                    let name = named.map_or(&topic.name, |(partition, _)| &partition.topic);
                    for row in topic.partitions {
                        check_topic(name, row.error_code)?;
                        let partition = TopicPartition::new(name, PartitionIndex(row.partition_index));
                        commits.insert(partition, (Offset(row.committed_offset), row.metadata));
                    }
                }
            }
            commits.retain(|_, (offset, _)| offset.0 >= 0);
            Ok(commits)
        })
        .await
    }

    /// Commits offsets, as a member of the group if there is a `member`. A failure may leave some of them committed.
    pub async fn commit(&self, group: &str, member: Option<GroupOffsets>, commits: &Commits) -> Result<(), Failure> {
        let (member_id, generation) = member.map_or((String::new(), -1), |it| (it.member_id, it.generation));
        let row = |(partition, _): &(&TopicPartition, Location)| {
            let (offset, metadata) = &commits[*partition];
            OffsetCommitRequestPartition {
                partition_index: partition.index.0,
                committed_offset: offset.0,
                committed_metadata: metadata.clone(),
                ..Default::default()
            }
        };
        self.retry(async |session| {
            let located = locate(session, commits.keys()).await?;
            let topics = located.chunk_by(|a, b| a.0.topic == b.0.topic).map(|rows| OffsetCommitRequestTopic {
                name: rows[0].0.topic.clone(),
                topic_id: rows[0].1.topic_id,
                partitions: rows.iter().map(row).collect(),
            });
            let request = OffsetCommitRequest {
                group_id: group.to_owned(),
                generation_id_or_member_epoch: generation,
                member_id: member_id.clone(),
                topics: topics.collect(),
                ..Default::default()
            };
            let target = coordinator(session, group).await?;
            let response = session.call(target, request).await?;
            response.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|row| check_commit(row.error_code))
        })
        .await
    }

    /// Removes a member from its group, in one attempt.
    pub(super) async fn leave(&self, member: GroupOffsets) -> Result<(), Failure> {
        let mut session = self.proxy.pool.lease(&self.caller)?;
        let target = coordinator(&mut session, &member.group).await?;
        let members = vec![MemberIdentity { member_id: member.member_id, ..Default::default() }];
        let request = LeaveGroupRequest { group_id: member.group, members, ..Default::default() };
        Failure::check(session.call(target, request).await?.error_code, None)
    }

    async fn retry<T>(&self, attempt: impl AsyncFn(&mut Session) -> Result<T, Failure>) -> Result<T, Failure> {
        let host = &self.proxy.host;
        let deadline = host.now().mono + RETRY_TIMEOUT;
        let mut session = self.proxy.pool.lease(&self.caller)?;
        loop {
            match attempt(&mut session).await {
                Err(failure) if failure.status == 503 && host.now().mono < deadline => {}
                outcome => return outcome,
            }
            host.sleep_until(host.now().mono + RETRY_BACKOFF).await;
        }
    }
}

/// The failure for a partition that cannot be fetched.
pub fn fetch_failure(partition: &TopicPartition, error: &ConsumeError) -> Failure {
    let error_code = match error {
        ConsumeError::Refused(code) => topic_failure(&partition.topic, *code).error_code,
        ConsumeError::OutOfRange(_) => 416,
        ConsumeError::Damaged { .. } | ConsumeError::Unsupported(_) => 50002,
    };
    let TopicPartition { topic, index } = partition;
    Failure::new(error_code, format_args!("Cannot read topic {topic}, partition {index}: {error}"))
}

/// Adds the record's place to the reason why it cannot be decoded.
pub fn decode_failure(partition: &TopicPartition, offset: i64, failure: Failure) -> Failure {
    let (TopicPartition { topic, index }, reason) = (partition, &failure.message);
    let message = format!("Cannot decode the record at topic {topic}, partition {index}, offset {offset}: {reason}");
    // A schema that is not found must not look like an instance or a topic that is not found.
    if failure.status == 404 { Failure::new(422, message) } else { Failure { message, ..failure } }
}

async fn describe(
    session: &mut Session,
    topics: impl Iterator<Item = &String>,
) -> Result<BTreeMap<String, MetadataResponseTopic>, Failure> {
    let named = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
    let topics = Some(topics.collect::<BTreeSet<_>>().into_iter().map(named).collect());
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let response = session.call(Target::Any, request).await?;
    Ok(response.topics.into_iter().filter_map(|topic| Some((topic.name.clone()?, topic))).collect())
}

/// The partitions in their order, each with its location. Fails if one does not exist.
async fn locate<'a>(
    session: &mut Session,
    partitions: impl Iterator<Item = &'a TopicPartition> + Clone,
) -> Result<Vec<(&'a TopicPartition, Location)>, Failure> {
    let topics = describe(session, partitions.clone().map(|partition| &partition.topic)).await?;
    let locate = |partition: &'a TopicPartition| {
        let TopicPartition { topic: name, index } = partition;
        let topic = topics.get(name).ok_or_else(|| topic_failure(name, ErrorCode::UnknownTopicOrPartition))?;
        check_topic(name, topic.error_code)?;
        let row = topic.partitions.iter().find(|row| row.partition_index == index.0);
        let row = row.ok_or_else(|| Failure::new(40402, format_args!("Topic {name} has no partition {index}.")))?;
        let leader = (row.leader_id >= 0).then_some(BrokerId(row.leader_id));
        Ok((partition, Location { topic_id: topic.topic_id, leader }))
    };
    partitions.map(locate).collect()
}

async fn list_offsets(
    session: &mut Session,
    leader: BrokerId,
    partitions: &[&TopicPartition],
    timestamp: i64,
    isolation: Isolation,
) -> Result<Vec<(TopicPartition, Offset)>, Failure> {
    let row =
        |it: &&TopicPartition| ListOffsetsPartition { partition_index: it.index.0, timestamp, ..Default::default() };
    let topics = partitions
        .chunk_by(|a, b| a.topic == b.topic)
        .map(|rows| ListOffsetsTopic { name: rows[0].topic.clone(), partitions: rows.iter().map(row).collect() });
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation.code(),
        topics: topics.collect(),
        ..Default::default()
    };
    let mut offsets = Vec::new();
    for topic in session.call(Target::Broker(leader), request).await?.topics {
        for row in topic.partitions {
            check_topic(&topic.name, row.error_code)?;
            offsets.push((TopicPartition::new(&topic.name, PartitionIndex(row.partition_index)), Offset(row.offset)));
        }
    }
    Ok(offsets)
}

/// The coordinator of a group.
pub async fn coordinator(session: &mut Session, group: &str) -> Result<Target, Failure> {
    let request = FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() };
    let response = session.call(Target::Any, request).await?;
    let found = response.coordinators.first().ok_or_else(|| Failure::new(500, "A broker names no coordinator."))?;
    Failure::check(found.error_code, found.error_message.as_deref())?;
    Ok(Target::Broker(BrokerId(found.node_id)))
}

fn check_commit(code: i16) -> Result<(), Failure> {
    match ErrorCode::try_from(code) {
        Ok(code @ (ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId)) => {
            let reason = "this instance is not a member of the group's current generation";
            Err(Failure::new(409, format_args!("The offsets are not committed, because {reason} ({code}).")))
        }
        Ok(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
            Err(Failure::new(40401, "A topic of the commit is not found."))
        }
        _ => Failure::check(code, None),
    }
}

fn check_topic(name: &str, code: i16) -> Result<(), Failure> {
    match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(topic_failure(name, code)),
    }
}

/// In v2 a missing topic is 40401, since 40403 means that the instance is gone.
fn topic_failure(name: &str, code: ErrorCode) -> Failure {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            Failure::new(40401, format_args!("Topic {name} not found."))
        }
        code => Failure::of_kafka(code, Some(&format!("topic {name}"))),
    }
}
