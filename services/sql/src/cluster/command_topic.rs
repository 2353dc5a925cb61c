//! Checks that the command topic keeps the catalog, from a server's start on.
//!
//! While it does not, the server is degraded: its queries run on, and it rejects changes to the catalog.
//!
//! Deliberately absent: a check of the number of partitions, since only the first is ever written or read.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Position, Target, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_sql_engine::{Access, Platform as _, Result};
use highwater_sql_syntax::fail;
use highwater_wire::{ErrorCode, Uuid};
use slog::{Logger, info, warn};
use tokio::sync::watch;

use super::{Local, lock};
use crate::brokers::{Brokers, Context};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A server that has not reached its topic for so long is revoked or cut off. A change of leader takes less.
const SILENCE_MAX: Duration = Duration::from_secs(25);
/// The interval until the topic has been created.
const START_INTERVAL: Duration = Duration::from_millis(250);
const START_OVER: &str = "Save the statements that DESCRIBE and SHOW QUERIES give on a server that still runs, stop \
                          all servers, delete the topic, start them, and run the statements again";

/// The command topic as a server has last seen it.
pub(super) struct CommandTopic {
    name: String,
    context: Arc<Context>,
    /// The first id that the topic had since the server's start.
    id: OnceLock<Uuid>,
    /// What the ids of the queries' groups start with.
    group_prefix: String,
    /// Whether the server could use all those groups at its start. Otherwise it may have an ACL for each query.
    had_groups: OnceLock<bool>,
    health: Mutex<Health>,
    reached_at: Mutex<Instant>,
    log: Logger,
}

#[derive(Clone, PartialEq, Eq)]
enum Health {
    Unknown,
    Intact,
    /// What is wrong, and what to do.
    Faulty(String),
}

impl CommandTopic {
    /// Starts a thread that checks the topic until `stop` is set.
    pub fn watch(
        service_id: &str,
        context: &Arc<Context>,
        stop: watch::Receiver<bool>,
        log: &Logger,
    ) -> std::io::Result<Arc<Self>> {
        let topic = Arc::new(Self {
            name: highwater_sql_cluster::command_topic(service_id),
            context: Arc::clone(context),
            id: OnceLock::new(),
            group_prefix: highwater_sql_cluster::application(service_id, ""),
            had_groups: OnceLock::new(),
            health: Mutex::new(Health::Unknown),
            reached_at: Mutex::new(Instant::now()),
            log: log.clone(),
        });

        let watched = Arc::clone(&topic);
        std::thread::Builder::new().name("command-topic".to_owned()).spawn(move || watched.keep_checking(&stop))?;
        Ok(topic)
    }

    pub fn has_fault(&self) -> bool {
        matches!(*lock(&self.health), Health::Faulty(_))
    }

    pub fn is_reachable(&self) -> bool {
        lock(&self.reached_at).elapsed() < SILENCE_MAX
    }

    /// Fails if the topic has a fault. That is checked anew, so a repair counts at once.
    pub fn require_intact(&self) -> Result<()> {
        if *lock(&self.health) != Health::Intact {
            // The last result stands if the check fails, and the thread logs why.
            _ = self.check(&self.brokers());
        }
        match &*lock(&self.health) {
            Health::Faulty(fault) => fail!("the catalog cannot be changed: the command topic {} {fault}", self.name),
            Health::Unknown | Health::Intact => Ok(()),
        }
    }

    fn brokers(&self) -> Brokers {
        Brokers::new(&self.context, Arc::new(Local::default()), self.context.own.clone())
    }

    fn keep_checking(&self, stop: &watch::Receiver<bool>) {
        let brokers = self.brokers();
        let mut has_failed = false;
        while !*stop.borrow() {
            let outcome = self.check(&brokers);
            if !has_failed && let Err(error) = &outcome {
                warn!(self.log, "cannot check the command topic {}: {}", self.name, one_line(&error.message));
            }
            has_failed = outcome.is_err();

            let awaits_creation = !has_failed && self.id.get().is_none();
            std::thread::sleep(if awaits_creation { START_INTERVAL } else { CHECK_INTERVAL });
        }
    }

    fn check(&self, brokers: &Brokers) -> Result<()> {
        let health = self.inspect(brokers)?;
        let before = std::mem::replace(&mut *lock(&self.health), health.clone());

        if let Health::Faulty(fault) = &health
            && health != before
        {
            warn!(self.log, "the command topic {} {}", self.name, one_line(fault));
        } else if health == Health::Intact && matches!(before, Health::Faulty(_)) {
            info!(self.log, "the command topic {} is intact again", self.name);
        }
        Ok(())
    }

    fn inspect(&self, brokers: &Brokers) -> Result<Health> {
        let lost = |what: &str| Ok(Health::Faulty(format!("{what}. {START_OVER}")));
        let id = self.current_id(brokers)?;
        if id.is_none() || brokers.may_use(&self.name, Access::Read)? && !self.has_lost_groups(brokers)? {
            *lock(&self.reached_at) = Instant::now();
        }

        match id {
            None if self.id.get().is_none() => return Ok(Health::Unknown),
            None => return lost("has been deleted"),
            Some(id) if id != *self.id.get_or_init(|| id) => return lost("has been deleted and created again"),
            Some(_) => {}
        }
        if brokers.offsets(&self.name, &[0], Position::Earliest)? != [0] {
            return lost("has lost its first records");
        }

        let repairs = self.config_repairs(brokers)?;
        if repairs.is_empty() {
            return Ok(Health::Intact);
        }
        let command = format!("highwater topic alter {} --config {}", self.name, repairs.join(" --config "));
        Ok(Health::Faulty(format!("is configured to discard records. Run `{command}`")))
    }

    /// Whether the permission on the queries' groups has been revoked.
    fn has_lost_groups(&self, brokers: &Brokers) -> Result<bool> {
        if self.had_groups.get() == Some(&false) {
            return Ok(false);
        }
        let response = brokers.call(Target::Any, admin::coordinators::of_group(&self.group_prefix))?;
        let denial = ErrorCode::GroupAuthorizationFailed.code();
        let is_denied = response.coordinators.iter().any(|found| found.error_code == denial);
        Ok(*self.had_groups.get_or_init(|| !is_denied) && is_denied)
    }

    /// The topic's id; `None` if it does not exist.
    fn current_id(&self, brokers: &Brokers) -> Result<Option<Uuid>> {
        let request = admin::topics::describe([&self.name]);
        match brokers.call(Target::Any, request)?.topics.pop() {
            Some(topic) if topic.error_code == 0 => Ok(Some(topic.topic_id)),
            Some(topic) if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() => Ok(None),
            _ => fail!("the brokers do not describe it; the server needs the permission Describe"),
        }
    }

    /// Each `KEY=VALUE` that must be set for the topic to keep its records.
    fn config_repairs(&self, brokers: &Brokers) -> Result<Vec<&'static str>> {
        let request = admin::configs::describe([Resource::Topic(&self.name)], None);
        let Some(result) = brokers.call(Target::Any, request)?.results.pop().filter(|result| result.error_code == 0)
        else {
            fail!("the brokers do not give its configuration; the server needs the permission DescribeConfigs")
        };
        Ok(result.configs.iter().filter_map(|config| repair(&config.name, config.value.as_deref()?)).collect())
    }
}

/// The setting that must replace one that discards commands. Commands have no keys, so compaction keeps none.
fn repair(key: &str, value: &str) -> Option<&'static str> {
    let is_limited = value.trim().parse().is_ok_and(|limit: i64| (0..i64::MAX).contains(&limit));
    match key {
        "cleanup.policy" if value.contains("compact") => Some("cleanup.policy=delete"),
        "retention.ms" if is_limited => Some("retention.ms=-1"),
        "retention.bytes" if is_limited => Some("retention.bytes=-1"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_discard_commands_need_a_repair() {
        assert_eq!(repair("cleanup.policy", "compact,delete"), Some("cleanup.policy=delete"));
        assert_eq!(repair("retention.bytes", "0"), Some("retention.bytes=-1"));
        assert_eq!(repair("retention.ms", "-1"), None);
        assert_eq!(repair("retention.ms", &i64::MAX.to_string()), None);
        assert_eq!(repair("segment.ms", "1000"), None);
    }
}
