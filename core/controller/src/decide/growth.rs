//! Raises the replication factor of the coordinators' topics, `_schemas` and the audit topic as brokers join, and
//! spreads them over the racks of those brokers.
//!
//! Each of these topics is created on first use, possibly long before the second broker starts.
//! The topics of a restored cluster grow in the same way, back to the factors that they had.

use highwater_base::ids::{BrokerId, TopicId};
use highwater_base::limits::MOVED_PARTITIONS_MAX;
use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_metadata::record::Record;
use highwater_metadata::remote::ReplicationGoal;
use highwater_metadata::{Image, Partition, coordinator_topics};
use highwater_security::acl::reserved::AUDIT_TOPIC;

use super::draft::Draft;
use super::placement::{Load, addition, is_uneven, more_even};
use super::reassignment::towards;
use super::transition::Transition;

/// The number of restored topics that grow at a time.
const GROWING_TOPICS_MAX: usize = 16;

/// Starts reassignments that add replicas, up to the concurrency limit. Called after every decision, because any
/// decision may complete a reassignment or add a broker.
pub(super) fn advance(draft: &mut Draft) {
    for (topic, config) in coordinator_topics(draft.image().broker_config()) {
        grow(draft, topic, usize::try_from(config.replication_factor).unwrap_or(1));
    }
    let wanted = draft.image().broker_config().http.schemas_replication_factor;
    grow(draft, SCHEMAS_TOPIC, wanted.into());

    let wanted = draft.image().broker_config().offsets_topic.replication_factor;
    grow(draft, AUDIT_TOPIC, usize::try_from(wanted).unwrap_or(1));
    grow_restored(draft);
}

/// Ends the growth of a restored topic.
pub(super) fn drop_goal(draft: &mut Draft, topic: TopicId) {
    if draft.image().replication_goal(topic).is_some() {
        draft.push(Record::ReplicationGoal(ReplicationGoal { topic_id: topic.into(), factor: None }));
    }
}

fn grow_restored(draft: &mut Draft) {
    let image = draft.image();
    let mut reached = Vec::new();
    let mut growing = Vec::new();
    for (topic, factor) in image.replication_goals() {
        let factor = factor.min(image.remote_config().restored_factor_max);
        let fewest = topic.partitions().map(|(_, partition)| partition.replicas_before().count()).min();
        if fewest >= Some(factor) {
            reached.push(topic.id);
        } else if growing.len() < GROWING_TOPICS_MAX && fewest < Some(usable_brokers(image)) {
            growing.push((topic.name.clone(), factor));
        }
    }

    for topic in reached {
        drop_goal(draft, topic);
    }
    for (topic, factor) in growing {
        grow(draft, &topic, factor);
    }
}

fn grow(draft: &mut Draft, topic: &str, wanted: usize) {
    let image = draft.image();
    let Some(topic) = image.topic(topic) else { return };
    let usable = usable_brokers(image);
    let is_short = |partition: &Partition| partition.replicas.len() < wanted.min(usable);
    // Most decisions are heartbeats, which change nothing.
    let may_spread = !draft.is_empty() && has_racks(image);
    let is_due = |partition: &Partition| {
        is_short(partition) || may_spread && !partition.ignores_racks && is_uneven(image, &partition.replicas)
    };
    if !topic.partitions().any(|(_, partition)| is_due(partition)) {
        return;
    }

    let reassigning = topic.partitions().filter(|(_, partition)| partition.is_reassigning()).count();
    let mut load = Load::of(image);
    let mut begun = Vec::new();
    for (index, partition) in topic.partitions() {
        if reassigning + begun.len() >= MOVED_PARTITIONS_MAX {
            break;
        }
        if partition.is_reassigning() || partition.leader.is_none() || !is_due(partition) {
            continue;
        }

        let target = match is_short(partition) {
            true => Some(grown(image, partition, wanted, &load)),
            false => more_even(image, &partition.replicas, &load),
        };
        let Some(target) = target else { continue };
        load.add(&target);
        let Ok(transition) = towards(Transition::new(image, topic, partition), target) else { continue };
        begun.extend(transition.finish().map(|after| Record::Partition(after.to_record(topic.id, index))));
    }

    for record in begun {
        draft.push(record);
    }
}

fn grown(image: &Image, partition: &Partition, wanted: usize, load: &Load) -> Vec<BrokerId> {
    let mut target = partition.replicas.clone();
    while target.len() < wanted
        && let Some(another) = addition(image, &target, load)
    {
        target.push(another);
    }
    load.prefer_idle(&mut target);
    target
}

fn has_racks(image: &Image) -> bool {
    image.brokers().any(|broker| broker.rack.is_some())
}

fn usable_brokers(image: &Image) -> usize {
    image.brokers().filter(|broker| image.takes_records(broker.id) && !broker.is_drained).count()
}
