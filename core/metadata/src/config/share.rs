//! The configuration of share groups, resolved and typed.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::Backoff;
use highwater_keys::{Reader, known};
use highwater_wire::Isolation;

use super::group::bounding_keys;
use super::layers::{Layers, effective};
use super::{Configs, MemberTimes, Value, broker_key, group_key};

/// The topic key that admits dead letters.
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The group's key that names its dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The group's key that puts records into their letters.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";

/// Kafka's default of `errors.deadletterqueue.topic.name.prefix`.
pub(super) const DEAD_LETTER_PREFIX: &str = "dlq.";

/// The longest delay or backoff: a week, which is the default retention.
pub(super) const WAIT_MS_MAX: i64 = 7 * 24 * 3600 * 1000;

/// The effective settings of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `share.session.timeout.ms` and `share.heartbeat.interval.ms`.
    pub times: MemberTimes,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `share.isolation.level`.
    pub isolation: Isolation,
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// `share.delivery.count.limit`.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`.
    pub locks_max: i64,
    /// `share.partition.max.unfinished.records`.
    pub unfinished_max: i64,
    /// `share.retry.backoff.ms`.
    pub backoff: Duration,
    /// `share.retry.backoff.max.ms`, but at least `backoff`.
    pub backoff_max: Duration,
    /// `share.delivery.delay.ms`.
    pub delay: Duration,
    /// Whether `share.ordering` is `key`.
    pub orders_by_key: bool,
    /// `errors.deadletterqueue.topic.name`, unless it is empty.
    pub dead_letter_topic: Option<String>,
    /// Whether that key is set to the empty string. The group then keeps no letters of its own either.
    pub discards_dead_records: bool,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_dead_records: bool,
}

/// Where a share group starts in a topic that is new to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the end of the log.
    Latest,
    /// At the log start offset.
    Earliest,
    /// At the first record that is younger than so many milliseconds.
    ByDuration(i64),
}

/// A broker's settings for all share groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// The settings of a group without overrides.
    pub defaults: Arc<ShareGroupConfig>,
    /// `group.share.max.size`.
    pub members_max: usize,
    /// `group.share.max.share.sessions`.
    pub sessions_max: usize,
    /// `internal.group.share.max.runs`.
    pub runs_max: usize,
    /// `errors.deadletterqueue.topic.name.prefix`.
    pub dead_letter_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub creates_dead_letter_topics: bool,
}

impl ShareGroupConfig {
    /// The settings of a group with these overrides. An override outside the broker's current bounds is clamped.
    pub fn resolve(group: &Configs, broker: &Layers<'_>) -> Self {
        let read = Reader(|name: &str| {
            let key = known(group_key(name), name);
            let bounds = group.get(name).and_then(|_| bounding_keys(name));
            match (effective(key, &broker.group_settings(group, key)), bounds) {
                (Some(Value::Integer(number)), Some([min, max])) => {
                    Some(Value::Integer(number.max(broker.integer(min)).min(broker.integer(max))))
                }
                (value, _) => value,
            }
        });
        let millis = |name| Duration::from_millis(read.integer(name));
        let backoff_max = millis("share.retry.backoff.max.ms");
        let mut backoff = millis("share.retry.backoff.ms");
        if !group.contains_key("share.retry.backoff.ms") {
            backoff = backoff.min(backoff_max);
        }
        let dead_letter_topic = Some(read.text(DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty());
        let is_read_committed = read.text("share.isolation.level") == "read_committed";

        Self {
            times: MemberTimes {
                session_timeout: millis("share.session.timeout.ms"),
                heartbeat_interval: millis("share.heartbeat.interval.ms"),
            },
            offset_reset: OffsetReset::parse(&read.text("share.auto.offset.reset")).expect("it passed its check"),
            isolation: if is_read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
            lock_duration: millis("share.record.lock.duration.ms"),
            allows_renewal: read.boolean("share.renew.acknowledge.enable"),
            deliveries_max: read.integer("share.delivery.count.limit"),
            locks_max: read.integer("share.partition.max.record.locks"),
            unfinished_max: read.integer("share.partition.max.unfinished.records"),
            backoff,
            backoff_max: backoff_max.max(backoff),
            delay: millis("share.delivery.delay.ms"),
            orders_by_key: read.text("share.ordering") == "key",
            discards_dead_records: dead_letter_topic.is_none() && group.contains_key(DEAD_LETTER_TOPIC),
            dead_letter_topic,
            copies_dead_records: read.boolean(DEAD_LETTER_COPY),
        }
    }

    /// The backoff after so many failed deliveries.
    pub fn backoff_after(&self, deliveries: i16) -> Duration {
        let retries = u32::try_from(deliveries - 1).unwrap_or(0);
        Backoff::new(self.backoff, self.backoff_max).delay(retries)
    }
}

impl OffsetReset {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let reset = match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => text.strip_prefix("by_duration:").and_then(duration_ms).map(Self::ByDuration),
        };
        reset.ok_or_else(|| "must be latest, earliest, or by_duration: with a duration such as P1DT2H30M".to_owned())
    }
}

impl ShareSettings {
    /// Checks the name of a dead-letter topic. The default prefix stands in for ACLs, so it does not apply to a group
    /// with a [`Configurer`](super::Configurer).
    ///
    /// # Errors
    /// What the name lacks.
    pub fn check_prefix(&self, topic: &str, has_configurer: bool) -> Result<(), String> {
        let prefix = &self.dead_letter_prefix;
        if topic.starts_with(prefix) || has_configurer && prefix == DEAD_LETTER_PREFIX {
            return Ok(());
        }
        Err(format!("its name must begin with {prefix:?}, the broker's errors.deadletterqueue.topic.name.prefix"))
    }

    pub(crate) fn resolve(broker: &Layers<'_>) -> Self {
        let read = Reader(|name: &str| broker.broker_value(known(broker_key(name), name)));
        Self {
            defaults: Arc::new(ShareGroupConfig::resolve(&Configs::new(), broker)),
            members_max: read.integer("group.share.max.size"),
            sessions_max: read.integer("group.share.max.share.sessions"),
            runs_max: read.integer("internal.group.share.max.runs"),
            dead_letter_prefix: read.text("errors.deadletterqueue.topic.name.prefix"),
            creates_dead_letter_topics: read.boolean("errors.deadletterqueue.auto.create.topics.enable"),
        }
    }
}

pub(super) fn check_dead_letter_topic(name: &str) -> Result<(), String> {
    if name.starts_with("__") { Err("must not begin with __, which marks internal topics".to_owned()) } else { Ok(()) }
}

/// Parses an ISO 8601 duration in days, hours, minutes and seconds.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let body = text.strip_prefix('P').filter(|body| !body.is_empty() && !body.ends_with('T'))?;
    let (days, time) = body.split_once('T').unwrap_or((body, ""));

    let mut seconds = 0.0;
    for (mut rest, units) in [(days, &[('D', 86_400.0)][..]), (time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])] {
        for &(unit, factor) in units {
            let Some((number, later)) = rest.split_once(unit) else { continue };
            seconds += factor * number.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0)?;
            rest = later;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some((seconds * 1000.0) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_iso_8601() {
        for (text, expected) in [("PT1H", 3_600_000), ("p1dt2m", 86_520_000), ("PT0.5S", 500), ("P0D", 0)] {
            assert_eq!(duration_ms(text), Some(expected), "{text}");
        }
        for text in ["", "P", "PT", "P1H", "PT-1S", "PT1S1H", "1H", "PTinfS"] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn a_group_reads_only_committed_records_unless_it_says_otherwise() {
        let none = Configs::new();
        let broker = Layers { dynamic: &none, dynamic_default: &none, fixed: &none };
        assert_eq!(ShareGroupConfig::resolve(&none, &broker).isolation, Isolation::ReadCommitted);

        let group = [("share.isolation.level".to_owned(), "read_uncommitted".to_owned())].into();
        assert_eq!(ShareGroupConfig::resolve(&group, &broker).isolation, Isolation::ReadUncommitted);
    }

    #[test]
    fn the_backoff_doubles_up_to_its_maximum() {
        let none = Configs::new();
        let cases = [
            (None, [1000, 2000, 4000, 900_000, 900_000]),
            (Some(("share.retry.backoff.ms", "0")), [0; 5]),
            (Some(("share.retry.backoff.max.ms", "300")), [300; 5]),
        ];
        for (setting, expected) in cases {
            let group = setting.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let config =
                ShareGroupConfig::resolve(&group, &Layers { dynamic: &none, dynamic_default: &none, fixed: &none });
            assert_eq!([1, 2, 3, 11, 999].map(|failures| config.backoff_after(failures).as_millis()), expected);
        }
    }
}
