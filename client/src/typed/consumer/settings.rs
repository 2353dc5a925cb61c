//! The keys of a consumer.

use std::time::Duration;

use highwater_client_machine::{Assignor, GroupConfig, OutOfRange, Position};

use crate::{Config, Error, keys};

/// With these, a member fits into a group of default Java or librdkafka consumers.
const DEFAULT_ASSIGNORS: &str = "cooperative-sticky,range,roundrobin";

const JAVA_PACKAGE: &str = "org.apache.kafka.clients.consumer.";

const ASSIGNORS: &[(&str, Assignor)] = &[
    ("cooperative-sticky", Assignor::CooperativeSticky),
    ("range", Assignor::Range),
    ("roundrobin", Assignor::RoundRobin),
    ("CooperativeStickyAssignor", Assignor::CooperativeSticky),
    ("RangeAssignor", Assignor::Range),
    ("RoundRobinAssignor", Assignor::RoundRobin),
];

#[derive(Debug)]
pub(super) struct Settings {
    pub group: Option<GroupConfig>,
    /// Where a partition without a valid offset starts. `None` is an error.
    pub reset: Option<Position>,
    /// `None` without `enable.auto.commit`, or without a group.
    pub auto_commit_interval: Option<Duration>,
    /// `enable.auto.offset.store`.
    pub stores_offsets: bool,
    /// `enable.partition.eof`.
    pub reports_ends: bool,
    pub poll_interval_max: Duration,
}

impl Settings {
    pub fn parse(config: &Config, reset: OutOfRange) -> Result<Self, Error> {
        config.refuse("offset.store.method", &["broker"], "offsets are stored in the group")?;
        config.refuse("topic.blacklist", &[], "use subscribe_matching")?;

        let poll_interval_max = config.duration("max.poll.interval.ms", 300_000)?;
        let mut group = config.get("group.id").map(GroupConfig::new);
        if let Some(group) = &mut group {
            group.session_timeout = config.duration("session.timeout.ms", 45_000)?;
            group.heartbeat_interval = config.duration("heartbeat.interval.ms", 3_000)?;
            group.rebalance_timeout = poll_interval_max;
            group.instance_id = config.get("group.instance.id").map(str::to_owned);
            group.assignors = assignors(config)?;
        }

        let commits = config.flag("enable.auto.commit", true)? && group.is_some();
        Ok(Self {
            group,
            reset: match reset {
                OutOfRange::Earliest => Some(Position::Earliest),
                OutOfRange::Latest => Some(Position::Latest),
                OutOfRange::Fail => None,
            },
            auto_commit_interval: commits.then_some(config.duration("auto.commit.interval.ms", 5_000)?),
            stores_offsets: config.flag("enable.auto.offset.store", true)?,
            reports_ends: config.flag("enable.partition.eof", false)?,
            poll_interval_max,
        })
    }

    /// The interval at which a waiting call is woken, so that it commits and counts as polling.
    pub fn tick(&self) -> Duration {
        let longest = Duration::from_secs(1).min(self.poll_interval_max / 4);
        longest.min(self.auto_commit_interval.unwrap_or(longest))
    }

    pub fn require_group(&self) -> Result<(), Error> {
        match self.group {
            Some(_) => Ok(()),
            None => {
                Err(Error::Config("a consumer needs a group.id to subscribe or to use committed offsets".to_owned()))
            }
        }
    }
}

fn assignors(config: &Config) -> Result<Vec<Assignor>, Error> {
    const KEY: &str = "partition.assignment.strategy";
    let mut assignors = Vec::new();
    for name in config.get(KEY).unwrap_or(DEFAULT_ASSIGNORS).split(',') {
        let name = name.trim().trim_start_matches(JAVA_PACKAGE);
        let assignor = keys::choice(name, ASSIGNORS).map_err(|reason| Error::Config(format!("{KEY} {reason}")))?;
        if !assignors.contains(&assignor) {
            assignors.push(assignor);
        }
    }
    Ok(assignors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_refused_by_name_unless_its_value_describes_this_consumer() {
        for (key, refused, accepted) in [
            ("offset.store.method", "file", "broker"),
            ("topic.blacklist", "^secret", ""),
            ("partition.assignment.strategy", "range,sticky", "org.apache.kafka.clients.consumer.RangeAssignor"),
        ] {
            let config = Config::new("broker").set("group.id", "billing");
            let parse = |value| Settings::parse(&config.clone().set(key, value), OutOfRange::Earliest);
            assert!(matches!(parse(refused), Err(Error::Config(message)) if message.contains(key)), "{key}");
            assert!(parse(accepted).is_ok(), "{key}");
        }
    }
}
