//! Topics that are deleted and recreated under the same name. Each is a new topic with its own partitions and history.
//!
//! Properties:
//! * **AnswersAreKnown**: all shards of a broker have applied a change before the broker acknowledges it.
//! * **FailureToldAgain**: in a fetch session, a broker repeats a partition's error for as long as it has no replica of
//!   it.
//!
//! Some requests identify topics only by name. A broker that does not know the new topic yet serves them from the old
//! one, and the response does not reveal that.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_core::ids::{BrokerId, Offset, ShardId, TopicId};
use highwater_core::metadata::{self, Image};

use super::{Oracle, Place, Topic};
use crate::clock::SimTime;
use crate::options::Options;

/// Since when shards have worked with which topics.
#[derive(Debug)]
pub struct RecreatedTopics {
    /// The shards of each broker that own partitions; empty where operators do nothing.
    shards: Vec<u16>,
    adopted: BTreeMap<(usize, ShardId), Adopted>,
}

/// The metadata that one shard has adopted in one incarnation of its broker.
#[derive(Debug, Default)]
struct Adopted {
    incarnation: u64,
    /// When it adopted its first image in that incarnation.
    born: SimTime,
    newest: Option<Arc<Image>>,
    /// Since when it has worked by that.
    changed_at: SimTime,
    since: BTreeMap<TopicId, SimTime>,
}

impl RecreatedTopics {
    /// No shard has adopted an image yet.
    pub fn new(options: &Options) -> Self {
        let shards = options.brokers.iter().filter(|_| !options.duties.is_empty());
        Self { shards: shards.map(|broker| broker.shards).collect(), adopted: BTreeMap::new() }
    }

    /// Records that a shard has adopted an image.
    pub fn adopt(&mut self, now: SimTime, (broker, incarnation, shard): (usize, u64, ShardId), image: &Arc<Image>) {
        if self.shards.is_empty() {
            return;
        }
        let adopted = self.adopted.entry((broker, shard)).or_default();
        if adopted.incarnation != incarnation {
            *adopted = Adopted { incarnation, born: now, ..Adopted::default() };
        }
        if adopted.newest.as_ref().is_some_and(|newest| Arc::ptr_eq(newest, image)) {
            return;
        }
        if adopted.newest.replace(Arc::clone(image)).is_none_or(|before| before.offset() != image.offset()) {
            adopted.changed_at = now;
            for topic in image.topics() {
                adopted.since.entry(topic.id).or_insert(now);
            }
        }
    }

    /// Whether a predicate holds for the images of all of a broker's shards, unless it restarted after `at`.
    fn all_have(&self, broker: usize, at: SimTime, holds: impl Fn(&Image) -> bool) -> bool {
        self.of(broker).all(|adopted| adopted.born > at || adopted.newest.as_ref().is_none_or(|image| holds(image)))
    }

    fn of(&self, broker: usize) -> impl Iterator<Item = &Adopted> {
        self.adopted.range((broker, ShardId(0))..=(broker, ShardId(u16::MAX))).map(|(_, adopted)| adopted)
    }

    /// Whether all shards of a broker's current incarnation have known a topic since `at`.
    fn have_known(&self, broker: usize, topic: TopicId, at: SimTime) -> bool {
        let incarnation = self.of(broker).map(|adopted| adopted.incarnation).max();
        let knows = |adopted: &&Adopted| adopted.since.get(&topic).is_some_and(|since| *since <= at);
        let knowing = self.of(broker).filter(|adopted| Some(adopted.incarnation) == incarnation).filter(knows).count();
        knowing == usize::from(self.shards[broker])
    }
}

impl Oracle {
    /// An operator is about to delete and recreate a topic. Its contents are no longer checked.
    pub fn topic_given_up(&mut self, number: usize) {
        let successor = self.topics.len();
        self.topics[number].is_gone = true;
        let remade = Topic { id: None, is_gone: false, is_remade: true, ..self.topics[number].clone() };
        for partition in 0..remade.partitions {
            self.inherit_deletion(Place { topic: number, partition }, Place { topic: successor, partition });
        }
        self.topics.push(remade);
        self.groups.iter_mut().for_each(|group| group.follow(number, successor));
    }

    /// An unanswered `DeleteRecords` names the topic, and may arrive after it is recreated.
    fn inherit_deletion(&mut self, from: Place, to: Place) {
        let unanswered = self.partitions.get(&from).filter(|former| former.delete_asked > former.delete_acked);
        if let Some(offset) = unanswered.map(|former| former.delete_asked) {
            self.partitions.entry(to).or_default().delete_asked = offset;
        }
    }

    /// Applies to a new topic the deletions requested for an earlier one of its name.
    pub(super) fn deletions_may_come(&mut self, topic: usize) {
        for partition in 0..self.topics[topic].partitions {
            let place = Place { topic, partition };
            let asked = self.partitions.get(&place).map_or(0, |partition| partition.delete_asked);
            if let Some(id) = self.partition_id(place).filter(|_| asked > 0) {
                self.replicas.delete_asked(id, Offset(asked));
            }
        }
    }

    /// Records that a shard has adopted an image.
    pub fn image_adopted(&mut self, now: SimTime, shard: (usize, u64, ShardId), image: &Arc<Image>) {
        self.recreated_topics.adopt(now, shard, image);
        self.access.adopt(shard, image.offset());
    }

    /// Whether this run has operators.
    pub fn has_operators(&self) -> bool {
        !self.recreated_topics.shards.is_empty()
    }

    /// The newest topic of a name.
    pub fn topic_named(&self, name: &str) -> Option<usize> {
        self.topics.iter().rposition(|known| known.name == name)
    }

    /// Whether a partition is there, as far as clients know.
    pub fn exists(&self, place: Place) -> bool {
        let topic = &self.topics[place.topic];
        topic.id.is_some() && !topic.is_gone
    }

    /// Whether a request by topic name, sent to a broker at `asked_at`, can only have reached this topic and no other
    /// of its name.
    pub fn is_meant(&self, place: Place, broker: usize, asked_at: SimTime) -> bool {
        let topic = &self.topics[place.topic];
        let is_known = |id| self.recreated_topics.have_known(broker, TopicId(id), asked_at);
        !topic.is_gone && (!topic.is_remade || topic.id.is_some_and(|id| is_known(id.0)))
    }

    /// Checks that a broker which acknowledged a change, requested at `asked_at`, has applied it on all shards.
    pub fn require_known(
        &mut self,
        broker: usize,
        asked_at: SimTime,
        holds: impl Fn(&Image) -> bool,
        change: impl FnOnce() -> String,
    ) {
        let is_known = self.recreated_topics.all_have(broker, asked_at, holds);
        self.require(is_known, "AnswersAreKnown", || {
            format!("broker {} has not applied {} on all shards", broker + 1, change())
        });
    }

    /// A fetch session has stopped reporting a partition's error, so the broker must have a replica of it by now.
    pub fn served_again(&mut self, place: Place, broker: usize, asked_at: SimTime) {
        let Some(id) = self.partition_id(place) else { return };
        let own = BrokerId(broker as i32 + 1);
        let lacks = |image: &Image| image.partition(id).is_none_or(|row| !row.replicas.contains(&own));
        let lacks_still =
            |shard: &Adopted| shard.changed_at <= asked_at && shard.newest.as_ref().is_some_and(|image| lacks(image));
        let lacks_it =
            self.recreated_topics.of(broker).all(lacks_still) && self.recreated_topics.of(broker).next().is_some();
        self.require(!lacks_it, "FailureToldAgain", || {
            format!("broker {own} has no replica of {place}, but its fetch session stopped reporting the error")
        });
    }

    /// Takes note of how many partitions topics have.
    pub(super) fn count_partitions(&mut self) {
        let Some(newest) = self.images.newest() else { return };
        for known in self.topics.iter_mut().filter(|known| known.id.is_some() && !known.is_gone) {
            if let Some(topic) = topic_of(newest, known) {
                known.partitions = topic.partition_count() as i32;
            }
        }
    }

    /// Whether this is the id of a topic that was given up.
    pub fn is_of_former(&self, id: TopicId) -> bool {
        self.topics.iter().any(|known| known.is_gone && known.id.is_some_and(|known| known.0 == id.0))
    }
}

/// A topic as an image has it, not another one of its name.
pub fn topic_of<'a>(image: &'a Image, known: &Topic) -> Option<&'a metadata::Topic> {
    let is_it = |topic: &&metadata::Topic| known.id.map_or(!known.is_remade, |id| topic.id.0 == id.0);
    image.topic(&known.name).filter(is_it)
}
