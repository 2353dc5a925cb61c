//! Makes the objects of a topic partition and its offset durable in one atomic step.
//!
//! Each partition has a state object in the store, which is only ever replaced by compare-and-swap. A commit
//!
//! 1. *stages* its objects under names that no other writer uses and no reader looks at,
//! 2. *swaps* the state for one with the new offset and the list of these objects: this is the commit point,
//! 3. *publishes* them by renaming. Anybody may do this, any number of times.
//!
//! A new owner publishes what the state lists, and then swaps in the next epoch, which fences its predecessors.
//!
//! Invariants:
//! * Every record below the state's offset is in exactly one object that is published or that the state lists. No
//!   other record is in any such object.
//! * A state is replaced only after all that it lists is published. So a staged object of an earlier epoch is garbage.
//! * No two states are equal, so a writer that has missed one can never swap again.
//! * An offset applies only to the topic whose id the state has. An offset without an id is adopted by the next claim.
//! * Only a restore of the cluster moves a claim's offset back. The objects of the lost records stay.
//!
//! Nothing is ever produced twice, so the invariants hold with wall-clock flushes and partitioners, a changed
//! configuration, and a topic that was compacted in between. The state does not grow, so there is no log to prune.
//!
//! Deliberately absent: atomic visibility of several objects, which needs a table format.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use highwater_connect_api::{Error, Result, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::format::Buffer;
use crate::names;
use crate::store::{Store, Version};

/// The most partitions, and the most objects of each, that a task works on at once.
const CONCURRENCY: usize = 4;
/// How often a claim may lose against a previous owner that still commits.
const CLAIM_ATTEMPTS_MAX: usize = 10;

/// One writer's access to the states and staged objects of one connector.
pub(crate) struct Ledger {
    store: Box<dyn Store>,
    folder: String,
    writer: String,
}

/// The right to commit for a partition, until another writer claims it.
pub(crate) struct Claim {
    partition: String,
    state: State,
    version: Version,
}

/// How the offset of a [`Claim`] follows from the stored one.
#[derive(Clone, Copy)]
pub(crate) enum Resumption {
    /// It is the stored one, if there is any.
    Continued,
    /// This offset had no topic id, and is taken to be of the current topic.
    Adopted(i64),
    /// This offset is of a deleted topic, so the claim starts at 0.
    Restarted(i64),
}

/// A complete object.
pub(crate) struct Object {
    pub(crate) path: String,
    pub(crate) buffer: Buffer,
}

/// The content of a state object, as JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct State {
    /// Counts claims.
    epoch: u64,
    /// Counts commits within the epoch.
    sequence: u64,
    /// Tells apart two writers that claim the same epoch.
    writer: String,
    /// The next offset to write. `None` leaves it to the consumer group.
    offset: Option<i64>,
    /// The topic that `offset` is in. An offset that a user or an earlier version has stored has none.
    topic_id: Option<String>,
    /// The deleted topic before that one. A writer with outdated metadata must not go back to it.
    former_topic_id: Option<String>,
    /// Kafka's leader epoch for `offset`. Only a partition of a restored cluster needs one.
    leader_epoch: Option<i32>,
    /// Where the staged objects of this commit belong, in the order of their numbers.
    objects: Vec<String>,
}

impl State {
    /// The offset and the topic ids with which a writer of the topic `topic_id` follows this state.
    fn resume(self, topic_id: Option<&String>) -> Result<(Self, Resumption)> {
        if topic_id.is_none() || topic_id == self.topic_id.as_ref() {
            return Ok((self, Resumption::Continued));
        }
        if topic_id == self.former_topic_id.as_ref() {
            return Err(Error::unavailable("the store has the offset of a later topic of this name").with_remedy(
                "If this recurs, check that no other cluster runs this connector on the same topics.dir.",
            ));
        }

        let (offset, resumption) = match self.offset {
            None => (None, Resumption::Continued),
            Some(offset) if self.topic_id.is_none() => (Some(offset), Resumption::Adopted(offset)),
            Some(offset) => (Some(0), Resumption::Restarted(offset)),
        };
        Ok((
            Self { offset, topic_id: topic_id.cloned(), former_topic_id: self.topic_id, leader_epoch: None, ..self },
            resumption,
        ))
    }
}

impl Claim {
    pub(crate) fn offset(&self) -> Option<i64> {
        self.state.offset
    }

    pub(crate) fn leader_epoch(&self) -> Option<i32> {
        self.state.leader_epoch
    }
}

impl Ledger {
    /// `writer` must differ from that of every other ledger.
    pub(crate) fn new(store: Box<dyn Store>, folder: String, writer: u64) -> Self {
        Self { store, folder, writer: format!("{writer:016x}") }
    }

    /// Completes the last commit of a partition, and fences its previous owners. `report` is called before the state is
    /// replaced, since no later claim finds the same resumption.
    pub(crate) async fn claim(
        &self,
        partition: &TopicPartition,
        topic_id: Option<&String>,
        report: impl AsyncFn(Resumption),
    ) -> Result<Claim> {
        let resume = async |old: State| -> Result<State> {
            let (state, resumption) = old.resume(topic_id).map_err(|error| error.about(partition))?;
            report(resumption).await;
            Ok(state)
        };
        self.claim_with(names::of_partition(partition), resume).await
    }

    /// Whether `topic_id` is the first that was registered at `path`, by this call or an earlier one.
    pub(crate) async fn register_topic(&self, path: &str, topic_id: &str) -> Result<bool> {
        for _ in 0..CLAIM_ATTEMPTS_MAX {
            if let Some((first, _)) = self.store.get(path).await? {
                return Ok(first == topic_id);
            }
            self.store.swap(path, topic_id.to_owned().into(), None).await?;
        }
        Err(Error::unavailable(format_args!("the store keeps rejecting the creation of {path}")))
    }

    /// Stores the objects, which must have all records from the claim's offset up to `offset`. After an error the
    /// outcome is unknown until the next claim.
    pub(crate) async fn commit(&self, claim: &mut Claim, objects: Vec<Object>, offset: i64) -> Result<()> {
        assert!(claim.offset().is_none_or(|old| old <= offset), "a commit never goes back");
        self.replace(claim, objects, Some(offset)).await
    }

    /// Stores a leader epoch with the offset that is valid in it.
    pub(crate) async fn set_position(&self, claim: &mut Claim, leader_epoch: i32, offset: Option<i64>) -> Result<()> {
        claim.state.leader_epoch = Some(leader_epoch);
        self.replace(claim, Vec::new(), offset).await
    }

    async fn replace(&self, claim: &mut Claim, objects: Vec<Object>, offset: Option<i64>) -> Result<()> {
        let state = State {
            epoch: claim.state.epoch,
            sequence: claim.state.sequence + 1,
            writer: self.writer.clone(),
            offset,
            leader_epoch: claim.state.leader_epoch,
            topic_id: claim.state.topic_id.clone(),
            former_topic_id: claim.state.former_topic_id.clone(),
            objects: objects.iter().map(|object| object.path.clone()).collect(),
        };

        let stage = async |(number, object): (usize, Object)| {
            let path = self.staged_path(&claim.partition, &state, number);
            let content = object.buffer.finish().await?;
            self.store.put(&path, content).await
        };
        concurrently(objects.into_iter().enumerate().map(stage)).await?;

        // This swap is the commit point.
        claim.version = self.swap(&claim.partition, &state, Some(&claim.version)).await?.ok_or_else(|| {
            Error::unavailable(format_args!("another task has taken over {}", claim.partition))
                .with_remedy("If this recurs, check that no other cluster runs this connector on the same topics.dir.")
        })?;
        claim.state = state;

        self.publish(&claim.partition, &claim.state).await
    }

    /// Sets or deletes offsets. Published objects stay.
    pub(crate) async fn set_offsets(&self, offsets: &[(TopicPartition, Option<i64>)]) -> Result<()> {
        let claims = offsets.iter().map(|(partition, new)| self.set_offset(names::of_partition(partition), *new));
        concurrently(claims).await.map(drop)
    }

    /// Deletes all offsets. The states stay, since an epoch must never be used again.
    pub(crate) async fn reset_offsets(&self) -> Result<()> {
        let partitions = self.store.list(&format!("{}/offsets", self.folder)).await?;
        concurrently(partitions.into_iter().map(|partition| self.set_offset(partition, None))).await.map(drop)
    }

    async fn set_offset(&self, partition: String, offset: Option<i64>) -> Result<Claim> {
        self.claim_with(partition, async |_| Ok(State { offset, ..State::default() })).await
    }

    /// `change` decides the offset and the topic ids of the next state.
    async fn claim_with(&self, partition: String, change: impl AsyncFn(State) -> Result<State>) -> Result<Claim> {
        for _ in 0..CLAIM_ATTEMPTS_MAX {
            let (old, version) = self.read(&partition).await?.unzip();
            let old = old.unwrap_or_default();
            self.publish(&partition, &old).await?;

            let epoch = old.epoch.saturating_add(1);
            let changed = change(old).await?;
            let state = State { epoch, sequence: 0, writer: self.writer.clone(), objects: Vec::new(), ..changed };
            if let Some(version) = self.swap(&partition, &state, version.as_ref()).await? {
                self.delete_garbage(&partition, epoch).await?;
                return Ok(Claim { partition, state, version });
            }
        }
        Err(Error::unavailable(format_args!("another task keeps committing for {partition}")))
    }

    async fn read(&self, partition: &str) -> Result<Option<(State, Version)>> {
        let path = self.state_path(partition);
        let Some((bytes, version)) = self.store.get(&path).await? else { return Ok(None) };

        let damaged = |error: &dyn std::fmt::Display| {
            Error::failed(format_args!("{path} is damaged, or from a later version: {error}"))
                .with_remedy("Restore it, or delete it to resume at the offset of the consumer group.")
        };
        let state: State = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
        for object in &state.objects {
            names::check(object).map_err(|error| damaged(&error))?;
        }
        Ok(Some((state, version)))
    }

    /// Returns the new version, or `None` if another writer was first.
    async fn swap(&self, partition: &str, state: &State, expected: Option<&Version>) -> Result<Option<Version>> {
        let path = self.state_path(partition);
        let bytes = Bytes::from(serde_json::to_vec(state).expect("a state has no map"));
        if let Some(version) = self.store.swap(&path, bytes.clone(), expected).await? {
            return Ok(Some(version));
        }
        // A request that was retried after a lost response conflicts with itself.
        Ok(self.store.get(&path).await?.and_then(|(found, version)| (found == bytes).then_some(version)))
    }

    async fn publish(&self, partition: &str, state: &State) -> Result<()> {
        let rename = async |(number, path): (usize, &String)| {
            self.store.rename(&self.staged_path(partition, state, number), path).await
        };
        concurrently(state.objects.iter().enumerate().map(rename)).await.map(drop)
    }

    /// Deletes the staged objects of earlier epochs. Later ones may be committed, if this writer is a zombie already.
    async fn delete_garbage(&self, partition: &str, epoch: u64) -> Result<()> {
        let folder = self.staging_folder(partition);
        let mut names = self.store.list(&folder).await?;
        names.retain(|name| staged_epoch(name).is_some_and(|staged| staged < epoch));

        let delete = async |name: String| self.store.delete(&format!("{folder}/{name}")).await;
        concurrently(names.into_iter().map(delete)).await.map(drop)
    }

    fn state_path(&self, partition: &str) -> String {
        format!("{}/offsets/{partition}", self.folder)
    }

    fn staging_folder(&self, partition: &str) -> String {
        format!("{}/staged/{partition}", self.folder)
    }

    fn staged_path(&self, partition: &str, state: &State, number: usize) -> String {
        format!("{}/{}-{}-{number}", self.staging_folder(partition), state.epoch, state.sequence)
    }
}

/// The epoch at the start of a staged object's name.
fn staged_epoch(name: &str) -> Option<u64> {
    name.split('-').next()?.parse().ok()
}

/// The results of all futures, in order, or the first error.
pub(crate) async fn concurrently<T>(futures: impl Iterator<Item: Future<Output = Result<T>>>) -> Result<Vec<T>> {
    stream::iter(futures).buffered(CONCURRENCY).try_collect().await
}
