//! What a scrape has found, and the ways in which the metrics of the table sample it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use highwater_client_machine::admin::share_groups::Backlog;
use highwater_core::disk::space::SpaceReport;
use highwater_core::ids::{PartitionId, TopicId};
use highwater_core::measure::{Gauge, LogMeasures, Measures, ShareCounters, ShareMeasures, Traffic};
use highwater_core::metadata::Image;
use highwater_core::metadata::racks::{RackRisks, Subject};
use highwater_core::usage::Usage;
use highwater_object_store::Store;
use highwater_rest::Rejections;

use super::clients::Totals;
use super::lag::Lag;
use super::series::Series;
use super::shares::{ShareLag, ShareTotals};
use crate::audit::AuditLog;
use crate::tls::Tls;

/// What a scrape has found.
pub(super) struct Scrape<'a> {
    pub(super) measures: &'a Measures,
    pub(super) lags: &'a [Lag],
    pub(super) share_lags: &'a [ShareLag],
    pub(super) share_totals: &'a ShareTotals,
    pub(super) clients: &'a Totals,
    pub(super) transaction_ages: &'a BTreeMap<TopicId, Duration>,
    pub(super) tls: &'a Tls,
    pub(super) rest_rejections: &'a Rejections,
    pub(super) audit: &'a AuditLog,
    pub(super) store: &'a Store,
    pub(super) with_partitions: bool,
}

impl Scrape<'_> {
    pub(super) fn gauge(&self, out: &mut Series<'_>, gauge: Gauge) {
        out.put(&[], self.measures.gauges.get(&gauge).unwrap_or(&0));
    }

    pub(super) fn disk(&self, out: &mut Series<'_>, sample: fn(SpaceReport) -> Option<u64>) {
        if let Some(value) = self.measures.space.and_then(sample) {
            out.put(&[], value);
        }
    }

    /// Only the active controller reports cluster-wide values, so that a sum over all nodes is correct.
    pub(super) fn cluster_image(&self) -> Option<&Image> {
        let is_active = self.measures.gauges.get(&Gauge::ActiveController) == Some(&1);
        self.measures.image.as_deref().filter(|_| is_active)
    }

    pub(super) fn of_cluster(&self, out: &mut Series<'_>, count: fn(&Image) -> usize) {
        out.put(&[], self.cluster_image().map_or(0, count));
    }

    pub(super) fn rack_risks(&self, out: &mut Series<'_>, subject: Subject) {
        let Some(image) = self.cluster_image() else { return };
        let risks = RackRisks::of_image(image, &self.measures.voters, |_| subject == Subject::Partitions);

        let racks: BTreeSet<_> = image.brokers().map(|broker| broker.rack.as_deref().unwrap_or_default()).collect();
        for rack in racks {
            let own = risks.iter().filter(|risk| risk.rack == rack && risk.subject == subject);
            out.put(&[rack], own.map(|risk| risk.count).sum::<usize>());
        }
    }

    pub(super) fn traffic(&self, out: &mut Series<'_>, count: fn(&Traffic) -> u64) {
        for (topic, traffic) in self.measures.traffic_by_topic() {
            self.of_topic(out, &[], topic, count(&traffic));
        }
    }

    /// A counter has no series while it is 0, which most are for most clients.
    pub(super) fn clients(&self, out: &mut Series<'_>, count: fn(&Usage) -> f64) {
        for (name, usage) in self.clients.iter().filter(|(_, usage)| count(usage) > 0.0) {
            out.put(&[&name.user, &name.client_id], count(usage));
        }
    }

    /// The sum for each topic that has a sample.
    pub(super) fn logs_by_topic(&self, out: &mut Series<'_>, sample: fn(&LogMeasures) -> Option<u64>) {
        let mut sums: BTreeMap<TopicId, u64> = BTreeMap::new();
        for log in &self.measures.logs {
            if let Some(count) = sample(log) {
                *sums.entry(log.partition.topic).or_default() += count;
            }
        }
        for (topic, sum) in sums {
            self.of_topic(out, &[], topic, sum);
        }
    }

    pub(super) fn logs<T: Display>(&self, out: &mut Series<'_>, sample: fn(&LogMeasures) -> T) {
        self.measures.logs.iter().for_each(|log| self.of_partition(out, &[], log.partition, sample(log)));
    }

    pub(super) fn partitions_without_offset(&self, out: &mut Series<'_>) {
        let groups = || self.measures.groups.iter();
        let committed = groups().flat_map(|known| known.offsets()).map(|(group, partition, _)| (group, partition, 0));
        let uncommitted =
            groups().flat_map(|known| known.uncommitted()).map(|(group, partition)| (group, partition, 1));
        self.sum_by_topic(out, committed.chain(uncommitted));
    }

    pub(super) fn share_backlogs(&self, out: &mut Series<'_>, count: fn(&Backlog) -> i64) {
        self.sum_by_topic(out, self.share_lags.iter().map(|lag| (&*lag.group, lag.partition, count(&lag.backlog))));
    }

    pub(super) fn share_partitions(&self, out: &mut Series<'_>, count: fn(&ShareMeasures) -> i64) {
        self.sum_by_topic(out, self.measures.shares.iter().map(|share| (&*share.group, share.partition, count(share))));
    }

    /// `labels` are those between the group and the topic.
    pub(super) fn share_counters(&self, out: &mut Series<'_>, labels: &[&str], count: fn(&ShareCounters) -> i64) {
        for ((group, topic), counters) in &self.share_totals.by_topic {
            self.of_topic(out, &[&[group.as_str()], labels].concat(), *topic, count(counters));
        }
    }

    pub(super) fn sum_by_topic<'g>(
        &self,
        out: &mut Series<'_>,
        counts: impl Iterator<Item = (&'g str, PartitionId, i64)>,
    ) {
        let mut sums: BTreeMap<_, i64> = BTreeMap::new();
        for (group, partition, count) in counts {
            let sum = sums.entry((group, partition.topic)).or_default();
            *sum = sum.saturating_add(count);
        }
        for ((group, topic), sum) in sums {
            self.of_topic(out, &[group], topic, sum);
        }
    }

    pub(super) fn of_topic(&self, out: &mut Series<'_>, before: &[&str], topic: TopicId, sample: impl Display) {
        self.name_of(topic).inspect(|topic| out.put(&[before, &[topic]].concat(), sample));
    }

    pub(super) fn of_partition(&self, out: &mut Series<'_>, before: &[&str], id: PartitionId, sample: impl Display) {
        self.name_of(id.topic).inspect(|topic| out.put(&[before, &[topic, &id.index.to_string()]].concat(), sample));
    }

    /// None of a topic that has just been deleted.
    pub(super) fn name_of(&self, topic: TopicId) -> Option<&str> {
        Some(&self.measures.image.as_ref()?.topic_by_id(topic)?.name)
    }
}
