//! Raises the replication factor of the coordinators' topics, `_schemas` and the audit topic as brokers join.
//!
//! Each of these topics is created on first use, possibly long before the second broker starts.

use highwater_base::limits::MOVED_PARTITIONS_MAX;
use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_metadata::coordinator_topics;
use highwater_metadata::record::Record;
use highwater_security::acl::reserved::AUDIT_TOPIC;

use super::draft::Draft;
use super::placement::{Load, replacement};
use super::reassignment::towards;
use super::transition::Transition;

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
}

fn grow(draft: &mut Draft, topic: &str, wanted: usize) {
    let image = draft.image();
    let Some(topic) = image.topic(topic) else { return };
    let usable = image.brokers().filter(|broker| image.takes_records(broker.id) && !broker.is_drained).count();
    let is_short = |count: usize| count < wanted.min(usable);
    if !topic.partitions().any(|(_, partition)| is_short(partition.replicas.len())) {
        return;
    }
    let reassigning = topic.partitions().filter(|(_, partition)| partition.is_reassigning()).count();
    let mut load = Load::of(image);
    let mut begun = Vec::new();
    for (index, partition) in topic.partitions() {
        if reassigning + begun.len() >= MOVED_PARTITIONS_MAX {
            break;
        }
        let mut target = partition.replicas.clone();
        if partition.is_reassigning() || partition.leader.is_none() || !is_short(target.len()) {
            continue;
        }
        while target.len() < wanted
            && let Some(another) = replacement(image, &target, &load)
        {
            target.push(another);
        }
        load.prefer_idle(&mut target);
        load.add(&target);
        let Ok(transition) = towards(Transition::new(image, topic, partition), target) else { continue };
        begun.extend(transition.finish().map(|after| Record::Partition(after.to_record(topic.id, index))));
    }
    begun.into_iter().for_each(|record| draft.push(record));
}
