//! Finds the source partitions of one task, and prepares the target's topics for them.
//!
//! A partition's task depends only on its name and the number of tasks. Only that task changes its offset, so the
//! offsets that a task starts with stay valid for partitions that it finds later.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::partition_of_key;
use highwater_connect_api::{AclOperation, Context, Error, ErrorKind, Need, Result, TopicPartition, WarningKind};
use highwater_wire::Uuid;

use crate::cluster::{Cluster, Listing};
use crate::naming::{Filter, Naming};
use crate::schedule::Schedule;
use crate::schemas::SCHEMAS_TOPIC;
use crate::settings::{ConfigRules, Settings};

/// The task's view of both clusters.
pub(crate) struct Replicas {
    pub source: Cluster,
    pub target: Cluster,
    pub naming: Naming,
    filter: Filter,
    copies_heartbeats: bool,
    rules: ConfigRules,
    replication_factor: i16,
    share: Share,
    is_trial: bool,
    pub refresh: Schedule,
    /// `None` if configurations are copied only to new topics.
    reconfigure: Option<Schedule>,
    /// The source topics whose configuration this task has copied.
    configured: BTreeSet<String>,
}

/// One task of several.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    pub task: usize,
    pub count: usize,
}

/// The incarnations of a topic and of its copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicIds {
    pub source: Uuid,
    pub target: Uuid,
}

/// What [`Replicas::survey`] has found.
pub(crate) struct Survey {
    /// The task's partitions. Each has a partition in the target.
    pub partitions: BTreeMap<TopicPartition, TopicIds>,
    /// The messages about input that cannot be read now, by their subjects.
    pub stalls: BTreeMap<String, String>,
}

impl Share {
    /// The task's partitions of a topic. They are dealt in turn, starting at a task that depends on the name.
    pub fn partitions(self, topic: &str, count: usize) -> impl Iterator<Item = PartitionIndex> + use<> {
        let first = (self.task + self.count - partition_of_key(topic.as_bytes(), self.count)) % self.count;
        (0..).take(count).skip(first).step_by(self.count).map(PartitionIndex)
    }

    pub fn contains(self, partition: &TopicPartition) -> bool {
        let first = self.partitions(&partition.topic, self.count).next();
        first.is_some_and(|first| first.0 as usize == partition.index.0 as usize % self.count)
    }
}

impl Replicas {
    pub async fn new(context: &Context) -> Result<Self> {
        let config = &context.config;
        Ok(Self {
            source: Cluster::source(context)?,
            target: Cluster::target(context).await?,
            naming: Naming::new(config),
            filter: Filter::new(config, "topics")?,
            copies_heartbeats: config.boolean("heartbeats.replication.enabled"),
            rules: ConfigRules::new(config)?,
            replication_factor: config.integer("replication.factor"),
            share: Share { task: context.task as usize, count: config.integer("task.count") },
            is_trial: context.is_trial,
            refresh: Schedule::new(Schedule::interval(config, "refresh.topics")),
            reconfigure: Schedule::interval(config, "sync.topic.configs").map(|interval| Schedule::new(Some(interval))),
            configured: BTreeSet::new(),
        })
    }

    pub fn is_due(&self) -> bool {
        self.refresh.is_due() || self.reconfigure.as_ref().is_some_and(Schedule::is_due)
    }

    /// Finds the task's partitions, and creates their copies.
    pub async fn survey(&mut self) -> Result<Survey> {
        self.refresh.take();
        if self.reconfigure.as_mut().is_some_and(Schedule::take) {
            self.configured.clear();
        }

        let mut source = self.source.list().await?;
        let mut target = self.target.list().await?;
        let is_same_cluster = source.is_also(&target, &self.naming)?;

        let mut stalls = BTreeMap::new();
        if !source.topics.keys().any(|name| self.selects(name)) {
            let message = "no topic of the source is selected. Check the key topics, and the ACLs in the source.";
            stalls.insert("source topics".to_owned(), message.to_owned());
        }

        source.topics.retain(|name, topic| {
            let is_own_copy = is_same_cluster && self.naming.has_passed(name, &self.naming.source);
            let has_share = || self.share.partitions(name, topic.leaders.len()).next().is_some();
            self.selects(name) && !is_own_copy && has_share()
        });
        self.filter.check()?;

        if !self.is_trial {
            for (name, topic) in &source.topics {
                self.prepare(name, topic.leaders.len(), &target).await?;
            }
            target = self.wait_for_copies(&source).await?;
        }

        let partitions = self.own_partitions(&source, &target);
        for partition in partitions.keys().filter(|partition| source.leader(partition).is_none()) {
            stalls.insert(partition.topic.clone(), format!("{partition} has no leader in the source"));
        }
        Ok(Survey { partitions, stalls })
    }

    /// Whether this task copies the partition if the source has it.
    pub fn owns(&self, partition: &TopicPartition) -> bool {
        self.selects(&partition.topic) && self.share.contains(partition)
    }

    fn selects(&self, topic: &str) -> bool {
        let is_wanted = self.filter.selects(topic) || (self.copies_heartbeats && self.naming.is_heartbeats(topic));
        is_wanted && !self.naming.is_excluded(topic)
    }

    /// The task's share of the partitions in `source`, with the ids of their topics in both clusters.
    fn own_partitions(&self, source: &Listing, target: &Listing) -> BTreeMap<TopicPartition, TopicIds> {
        let mut partitions = BTreeMap::new();
        for (name, topic) in &source.topics {
            let copy = target.topics.get(&self.naming.remote(name));
            let ids = TopicIds { source: topic.id, target: copy.map(|copy| copy.id).unwrap_or_default() };
            let own = self.share.partitions(name, topic.leaders.len());
            partitions.extend(own.map(|index| (TopicPartition::new(name, index), ids)));
        }
        partitions
    }

    /// Creates the copy of a source topic, or brings its partition count and configuration up to date.
    async fn prepare(&mut self, topic: &str, partitions: usize, target: &Listing) -> Result<()> {
        let remote = self.naming.remote(topic);
        self.target.permit.require(Need::topic(AclOperation::Write, &remote)).await?;

        match target.topics.get(&remote) {
            None => {
                let settings = self.rules.settings(&self.source.describe(topic).await?);
                self.rules.check()?;
                self.target.create(&remote, partitions, self.replication_factor, settings).await?;
            }
            Some(copy) if copy.leaders.len() < partitions => self.target.grow(&remote, partitions).await?,
            Some(_) => {}
        }

        if !self.configured.insert(topic.to_owned()) {
            return Ok(());
        }
        let may_change = self.reconfigure.is_some() && target.topics.contains_key(&remote);
        let hazards = match self.review(topic, &remote, may_change).await {
            // Records are copied without the permission to check settings.
            Err(error) if !may_change && error.kind == ErrorKind::Config => vec![error.to_string()],
            outcome => outcome?,
        };

        let subject = format!("settings of topic {remote}");
        // The target's registry may have created its topic, with settings of its own.
        if hazards.is_empty() || remote == SCHEMAS_TOPIC {
            self.target.warnings.clear(WarningKind::Other, &subject);
        } else {
            self.target.warnings.raise(WarningKind::Other, &subject, format_args!("{subject}: {}", hazards.join(" ")));
        }
        Ok(())
    }

    /// Updates a copy's settings if `may_change`, and returns the harmful differences that remain.
    async fn review(&mut self, topic: &str, remote: &str, may_change: bool) -> Result<Vec<String>> {
        let source = self.source.describe(topic).await?;
        let copy = self.target.describe(remote).await?;
        if !may_change {
            return Ok(self.rules.hazards(&source, &copy, &Settings::new()));
        }

        let mut applied = self.rules.changes(&source, &copy);
        self.rules.check()?;
        self.target.configure(remote, &applied).await?;

        // Asking for a permission that the owner lacks would pause the connector, so a warning has to do.
        if self.target.permit.is_confined() {
            return Ok(self.rules.hazards(&source, &copy, &applied));
        }

        let inherited = self.rules.inherited_changes(&source, &copy);
        match self.target.configure(remote, &inherited).await {
            Ok(()) => applied.extend(inherited),
            // Without AlterConfigs the copy continues, and the differences are reported.
            Err(error) if error.kind == ErrorKind::Config => {}
            Err(error) => return Err(error),
        }
        Ok(self.rules.hazards(&source, &copy, &applied))
    }

    /// The target's listing, once it shows what was created.
    async fn wait_for_copies(&mut self, source: &Listing) -> Result<Listing> {
        let naming = &self.naming;
        let attempt = async |cluster: &mut Cluster| {
            let target = cluster.list_once().await?;
            for (name, topic) in &source.topics {
                let remote = naming.remote(name);
                if target.topics.get(&remote).is_none_or(|copy| copy.leaders.len() < topic.leaders.len()) {
                    return Err(Error::unavailable(format_args!("topic {remote} lacks partitions of the source")));
                }
            }
            Ok(target)
        };
        self.target.retry(attempt).await
    }
}
