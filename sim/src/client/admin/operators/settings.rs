//! Changes topics that are in use: `min.insync.replicas`, unclean leader election, `flush` and the partition count.

use std::collections::BTreeSet;

use highwater_core::config::Flush;
use highwater_core::metadata::{Image, Topic};
use highwater_wire::create_partitions::CreatePartitionsTopic;
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::{AnyResponse, CreatePartitionsRequest, ErrorCode, IncrementalAlterConfigsRequest};

use super::Operation;
use crate::client::Context;
use crate::client::admin::{About, TOPIC_RESOURCE, may_come_right};
use crate::client::link::Link;
use crate::clock::SimTime;
use crate::faults::FaultClass;
use crate::options::Options;
use crate::rng::Stream;

/// An operator that changes the configuration and the partition count of topics in use.
#[derive(Debug)]
pub struct Settings {
    rng: Stream,
    /// Whether a disk may be lost. If so, no topic's minimum ISR goes from two to one.
    loses_disks: bool,
    /// Topics for which `flush=page-cache` was requested and is not in the metadata yet. The change may arrive late.
    cached: BTreeSet<String>,
    /// Topics with an unanswered request to disable unclean leader election, which a broker may forward late.
    maybe_strict: BTreeSet<String>,
}

/// The request.
#[derive(Debug)]
pub enum Setting {
    /// Other values of these keys.
    Configs(String, Vec<(&'static str, String)>),
    /// A topic's new partition count, and the time of the request.
    Partitions(String, i32, SimTime),
}

/// How often an idle admin changes a setting.
const ACTS_PER_MILLE: u32 = 300;

const PARTITIONS_MAX: usize = 5;

const INSYNC: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";
const FLUSH: &str = "flush";

impl Settings {
    /// Everything is as it was drawn.
    pub fn new(rng: Stream, options: &Options) -> Self {
        let loses_disks = options.faults.iter().any(|scheduled| scheduled.class() == FaultClass::Wipe);
        Self { rng, loses_disks, cached: BTreeSet::new(), maybe_strict: BTreeSet::new() }
    }

    /// May request a change; returns whether it did.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        let Some(image) = context.oracle.newest_image().filter(|_| self.rng.chance(ACTS_PER_MILLE)) else {
            return false;
        };
        let there = context.oracle.topics().iter().filter(|topic| !topic.is_gone);
        let there: Vec<&Topic> = there.filter_map(|topic| image.topic(&topic.name)).collect();
        if there.is_empty() {
            return false;
        }
        let topic = *self.rng.pick(&there);
        let Some(setting) = self.draw(topic, context.now) else { return false };
        context.trace.log(context.now, link.name(), || format!("requests {setting:?}"));
        ask(setting, &mut self.rng, link, context);
        true
    }

    fn draw(&mut self, topic: &Topic, now: SimTime) -> Option<Setting> {
        let name = topic.name.to_string();
        if counts_on_page_cache(topic) {
            self.cached.remove(&name);
        }
        let configs = match self.rng.below(4) {
            0 if topic.partition_count() < PARTITIONS_MAX => {
                return Some(Setting::Partitions(name, topic.partition_count() as i32 + 1, now));
            }
            0 | 1 => vec![(INSYNC, self.insync_min(topic))],
            2 => {
                let may_lack = counts_on_page_cache(topic) || self.cached.contains(&name) || self.rng.chance(500);
                vec![(UNCLEAN, may_lack.to_string())]
            }
            _ => flush(topic).filter(|_| !self.maybe_strict.contains(&name))?,
        };
        if configs.contains(&(FLUSH, "page-cache".to_owned())) {
            self.cached.insert(name.clone());
        }
        Some(Setting::Configs(name, configs))
    }

    /// A change got no response.
    pub fn lost(&mut self, setting: &Setting) {
        if let Setting::Configs(name, configs) = setting
            && configs.contains(&(UNCLEAN, "false".to_owned()))
        {
            self.maybe_strict.insert(name.clone());
        }
    }

    /// One or two, but never down to one if a disk with the only complete replica may be lost.
    fn insync_min(&mut self, topic: &Topic) -> String {
        let is_safe = self.loses_disks && topic.partitions().any(|(_, row)| row.isr_min > 1);
        self.rng.between(if is_safe { 2 } else { 1 }, 2).to_string()
    }
}

/// Whether a topic commits, or has until now committed, unsynced records. If all brokers then lose power, only an
/// unclean election yields a leader.
fn counts_on_page_cache(topic: &Topic) -> bool {
    topic.config.flush == Flush::PageCache || topic.partitions().any(|(_, row)| row.is_cached)
}

/// Switches `flush` between page cache and fsync. Topics with a single replica are left alone, because nothing reports
/// from which point everything is synced.
fn flush(topic: &Topic) -> Option<Vec<(&'static str, String)>> {
    if topic.config.flush == Flush::Sync {
        return Some(vec![(FLUSH, "page-cache".to_owned()), (UNCLEAN, "true".to_owned())]);
    }
    let is_shared = topic.partitions().all(|(_, row)| row.replicas.len() > 1 && !row.is_reassigning());
    is_shared.then(|| vec![(FLUSH, "sync".to_owned())])
}

fn ask(setting: Setting, rng: &mut Stream, link: &mut Link<About>, context: &mut Context<'_>) {
    match &setting {
        Setting::Configs(name, values) => {
            let configs = values.iter().map(|(key, value)| AlterableConfig {
                name: (*key).to_owned(),
                config_operation: 0,
                value: Some(value.clone()),
            });
            let (resource_name, configs) = (name.clone(), configs.collect());
            let resource = AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name, configs };
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
            let version = rng.between(0, 1) as i16;
            link.ask(request, version, About::Operation(Operation::Set(setting)), context);
        }
        Setting::Partitions(name, count, _) => {
            let topic = CreatePartitionsTopic { name: name.clone(), count: *count, assignments: None };
            let request =
                CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..CreatePartitionsRequest::default() };
            let version = rng.between(0, 3) as i16;
            link.ask(request, version, About::Operation(Operation::Set(setting)), context);
        }
    }
}

/// Handles the response to a change, which all shards of that broker must have applied.
pub fn answered(broker: usize, setting: &Setting, response: &AnyResponse, context: &mut Context<'_>) {
    let code = match response {
        AnyResponse::IncrementalAlterConfigs(response) => response.responses.first().map(|row| row.error_code),
        AnyResponse::CreatePartitions(response) => response.results.first().map(|row| row.error_code),
        _ => None,
    };
    match (setting, code.and_then(|code| ErrorCode::try_from(code).ok())) {
        (Setting::Partitions(name, count, asked_at), Some(ErrorCode::None)) => {
            context.oracle.count("partitions added to a topic in use");
            let has_them =
                |image: &Image| image.topic(name).is_none_or(|topic| topic.partition_count() as i32 >= *count);
            context.oracle.require_known(broker, *asked_at, has_them, || format!("{setting:?}"));
        }
        (Setting::Configs(..), Some(ErrorCode::None)) => context.oracle.count("topic in use configured"),
        // An earlier unanswered request has taken effect first.
        (Setting::Partitions(..), Some(ErrorCode::InvalidPartitions)) => {}
        (_, Some(error)) if may_come_right(error.code()) => {}
        (_, error) => context.oracle.require(false, "Answers", || format!("{setting:?} failed with {error:?}")),
    }
}
