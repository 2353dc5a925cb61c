//! A group's configuration, resolved and typed.

use std::time::Duration;

use highwater_keys::{Key, Reader, Refusal, Value, known};

use super::group_keys::{BOUNDS, Bounds, GROUP_KEYS, HEARTBEAT_INTERVAL, SESSION_TIMEOUT, group_key};
use super::layers::{Layers, effective};
use super::{Configs, broker_key};
use crate::config::{MemberTimes, ShareGroupConfig};

/// The effective settings of a group with these overrides. A value outside the broker's current bounds is clamped.
pub fn resolve_group(group: &Configs, broker: &Layers<'_>) -> MemberTimes {
    let millis = |bounds: &Bounds| {
        let key = known(group_key(bounds.key), bounds.key);
        let own = Reader(|_: &str| effective(key, &broker.group_settings(group, key)));
        let [min, max] = limits(bounds, broker);
        Duration::from_millis(own.integer::<u64>(bounds.key).clamp(min, max))
    };
    MemberTimes { session_timeout: millis(&SESSION_TIMEOUT), heartbeat_interval: millis(&HEARTBEAT_INTERVAL) }
}

/// Checks one key and value.
///
/// # Errors
/// If the key is unknown, or the value is invalid or outside the broker's bounds.
pub fn check_group_value(name: &str, value: &str, broker: &Layers<'_>) -> Result<(), Refusal> {
    let Value::Integer(number) = Key::parse_in(GROUP_KEYS, name, value)? else { return Ok(()) };
    let Some([min_key, max_key]) = bounding_keys(name) else { return Ok(()) };
    let [min, max] = [min_key, max_key].map(|key| broker.integer(key));
    if (min..=max).contains(&number) {
        return Ok(());
    }
    let reason = format!("must be between {min} and {max}, the broker's {min_key} and {max_key}");
    Err(Refusal::InvalidValue { key: name.to_owned(), value: value.to_owned(), reason })
}

/// Checks that a group's overrides are consistent with each other and with the broker's defaults.
///
/// # Errors
/// The two keys that conflict.
pub fn check_group_configs(group: &Configs, broker: &Layers<'_>) -> Result<(), Refusal> {
    let times = resolve_group(group, broker);
    check_times(times, HEARTBEAT_INTERVAL.key, SESSION_TIMEOUT.key)?;

    let share = ShareGroupConfig::resolve(group, broker);
    check_times(share.times, "share.heartbeat.interval.ms", "share.session.timeout.ms")
}

/// The broker keys for the minimum and the maximum of a group key, if it has them.
pub(super) fn bounding_keys(name: &str) -> Option<[&'static str; 2]> {
    let (protocol, setting) = name.split_once('.')?;
    let bound = |side| Some(broker_key(&format!("group.{protocol}.{side}.{setting}"))?.name);
    Some([bound("min")?, bound("max")?])
}

/// Checks that the broker's defaults for groups are within its bounds and consistent with each other.
///
/// # Errors
/// The two keys that conflict.
pub(super) fn check_group_defaults<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<(), Refusal> {
    for Bounds { default, min, max, .. } in BOUNDS {
        let millis = |name| read.integer::<u64>(name);
        if millis(min) > millis(max) {
            return Err(Refusal::contradiction(min, max, "the minimum must not be larger than the maximum"));
        }
        if millis(default) < millis(min) {
            return Err(Refusal::contradiction(default, min, "the default must not be smaller than the minimum"));
        }
        if millis(default) > millis(max) {
            return Err(Refusal::contradiction(default, max, "the default must not be larger than the maximum"));
        }
    }
    let millis = |bounds: Bounds| Duration::from_millis(read.integer(bounds.default));
    let times =
        MemberTimes { session_timeout: millis(SESSION_TIMEOUT), heartbeat_interval: millis(HEARTBEAT_INTERVAL) };
    check_times(times, HEARTBEAT_INTERVAL.default, SESSION_TIMEOUT.default)
}

fn check_times(times: MemberTimes, heartbeat_interval: &str, session_timeout: &str) -> Result<(), Refusal> {
    if times.heartbeat_interval < times.session_timeout {
        return Ok(());
    }
    let reason = "the heartbeat interval must be less than the session timeout";
    Err(Refusal::contradiction(heartbeat_interval, session_timeout, reason))
}

/// The smallest and the largest value that the broker allows.
fn limits(bounds: &Bounds, broker: &Layers<'_>) -> [u64; 2] {
    [bounds.min, bounds.max].map(|name| {
        let key = known(broker_key(name), name);
        Reader(|_: &str| effective(key, &broker.broker_settings(key))).integer(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// The session timeout and the heartbeat interval, in milliseconds.
    fn resolve(group: &[(&str, &str)], fixed: &[(&str, &str)]) -> (u128, u128) {
        let (group, fixed, none) = (configs(group), configs(fixed), Configs::new());
        let times = resolve_group(&group, &Layers { dynamic: &none, dynamic_default: &none, fixed: &fixed });
        (times.session_timeout.as_millis(), times.heartbeat_interval.as_millis())
    }

    #[test]
    fn a_group_override_takes_precedence_within_the_brokers_bounds() {
        let own = [("consumer.session.timeout.ms", "50000")];
        let broker = [("group.consumer.heartbeat.interval.ms", "7000")];
        assert_eq!(resolve(&[], &[]), (45_000, 5000));
        assert_eq!(resolve(&own, &broker), (50_000, 7000));
        let lowered = [("group.consumer.max.session.timeout.ms", "48000")];
        assert_eq!(resolve(&own, &lowered), (48_000, 5000), "it was set when the bound was another");
        assert_eq!(resolve(&[("consumer.session.timeout.ms", "soon")], &[]), (45_000, 5000));
    }

    #[test]
    fn bad_group_configs_are_rejected_with_a_reason() {
        let check = |group: &[(&str, &str)], fixed: &[(&str, &str)], expected: &str| {
            let (group, fixed, none) = (configs(group), configs(fixed), Configs::new());
            let layers = Layers { dynamic: &none, dynamic_default: &none, fixed: &fixed };
            let each = group.iter().try_for_each(|(key, value)| check_group_value(key, value, &layers));
            let refusal = each.and_then(|()| check_group_configs(&group, &layers)).expect_err(expected);
            assert_eq!(refusal.to_string(), expected);
        };
        check(
            &[("consumer.session.timeout", "1")],
            &[],
            "unknown key consumer.session.timeout: did you mean consumer.session.timeout.ms?",
        );
        check(
            &[("consumer.session.timeout.ms", "44999")],
            &[],
            "invalid value \"44999\" for consumer.session.timeout.ms: it must be between 45000 and 60000, the broker's \
             group.consumer.min.session.timeout.ms and group.consumer.max.session.timeout.ms",
        );
        check(
            &[("consumer.heartbeat.interval.ms", "0")],
            &[],
            "invalid value \"0\" for consumer.heartbeat.interval.ms: it must be at least 1",
        );
        check(
            &[("consumer.heartbeat.interval.ms", "15000"), ("consumer.session.timeout.ms", "15000")],
            &[("group.consumer.min.session.timeout.ms", "1000")],
            "consumer.heartbeat.interval.ms and consumer.session.timeout.ms contradict each other: \
             the heartbeat interval must be less than the session timeout",
        );
    }
}
