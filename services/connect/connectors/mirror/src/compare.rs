//! Compares the source cluster with the target, to decide whether the source can be switched off.
//!
//! The comparison reads both clusters and changes neither. It uses no state of the connectors, so it also works after
//! they are deleted.
//!
//! Deliberately absent: users, ACLs and quotas, which are not copied either.

mod records;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::admin;
use highwater_connect_api::{
    Access, Config, Context, Description, Error, Permit, Properties, Result, TopicPartition, Warnings,
};

use self::records::{GroupPosition, Scan};
use crate::cluster::{Cluster, Listing, Side};
use crate::keys;
use crate::naming::{Filter, Naming};
use crate::reader::Reader;
use crate::schemas::{Registration, SCHEMAS_TOPIC, Schemas};
use crate::settings::{self, ConfigRules, INHERITED_KEYS, SET_ON_TOPIC, TIMESTAMP_TYPE};

/// The protocol of the old registry's group, which runs until the source is switched off.
const REGISTRY_PROTOCOL: &str = "sr";

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Report {
    /// The reasons why the source cannot be switched off.
    pub differences: Vec<Finding>,
    /// What is not compared, or differs in a way that a migration explains.
    pub notes: Vec<Finding>,
    /// How much was compared.
    pub compared: Progress,
}

/// One difference or note.
#[derive(Debug)]
pub struct Finding {
    /// `records`, `settings`, `groups` or `schemas`.
    pub area: &'static str,
    /// The topic, partition, group or subject.
    pub subject: String,
    /// What was found.
    pub message: String,
}

/// How much a comparison has done.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The partitions that are done.
    pub partitions: usize,
    /// The partitions of all selected topics.
    pub partitions_total: usize,
    /// The records that were read, in both clusters together.
    pub records: u64,
    /// The groups with offsets in the selected topics.
    pub groups: usize,
    /// The versions of subjects.
    pub schemas: usize,
}

/// Compares what a source connector selects with its copy in the cluster that the client keys `target` lead to.
///
/// `connectors` has the configuration of the source connector, and may have that of a checkpoint connector, which
/// selects the groups. `on_progress` is called every few hundred records.
///
/// # Errors
/// A configuration is invalid, or a cluster cannot be read.
pub async fn compare(connectors: &[Properties], target: Properties, on_progress: &dyn Fn(Progress)) -> Result<Report> {
    let topics = connectors.iter().find(|config| is_of(config, &keys::SOURCE));
    let groups = connectors.iter().find(|config| is_of(config, &keys::CHECKPOINT));
    let Some(topics) = topics.filter(|_| connectors.len() == 1 + usize::from(groups.is_some())) else {
        return Err(Error::config("expected one MirrorSourceConnector, and at most one MirrorCheckpointConnector"));
    };

    let groups = Filter::new(&Config::new(groups.unwrap_or(topics).clone(), keys::CHECKPOINT.keys)?, "groups")?;
    let context = Context {
        group: String::new(),
        connector: String::new(),
        task: 0,
        config: Config::new(topics.clone(), keys::SOURCE.keys)?,
        access: Arc::new(Access::OPERATOR),
        cluster: Arc::new(target),
        permit: Permit::default(),
        is_trial: true,
        warnings: Warnings::default(),
    };

    let comparison = Comparison {
        source: View::new(&context, Cluster::source(&context)?).await?,
        target: View::new(&context, Cluster::target(&context).await?).await?,
        naming: Naming::new(&context.config),
        rules: ConfigRules::new(&context.config)?,
        positions: BTreeMap::new(),
        report: Report::default(),
        on_progress,
    };
    comparison.run(&Filter::new(&context.config, "topics")?, &groups).await
}

struct Comparison<'a> {
    source: View,
    target: View,
    naming: Naming,
    rules: ConfigRules,
    /// The groups in each source partition that is still to compare.
    positions: BTreeMap<TopicPartition, Vec<GroupPosition>>,
    report: Report,
    on_progress: &'a dyn Fn(Progress),
}

/// The connections to one cluster, and its topics.
struct View {
    cluster: Cluster,
    reader: Reader,
    listing: Listing,
}

impl Comparison<'_> {
    async fn run(mut self, topics: &Filter, groups: &Filter) -> Result<Report> {
        // A topic must not pass as its own copy.
        self.source.listing.is_also(&self.target.listing, &self.naming)?;

        let topics = self.select(topics)?;
        let partitions: Vec<_> = topics.iter().flat_map(|topic| self.source.partitions(topic)).collect();
        self.report.compared.partitions_total = partitions.len();
        self.positions = partitions.iter().map(|partition| (partition.clone(), Vec::new())).collect();
        let ends = self.source.ends(&partitions).await?;

        self.read_groups(groups).await?;
        groups.check()?;
        self.compare_schemas().await?;
        for topic in &topics {
            self.compare_topic(topic, &ends).await?;
        }

        for (partition, end) in self.source.ends(&partitions).await? {
            if ends[&partition] != end {
                self.report.differ("records", partition, "producers still write to it in the source");
            }
        }
        Ok(self.report)
    }

    fn select(&mut self, filter: &Filter) -> Result<Vec<String>> {
        let mut selected = Vec::new();
        let topics = self.source.listing.topics.keys();
        for topic in topics.filter(|topic| !self.naming.is_excluded(topic) && !self.naming.is_heartbeats(topic)) {
            if filter.selects(topic) {
                selected.push(topic.clone());
            } else {
                self.report.note("records", topic, "the connector does not select this topic");
            }
        }

        if selected.is_empty() {
            self.report.differ("records", "topics", "none is selected; check this key and the ACLs in the source");
        }
        filter.check().map(|()| selected)
    }

    /// Collects the groups' offsets, which are checked together with the records.
    async fn read_groups(&mut self, filter: &Filter) -> Result<()> {
        for (listed, coordinator) in self.source.cluster.list_groups().await? {
            let group = &listed.group_id;
            if !filter.selects(group) || listed.protocol_type == admin::share_groups::PROTOCOL {
                self.report.note("groups", group, "it is not selected or is a share group, so it is not compared");
                continue;
            }

            let mut offsets = self.source.cluster.offsets(group, Some(coordinator), &self.source.listing).await?;
            offsets.retain(|partition, _| self.positions.contains_key(partition));
            // Before Kafka 2.6, the list has no states.
            let has_members = !["", "Empty", "Dead"].contains(&listed.group_state.as_str());
            if has_members && listed.protocol_type != REGISTRY_PROTOCOL {
                self.report.differ("groups", group, "it still has members in the source");
            }
            self.report.compared.groups += usize::from(!offsets.is_empty());

            let translated = self.target.cluster.offsets(group, None, &self.target.listing).await?;
            for (partition, (upstream, _)) in offsets {
                let copy = TopicPartition::new(self.naming.remote(&partition.topic), partition.index);
                let Some(&(downstream, _)) = translated.get(&copy) else {
                    self.report.differ("groups", group, format_args!("it has no offset for {copy} in the target"));
                    continue;
                };
                let position = GroupPosition { group: group.clone(), upstream, downstream, behind: 0, ahead: 0 };
                self.positions.entry(partition).or_default().push(position);
            }
        }
        Ok(())
    }

    async fn compare_schemas(&mut self) -> Result<()> {
        let Some(source) = self.source.schemas().await? else {
            self.report.note("schemas", SCHEMAS_TOPIC, "the source has no such topic, so no schema is compared");
            return Ok(());
        };
        let target = self.target.schemas().await?.unwrap_or_default();
        self.report.compared.schemas = source.0.len();

        for (key @ (subject, version), registration) in &source.0 {
            if target.0.get(key) != Some(registration) {
                let message = format!("version {version} with the id {} is not in the target", registration.id);
                self.report.differ("schemas", subject, message);
            }
        }

        let known = source.by_id();
        for (key @ (_, id), schema) in target.0.values().map(Registration::meaning) {
            if known.get(&key).is_some_and(|original| *original != schema) {
                self.report.differ("schemas", format_args!("id {id}"), "it has another schema in the target");
            }
        }
        Ok(())
    }

    async fn compare_topic(&mut self, topic: &str, ends: &BTreeMap<TopicPartition, i64>) -> Result<()> {
        let remote = self.naming.remote(topic);
        let partitions = self.source.partitions(topic);
        let copies = self.target.partitions(&remote);
        if copies.is_empty() {
            self.report.differ("records", topic, format_args!("the target has no topic {remote}"));
            return Ok(());
        }
        if copies.len() != partitions.len() {
            let message = format!("it has {} partitions, and its copy has {}", partitions.len(), copies.len());
            self.report.differ("settings", topic, message);
        }

        let is_compacted = self.compare_settings(topic, &remote).await?;
        let copy_ends = self.target.ends(&copies).await?;
        for (partition, copy) in partitions.iter().zip(&copies) {
            self.source.reader.open(partition, 0..ends[partition]);
            self.target.reader.open(copy, 0..copy_ends[copy]);
            let groups = self.positions.remove(partition).unwrap_or_default();
            Scan { comparison: self, partition, end: ends[partition], groups }.run(is_compacted).await?;

            self.report.compared.partitions += 1;
            (self.on_progress)(self.report.compared);
        }
        Ok(())
    }

    /// Returns whether the source topic is compacted.
    async fn compare_settings(&mut self, topic: &str, remote: &str) -> Result<bool> {
        let source = self.source.cluster.describe(topic).await?;
        let copy = self.target.cluster.describe(remote).await?;

        for (row, wanted, current) in settings::differences(&source, &copy) {
            let key = row.name.as_str();
            let message = format!("{key} is {wanted} in the source and {current} in the copy");
            let matters = self.rules.copies(row) || key == TIMESTAMP_TYPE || settings::keeps_less(key, current, wanted);
            self.rules.check()?;
            // The target's registry may have created its topic, with settings of its own.
            if matters && remote != SCHEMAS_TOPIC {
                self.report.differ("settings", topic, message);
            } else if row.config_source == SET_ON_TOPIC || INHERITED_KEYS.contains(&key) {
                self.report.note("settings", topic, message);
            }
        }
        Ok(settings::value_of(&source, "cleanup.policy").is_some_and(|policy| policy.contains("compact")))
    }

    fn reader(&mut self, side: Side) -> &mut Reader {
        match side {
            Side::Source => &mut self.source.reader,
            Side::Target => &mut self.target.reader,
        }
    }
}

impl View {
    async fn new(context: &Context, mut cluster: Cluster) -> Result<Self> {
        Ok(Self { reader: Reader::new(context, cluster.side())?, listing: cluster.list().await?, cluster })
    }

    fn partitions(&self, topic: &str) -> Vec<TopicPartition> {
        let count = self.listing.topics.get(topic).map_or(0, |topic| topic.leaders.len());
        (0..).take(count).map(|index| TopicPartition::new(topic, PartitionIndex(index))).collect()
    }

    /// The high watermark of each of these partitions.
    async fn ends(&mut self, partitions: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, i64>> {
        // Leaders change during a long comparison.
        let listing = self.cluster.list().await?;
        let ends = self.cluster.offsets_by_time(&listing, partitions.iter(), admin::offsets::LATEST).await?;
        match partitions.iter().find(|partition| !ends.contains_key(partition)) {
            Some(partition) => Err(self.cluster.side().blame(Error::unavailable("it has no leader").about(partition))),
            None => Ok(ends),
        }
    }

    async fn schemas(&mut self) -> Result<Option<Schemas>> {
        if !self.listing.topics.contains_key(SCHEMAS_TOPIC) {
            return Ok(None);
        }
        Schemas::read(&mut self.reader).await.map(Some)
    }
}

impl Report {
    fn differ(&mut self, area: &'static str, subject: impl Display, message: impl Display) {
        self.differences.push(Finding { area, subject: subject.to_string(), message: message.to_string() });
    }

    fn note(&mut self, area: &'static str, subject: impl Display, message: impl Display) {
        self.notes.push(Finding { area, subject: subject.to_string(), message: message.to_string() });
    }
}

/// Whether a configuration names this connector, in full or by an alias.
fn is_of(config: &Properties, connector: &Description) -> bool {
    let alias = |class: &str| class.trim().trim_end_matches("Connector").rsplit('.').next().map(str::to_owned);
    config.get("connector.class").is_some_and(|class| alias(class) == alias(connector.classes[0]))
}
