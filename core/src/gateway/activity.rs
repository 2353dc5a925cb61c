//! DescribeActivity: the samples that the driver has taken, as far as the caller may see them.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_activity::{ActivitySample, LagActivity, TopicActivity};
use highwater_wire::{DescribeActivityRequest, DescribeActivityResponse};

use super::Gateway;
use super::call::Context;

impl Gateway {
    /// Replaces the samples.
    pub fn set_activity(&mut self, samples: Vec<Arc<ActivitySample>>) {
        self.activity = samples;
    }
}

pub(super) fn describe(context: &Context<'_>, request: &DescribeActivityRequest) -> DescribeActivityResponse {
    let topic = request.topic.as_deref();
    let group = request.group.as_deref();
    let has_totals = context.may(Operation::Describe, Resource::CLUSTER);

    let select = |(at, sample): (usize, &Arc<ActivitySample>)| {
        let is_newest = at + 1 == context.activity.len();
        let is_listed = is_newest && topic.is_none() && group.is_none();
        let has_topic = |row: &&TopicActivity| {
            // A group's rate is that of its offsets, less the markers of topics that other brokers may lead.
            let corrects_group = is_newest && group.is_some() && row.marker_fraction > 0.0;
            (is_listed || corrects_group || topic == Some(&row.name)) && context.may_describe_topic(&row.name)
        };
        let has_group = |id: &str| (is_listed || group == Some(id)) && context.may_describe_group(id);
        let has_lag = |lag: &&LagActivity| {
            (is_listed || group == Some(&lag.group) || is_newest && topic == Some(&lag.topic))
                && context.may_describe_group(&lag.group)
                && context.may_describe_topic(&lag.topic)
        };
        let lags: Vec<_> = sample.lags.iter().filter(has_lag).cloned().collect();
        // Without its flag, an unmeasured lag would look like a small one.
        let readers: BTreeSet<_> = lags.iter().map(|lag| &lag.group).collect();
        let unmeasured = sample.unmeasured_groups.iter().filter(|id| readers.contains(id) || has_group(id));
        let unmeasured_groups = unmeasured.cloned().collect();

        ActivitySample {
            time_ms: sample.time_ms,
            is_complete: sample.is_complete,
            broker: sample.broker.clone().filter(|_| has_totals),
            topics: sample.topics.iter().filter(has_topic).cloned().collect(),
            groups: sample.groups.iter().filter(|it| has_group(&it.group)).cloned().collect(),
            lags,
            has_all_topics: sample.has_all_topics,
            has_all_lags: sample.has_all_lags,
            coverage: sample.coverage.clone(),
            unmeasured_groups,
            ..if request.wants_clients { clients(context, sample) } else { ActivitySample::default() }
        }
    };

    let skipped = if request.wants_clients { context.activity.len().saturating_sub(1) } else { 0 };
    DescribeActivityResponse { samples: context.activity.iter().enumerate().skip(skipped).map(select).collect() }
}

/// A sample with only the clients, partitions and writers that the caller may see.
fn clients(context: &Context<'_>, sample: &ActivitySample) -> ActivitySample {
    let sees_all = context.may(Operation::Describe, Resource::CLUSTER);
    let own_name = context.caller.principal().name().map(|name| &**name);

    let clients = sample.clients.iter().flatten().filter(|client| sees_all || own_name == Some(&client.user));
    let partitions = sample.partitions.iter().filter(|partition| context.may_describe_topic(&partition.topic));
    let writers = sample.writers.iter().filter(|writer| match sees_all {
        true => context.may_describe_topic(&writer.topic),
        false => context.may(Operation::Read, Resource::topic(&writer.topic)),
    });
    ActivitySample {
        clients: Some(clients.cloned().collect()),
        partitions: partitions.cloned().collect(),
        writers: writers.cloned().collect(),
        ..Default::default()
    }
}

impl Context<'_> {
    fn may_describe_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, Resource::topic(name))
    }

    fn may_describe_group(&self, id: &str) -> bool {
        self.may(Operation::Describe, Resource::group(id))
    }
}
