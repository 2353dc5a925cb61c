//! What shows of Java in the tools' output: exceptions, numbers, patterns and the order of hash tables.

use highwater_metadata::config::describe::java_double;
use highwater_regex::Regex;
use highwater_wire::ErrorCode;

use crate::error::{Result, failed};

/// The initial capacity of `new HashMap<>()`.
pub const DEFAULT_CAPACITY: usize = 16;

/// The errors whose exception is not named after them.
const IRREGULAR_CLASSES: &[(ErrorCode, &str)] = &[
    (ErrorCode::InvalidConfig, "InvalidConfiguration"),
    (ErrorCode::NonEmptyGroup, "GroupNotEmpty"),
    (ErrorCode::RequestTimedOut, "Timeout"),
    (ErrorCode::TopicAlreadyExists, "TopicExists"),
];

/// What the tools print for the errors that come without a message.
const DEFAULT_MESSAGES: &[(ErrorCode, &str)] = &[
    (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed."),
    (ErrorCode::GroupAuthorizationFailed, "Group authorization failed."),
    (ErrorCode::GroupIdNotFound, "The group id does not exist."),
    (
        ErrorCode::GroupSubscribedToTopic,
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
    ),
    (ErrorCode::NonEmptyGroup, "The group is not empty."),
    (ErrorCode::TopicAuthorizationFailed, "Topic authorization failed."),
    (ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition."),
];

/// A regular expression that must match a whole name.
#[derive(Clone)]
pub struct Pattern(Regex);

impl Pattern {
    pub fn new(text: &str) -> Result<Self> {
        Regex::new(text).map(Self).map_err(|error| match error {
            highwater_regex::Error::Invalid(_) => failed(format!("{text} is an invalid regex.")),
            error => failed(format!("{text}: {error}.")),
        })
    }

    /// Fails if the name exhausts the limit on backtracking.
    pub fn matches(&self, name: &str) -> Result<bool> {
        self.0.matches(name).map_err(|error| failed(format!("cannot match {name}: {error}.")))
    }
}

pub fn exception_class(code: ErrorCode) -> String {
    let variant = format!("{code:?}");
    let regular = variant.trim_end_matches("Failed").trim_end_matches("Exception").trim_end_matches("Error");
    let stem = IRREGULAR_CLASSES.iter().find(|(known, _)| *known == code).map_or(regular, |(_, stem)| stem);
    format!("org.apache.kafka.common.errors.{stem}Exception")
}

pub fn default_message(code: ErrorCode) -> &'static str {
    DEFAULT_MESSAGES.iter().find(|(known, _)| *known == code).map_or(code.description(), |(_, message)| message)
}

/// `Double.toString`.
pub fn double(number: f64) -> String {
    java_double(number).replace("inf", "Infinity")
}

/// `Float.toString`.
pub fn float(number: f32) -> String {
    // A cast would add digits: 0.1 is another number in 32 bits than in 64.
    double(number.to_string().parse().expect("a printed float is a double"))
}

/// A string that may be null.
pub fn or_null(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or("null")
}

pub fn join(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// Orders items as a `HashMap` of this initial capacity iterates over their keys.
pub fn sort_as_hash_map<T>(items: &mut [T], capacity: usize, key: impl Fn(&T) -> &str) {
    // The table doubles when it is more than three quarters full.
    let buckets = capacity.max((items.len() * 4).div_ceil(3)).next_power_of_two();
    items.sort_by_key(|item| {
        let hash = key(item).encode_utf16().fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        (hash ^ (hash >> 16)) as usize % buckets
    });
}
