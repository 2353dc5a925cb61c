//! Checks topics against the rules.

use std::fmt;
use std::sync::Arc;

use highwater_base::ids::BrokerId;

use super::{Demand, Rule, Rules, is_exempt};
use crate::config::{Flush, TopicConfig, TopicDefaults, topic_key};
use crate::{Image, Partition, Topic};

const BYTES_TOTAL: &str = "bytes.total.max";
const PARTITIONS_TOTAL: &str = "partitions.total.max";

/// A rule that is broken.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The topic; `None` if the topics under the rule's prefix break it together.
    pub topic: Option<Arc<str>>,
    /// The rule.
    pub rule: Rule,
    /// The setting that breaks it. One rule can restrict several.
    setting: &'static str,
    /// The value of that setting.
    value: String,
    /// How far that is from the rule.
    excess: u64,
}

/// What topics count towards the limits on totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Their partitions.
    pub partitions: u64,
    /// The most bytes that their replicas retain. Topics without a `retention.bytes` count for nothing.
    pub bytes: u128,
}

/// The check of one topic, as one broker sees it.
struct Inspection<'a> {
    rules: &'a Rules,
    topic: &'a Topic,
    defaults: &'a TopicDefaults,
    config: &'a TopicConfig,
    /// Names that broker, unless it is this one.
    place: &'a str,
    found: &'a mut Vec<Violation>,
}

impl Violation {
    /// All violations in a cluster: those of single topics, by name, and then those of totals.
    pub fn all(image: &Image) -> Vec<Self> {
        if image.rules().is_empty() {
            return Vec::new();
        }
        let of_topics = image.topics().flat_map(|topic| Self::of_topic(image, topic));
        let totals = image.rules().iter().filter(|rule| [BYTES_TOTAL, PARTITIONS_TOTAL].contains(&rule.key));
        of_topics.chain(totals.filter_map(|rule| Self::of_total(rule, Footprint::under(image, &rule.prefix)))).collect()
    }

    /// The rules that a topic breaks on its own, on any broker.
    pub fn of_topic(image: &Image, topic: &Topic) -> Vec<Self> {
        let mut found = Vec::new();
        let mut inspect = |defaults: &TopicDefaults, config: &TopicConfig, place: &str| {
            Inspection { rules: image.rules(), topic, defaults, config, place, found: &mut found }.run();
        };

        inspect(image.topic_defaults(), &topic.config, "");
        for (broker, defaults) in image.other_defaults() {
            inspect(defaults, &defaults.resolve(&topic.configs), &place_of(*broker));
        }
        found
    }

    /// The violation of a limit on a total by topics with this footprint.
    pub fn of_total(rule: &Rule, total: Footprint) -> Option<Self> {
        let setting = if rule.key == BYTES_TOTAL { "bytes" } else { "partitions" };
        let count = total.counted_by(rule);
        let excess = count.checked_sub(rule.limit()?.into()).filter(|excess| *excess > 0)?;
        let excess = u64::try_from(excess).unwrap_or(u64::MAX);
        Some(Self { topic: None, rule: rule.clone(), setting, value: count.to_string(), excess })
    }

    /// Whether it is new or worse, compared with the earlier violations of the same topic.
    pub fn is_worse_than(&self, earlier: &[Self]) -> bool {
        let same = earlier.iter().find(|other| other.rule == self.rule && other.setting == self.setting);
        same.is_none_or(|same| self.excess > same.excess)
    }

    /// What breaks the rule.
    pub fn actual(&self) -> String {
        match self.topic {
            Some(_) => format!("{} is {}", self.setting, self.value),
            None => format!("the total is {} {}", self.value, self.setting),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.topic {
            Some(topic) if self.value == "compact" => {
                write!(f, "topic {topic} breaks the rule {}: its {}, ", self.rule, self.actual())?;
                f.write_str("and no rule compacted.exempt=true covers it")
            }
            Some(topic) => write!(f, "topic {topic} breaks the rule {}: its {}", self.rule, self.actual()),
            None => write!(f, "the topics break the rule {}: {}", self.rule, self.actual()),
        }
    }
}

impl Footprint {
    /// That of one topic, on the broker where it is largest.
    pub fn of(image: &Image, topic: &Topic) -> Self {
        if is_exempt(&topic.name) {
            return Self::default();
        }
        let replicas: usize = topic.partitions().map(|(_, partition)| factors(partition).1).sum();
        let elsewhere = image.other_defaults().iter().map(|(_, defaults)| defaults.resolve(&topic.configs));
        let limits = elsewhere.chain([Arc::clone(&topic.config)]).filter_map(|config| replica_bytes_max(&config));
        let bytes = limits.max().map_or(0, |bytes| bytes * replicas as u128);
        Self { partitions: topic.partition_count() as u64, bytes }
    }

    /// That of all topics with a prefix.
    pub fn under(image: &Image, prefix: &str) -> Self {
        let topics = image.topics_from(prefix).take_while(|topic| topic.name.starts_with(prefix));
        topics.fold(Self::default(), |sum, topic| sum.replaced(Self::default(), Self::of(image, topic)))
    }

    /// The same total after one of its topics has changed.
    #[must_use]
    pub fn replaced(self, before: Self, after: Self) -> Self {
        Self {
            partitions: self.partitions + after.partitions - before.partitions,
            bytes: self.bytes + after.bytes - before.bytes,
        }
    }

    /// The part that a limit on a total counts.
    pub fn counted_by(self, rule: &Rule) -> u128 {
        if rule.key == BYTES_TOTAL { self.bytes } else { self.partitions.into() }
    }
}

impl Rules {
    /// The limits on the totals that a topic counts towards.
    pub fn totals_of<'a>(&'a self, topic: &str) -> impl Iterator<Item = &'a Rule> {
        self.covering(PARTITIONS_TOTAL, topic).chain(self.covering(BYTES_TOTAL, topic))
    }

    fn limit_of(&self, key: &str, topic: &Topic) -> Option<(&Rule, u64)> {
        let rule = self.governing(key, &topic.name)?;
        Some((rule, rule.limit()?))
    }
}

impl Inspection<'_> {
    fn run(mut self) {
        self.check_name();
        self.check_partitions();
        self.check_durability();
        self.check_retention();
    }

    fn check_name(&mut self) {
        let Some(rule) = self.rules.governing("name.pattern", &self.topic.name) else { return };
        if !matches!(&rule.demand, Demand::Pattern(pattern) if pattern.matches(&self.topic.name).unwrap_or(false)) {
            self.report(rule, "name", &self.topic.name, 1);
        }
    }

    fn check_partitions(&mut self) {
        let count = self.topic.partition_count() as u64;
        if let Some((rule, limit)) = self.rules.limit_of("partitions.max", self.topic) {
            self.report(rule, "number of partitions", count, count.saturating_sub(limit));
        }
        self.check_least("replication.factor.min", "replication factor", |partition| factors(partition).0);

        let configured = self.defaults.min_insync_replicas(&self.topic.configs);
        self.check_least("insync.replicas.min", "min.insync.replicas", |partition| {
            // The partition's own minimum falls only when a reassignment has removed its replicas.
            let (factor, _) = factors(partition);
            Partition::isr_min_of(configured, factor, factor)
        });
    }

    /// Each partition adds to the excess, so that one bad partition does not excuse another.
    fn check_least(&mut self, key: &str, setting: &'static str, count: impl Fn(&Partition) -> usize) {
        let Some((rule, least)) = self.rules.limit_of(key, self.topic) else { return };
        let counts = || self.topic.partitions().map(|(_, partition)| count(partition) as u64);
        let excess = counts().map(|count| least.saturating_sub(count)).sum();
        self.report(rule, setting, counts().min().unwrap_or(0), excess);
    }

    fn check_durability(&mut self) {
        let name = &self.topic.name;
        let config = self.config;
        if let Some(rule) = self.rules.governing("sync.required", name) {
            self.report(rule, "flush", "page-cache", (config.flush == Flush::PageCache).into());
        }
        if let Some(rule) = self.rules.governing("clean.election.required", name) {
            self.report(rule, "unclean.leader.election.enable", true, config.unclean_leader_election_enable.into());
        }
    }

    fn check_retention(&mut self) {
        let name = &self.topic.name;
        let config = self.config;
        let policy = config.cleanup_policy;
        if policy.compact && !policy.delete && self.rules.governing("compacted.exempt", name).is_some() {
            return;
        }

        let for_time = self.rules.limit_of("retention.ms.max", self.topic);
        let for_size = self.rules.covering(BYTES_TOTAL, name).find(|rule| rule.limit().is_some());
        if !policy.delete {
            for rule in for_time.map(|(rule, _)| rule).into_iter().chain(for_size) {
                self.report(rule, "cleanup.policy", if policy.compact { "compact" } else { "empty" }, 1);
            }
        }
        if let Some(rule) = for_size {
            self.report(rule, "retention.bytes", -1, config.retention_bytes.is_none().into());
        }

        let Some((rule, limit)) = for_time else { return };
        match config.retention_ms {
            Some(ms) => self.report(rule, "retention.ms", ms, ms.saturating_sub(limit)),
            None => self.report(rule, "retention.ms", -1, u64::MAX),
        }

        // A segment expires by its newest timestamp, so one that stays open or is dated ahead keeps its records too.
        for (setting, ms) in [
            ("segment.ms", config.segment_ms),
            ("message.timestamp.after.max.ms", config.message_timestamp_after_max_ms.unsigned_abs()),
        ] {
            self.report(rule, setting, ms, ms.saturating_sub(limit.max(built_in_ms(setting))));
        }
    }

    /// Notes a violation, unless its excess is 0, or no more than that on another broker.
    fn report(&mut self, rule: &Rule, setting: &'static str, value: impl ToString, excess: u64) {
        let is_same = |other: &Violation| other.rule == *rule && other.setting == setting;
        if excess <= self.found.iter().find(|other| is_same(other)).map_or(0, |other| other.excess) {
            return;
        }

        let topic = Some(Arc::clone(&self.topic.name));
        let value = value.to_string() + self.place;
        self.found.retain(|other| !is_same(other));
        self.found.push(Violation { topic, rule: rule.clone(), setting, value, excess });
    }
}

fn place_of(broker: Option<BrokerId>) -> String {
    broker.map_or_else(|| " on other brokers".to_owned(), |id| format!(" on broker {}", id.0))
}

/// The default of a duration where nobody has set one.
fn built_in_ms(key: &str) -> u64 {
    topic_key(key).and_then(|key| key.default?.parse().ok()).expect("the key has a duration as its default")
}

/// The lower and the higher replication factor of a reassignment. It may still be cancelled, so both count.
fn factors(partition: &Partition) -> (usize, usize) {
    let before = partition.replicas_before().count();
    let after = partition.replicas_after().count();
    (before.min(after), before.max(after))
}

/// Retention deletes whole segments, so a replica exceeds `retention.bytes` by up to one.
fn replica_bytes_max(config: &TopicConfig) -> Option<u128> {
    let retained = config.retention_bytes.filter(|_| config.cleanup_policy.delete)?;
    Some(u128::from(retained) + u128::from(config.segment_bytes))
}
