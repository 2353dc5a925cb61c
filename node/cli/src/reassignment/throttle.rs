//! Replication throttles for reassignments (KIP-73).
//!
//! A throttle consists of `partition:broker` entries in a topic's configuration, and a rate on each broker that they
//! name. Entries are written before the rates and removed after them, so the cluster's configuration alone tells a
//! later command what an interrupted one has left behind.
//!
//! Never touched: a topic's `*`, the cluster-wide default rates, and the rates of brokers that no entry names.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_wire::ErrorCode;
use highwater_wire::incremental_alter_configs::IncrementalAlterConfigsResponse;

use crate::admin::{Admin, Reassignment, topics_of};
use crate::configs::configured;
use crate::error::{CliError, check, error_of};
use crate::size::parse_size;

/// The topic keys, for the leader's side and the follower's.
const REPLICA_KEYS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// The broker keys, in the same order.
const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// Anything slower is more likely a forgotten unit than intended.
const RATE_MIN: u64 = 1024;

/// A limit in bytes per second; `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate(pub Option<u64>);

impl Rate {
    /// `none`, or a size per second.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text == "none" {
            return Ok(Self(None));
        }
        match parse_size(text.strip_suffix("/s").unwrap_or(text)) {
            Some(rate) if rate >= RATE_MIN && i64::try_from(rate).is_ok() => Ok(Self(Some(rate))),
            _ => Err("expected `none`, or at least 1kB per second as a whole number, like 500kB or 50MB".to_owned()),
        }
    }
}

/// Throttles reassignments that are about to start.
pub async fn add(admin: &mut Admin, reassignments: &[Reassignment], rate: Rate) -> Result<(), CliError> {
    let copying: Vec<_> = reassignments.iter().filter(|it| it.adding().next().is_some()).collect();
    if rate.0.is_none() || copying.is_empty() {
        return Ok(());
    }
    let running = admin.reassignments().await?;
    let topics = topics_of(copying.iter().copied().chain(&running).map(|it| &it.partition));
    let before = Entries::read(admin, &topics).await?;
    let mut added = Entries::default();
    copying.iter().for_each(|reassignment| added.insert(reassignment));
    warn_of_replaced_rates(admin, &(&added.brokers() - &before.brokers())).await?;
    before.merged(&added).write(admin, &before).await?;
    set_rates(admin, &added.brokers(), rate).await
}

/// Changes the rate of those `running` reassignments that are throttled.
pub async fn adjust(admin: &mut Admin, running: &[Reassignment], rate: Rate) -> Result<(), CliError> {
    let entries = Entries::read(admin, &topics_of(running.iter().map(|it| &it.partition))).await?;
    set_rates(admin, &entries.brokers(), rate).await
}

/// Removes the throttles of partitions that are not being reassigned, in `topics` or in all. Returns whether there were
/// any.
pub async fn remove_finished(admin: &mut Admin, topics: Option<Vec<String>>) -> Result<bool, CliError> {
    let mut topics = match topics {
        Some(topics) => topics,
        None => topics_of(admin.partitions(None).await?.keys()),
    };
    let running: BTreeSet<_> = admin.reassignments().await?.into_iter().map(|it| it.partition).collect();
    // Their entries say which brokers still need a rate.
    topics.extend(topics_of(&running));
    topics.sort();
    topics.dedup();
    let before = Entries::read(admin, &topics).await?;
    let after = before.restricted_to(&running);
    set_rates(admin, &(&before.brokers() - &after.brokers()), Rate(None)).await?;
    after.write(admin, &before).await?;
    Ok(after != before)
}

/// The throttled replicas of some topics, by topic and side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entries(BTreeMap<String, [Side; 2]>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Side {
    /// Whether the operator has throttled every replica with `*`. The value must then stay as it is.
    is_wildcard: bool,
    /// Partition and broker.
    replicas: BTreeSet<(i32, i32)>,
}

impl Entries {
    async fn read(admin: &mut Admin, topics: &[String]) -> Result<Self, CliError> {
        let configs = admin.topic_configs(topics, &REPLICA_KEYS).await?;
        let sides = configs.into_iter().map(|(topic, rows)| {
            let value = |key| rows.iter().find(|row| row.name == key).and_then(|row| row.value.as_deref());
            (topic, REPLICA_KEYS.map(|key| Side::parse(value(key).unwrap_or_default())))
        });
        Ok(Self(sides.collect()))
    }

    /// Any current replica may become the leader that sends; the new ones receive.
    fn insert(&mut self, reassignment: &Reassignment) {
        let TopicPartition { topic, index } = &reassignment.partition;
        let [leader, follower] = self.0.entry(topic.clone()).or_default();
        leader.replicas.extend(reassignment.from.iter().map(|broker| (index.0, *broker)));
        follower.replicas.extend(reassignment.adding().map(|broker| (index.0, broker)));
    }

    fn merged(&self, added: &Self) -> Self {
        let mut merged = self.clone();
        for (topic, sides) in &added.0 {
            for (side, added) in merged.0.entry(topic.clone()).or_default().iter_mut().zip(sides) {
                side.replicas.extend(&added.replicas);
            }
        }
        merged
    }

    fn restricted_to(&self, partitions: &BTreeSet<TopicPartition>) -> Self {
        let mut kept = self.clone();
        for (topic, sides) in &mut kept.0 {
            let is_kept = |index| partitions.contains(&TopicPartition::new(topic, PartitionIndex(index)));
            sides.iter_mut().for_each(|side| side.replicas.retain(|(index, _)| is_kept(*index)));
        }
        kept
    }

    fn brokers(&self) -> BTreeSet<i32> {
        self.0.values().flatten().flat_map(|side| &side.replicas).map(|(_, broker)| *broker).collect()
    }

    /// Stores what differs from `before`.
    async fn write(&self, admin: &mut Admin, before: &Self) -> Result<(), CliError> {
        let changed = self.0.iter().filter(|(topic, sides)| before.0.get(*topic) != Some(sides));
        let resources = changed.map(|(topic, sides)| {
            let listed = REPLICA_KEYS.into_iter().zip(sides).filter(|(_, side)| !side.is_wildcard);
            Resource::Topic(topic).alteration(listed.map(|(key, side)| (key, side.value())))
        });
        let request = admin::configs::alter(resources.collect());
        if request.resources.is_empty() {
            return Ok(());
        }
        for result in admin.call(Target::Any, request, first_error).await?.responses {
            if error_of(result.error_code) != Some(ErrorCode::UnknownTopicOrPartition) {
                let what = format!("change the throttled replicas of topic {}", result.resource_name);
                check(&what, result.error_code, &result.error_message)?;
            }
        }
        Ok(())
    }
}

impl Side {
    fn parse(value: &str) -> Self {
        let pair = |entry: &str| {
            let (partition, broker) = entry.trim().split_once(':')?;
            Some((partition.parse().ok()?, broker.parse().ok()?))
        };
        Self { is_wildcard: value.trim() == "*", replicas: value.split(',').filter_map(pair).collect() }
    }

    /// `None` if the key is to be deleted.
    fn value(&self) -> Option<String> {
        let entries: Vec<_> = self.replicas.iter().map(|(partition, broker)| format!("{partition}:{broker}")).collect();
        (!entries.is_empty()).then(|| entries.join(","))
    }
}

/// Sets or deletes both rates on those of `ids` that are registered.
async fn set_rates(admin: &mut Admin, ids: &BTreeSet<i32>, rate: Rate) -> Result<(), CliError> {
    if ids.is_empty() {
        return Ok(());
    }
    for broker in admin.brokers().await?.iter().filter(|broker| ids.contains(&broker.id)) {
        let rates = RATE_KEYS.map(|key| (key, rate.0.map(|rate| rate.to_string())));
        let resources = vec![Resource::Broker(Some(broker.id)).alteration(rates)];
        let request = admin::configs::alter(resources);
        for result in admin.call(broker.config_target(), request, first_error).await?.responses {
            check(&format!("change the throttle of broker {}", broker.id), result.error_code, &result.error_message)?;
        }
    }
    Ok(())
}

/// Reports rates that the operator has set on single brokers, since they will not be restored.
async fn warn_of_replaced_rates(admin: &mut Admin, ids: &BTreeSet<i32>) -> Result<(), CliError> {
    for broker in admin.brokers().await?.iter().filter(|broker| !broker.is_down && ids.contains(&broker.id)) {
        let config = configured(admin.session(), Resource::Broker(Some(broker.id))).await?;
        for (key, value) in RATE_KEYS.iter().filter_map(|key| Some((key, config.get(*key)?.as_ref()?))) {
            eprintln!(
                "highwater: replacing {key}={value} of broker {}; to keep a permanent rate, set it with `highwater \
                 broker alter --all`",
                broker.id
            );
        }
    }
    Ok(())
}

fn first_error(response: &IncrementalAlterConfigsResponse) -> i16 {
    response.responses.iter().map(|result| result.error_code).find(|code| *code != 0).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_entries_of_running_reassignments_are_kept() {
        let partition = |index| TopicPartition::new("t", PartitionIndex(index));
        let mut added = Entries::default();
        added.insert(&Reassignment { partition: partition(1), from: vec![1, 2], to: vec![2, 4] });
        let stored = Entries([("t".to_owned(), [Side::parse("0:1, 0:3"), Side::parse("*")])].into());
        let merged = stored.merged(&added);
        assert_eq!(merged.0["t"][0].value().unwrap(), "0:1,0:3,1:1,1:2");
        assert_eq!(merged.brokers(), [1, 2, 3, 4].into());
        assert_eq!(merged.restricted_to(&[partition(1)].into()).brokers(), [1, 2, 4].into());
        let [leader, follower] = &merged.restricted_to(&BTreeSet::new()).0["t"];
        assert!(leader.value().is_none() && follower.is_wildcard);
    }

    #[test]
    fn a_rate_without_its_unit_is_rejected() {
        assert_eq!(Rate::parse("2MB/s"), Ok(Rate(Some(2 << 20))));
        assert_eq!(Rate::parse("none"), Ok(Rate(None)));
        for wrong in ["0", "50", "fast", "9999999999GB"] {
            assert!(Rate::parse(wrong).is_err(), "{wrong}");
        }
    }
}
