//! One entry of the audit log, and its JSON form.

use std::net::IpAddr;

use highwater_security::Principal;
use serde::{Deserialize, Serialize};

/// The most bytes of a principal, an operation or a resource's name.
const NAME_BYTES_MAX: usize = 320;
/// The most bytes of a change's detail.
const DETAIL_BYTES_MAX: usize = 4096;
/// The most bytes of a rejection's detail. Anybody can cause those.
const REJECTION_DETAIL_BYTES_MAX: usize = 512;

/// A change or a rejected request. Its texts come from users, and must be escaped wherever they are shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    /// When it happened, in milliseconds since the epoch. For a sum, when it last did. The journal sets it.
    #[serde(rename = "time", with = "iso_time")]
    pub time_ms: i64,
    /// The caller, as `User:NAME`. After a failed authentication it is only a claim.
    pub principal: String,
    /// The caller's address.
    pub address: IpAddr,
    /// Where the request arrived.
    pub interface: Interface,
    /// What was requested, such as `DeleteTopics`.
    pub operation: String,
    /// The kind of resource, such as `Topic`.
    pub resource_type: String,
    /// The resource's name.
    pub resource: String,
    /// How the request ended.
    pub outcome: Outcome,
    /// The ACL operation that a denied caller lacks, if it is known.
    pub permission: Option<String>,
    /// The arguments or the error, without secrets.
    pub detail: String,
    /// How many occurrences the record stands for.
    pub count: u64,
    /// The broker that wrote it to the topic.
    pub node: Option<i32>,
    /// The principal and address of the service that submitted it, as that broker authenticated them.
    pub reported_by: Option<String>,
    /// The id of a service's attempt that has ended, for another broker that may still hold it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_attempt: Option<i64>,
    /// The id of the attempt that it stands for. Only the journal's store has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) attempt: Option<i64>,
    /// The broker's shard that has served the request. Only the log has it.
    #[serde(skip)]
    pub shard: Option<u16>,
    /// Its id in the journal's store, while it waits for the topic.
    #[serde(skip)]
    pub(crate) stored: Option<u64>,
}

/// Where a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Interface {
    /// Kafka's protocol.
    Kafka,
    /// A broker's HTTP listener, which authenticates for the registry, the REST proxy and the console.
    Http,
    /// The schema registry.
    Registry,
    /// The REST proxy.
    Rest,
    /// The web console.
    Console,
    /// Connect's REST API.
    Connect,
    /// A SQL server, by HTTP or by PostgreSQL's protocol.
    Sql,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The change was made.
    Succeeded,
    /// The change may have been made, as after a timeout.
    Unknown,
    /// The change was permitted, but not made.
    Failed,
    /// The caller lacks a permission.
    Denied,
    /// The caller's credentials were rejected.
    Unauthenticated,
    /// The caller has exhausted a quota, or its share of a pool.
    Throttled,
}

impl Record {
    /// A record of one request, without a resource.
    pub fn new(
        interface: Interface,
        principal: &Principal,
        address: IpAddr,
        operation: impl Into<String>,
        outcome: Outcome,
    ) -> Self {
        Self {
            time_ms: 0,
            principal: principal.to_string(),
            address: address.to_canonical(),
            interface,
            operation: operation.into(),
            resource_type: String::new(),
            resource: String::new(),
            outcome,
            permission: None,
            detail: String::new(),
            count: 1,
            node: None,
            reported_by: None,
            ended_attempt: None,
            attempt: None,
            shard: None,
            stored: None,
        }
    }

    /// A request that was rejected because its caller has exhausted its share of a pool.
    pub fn throttled(
        interface: Interface,
        principal: &Principal,
        address: IpAddr,
        operation: impl Into<String>,
        pool: &str,
    ) -> Self {
        Self::new(interface, principal, address, operation, Outcome::Throttled).on("Pool", pool)
    }

    /// A failed authentication. `user` is the name that the caller has claimed, if any.
    pub fn unauthenticated(interface: Interface, user: Option<&str>, address: IpAddr, reason: String) -> Self {
        let principal = user.filter(|name| !name.is_empty()).map_or_else(Principal::anonymous, Principal::user);
        Self::new(interface, &principal, address, "Authenticate", Outcome::Unauthenticated).with_detail(reason)
    }

    /// Names the resource.
    #[must_use]
    pub fn on(self, resource_type: impl Into<String>, name: impl Into<String>) -> Self {
        Self { resource_type: resource_type.into(), resource: name.into(), ..self }
    }

    /// Adds the arguments or the error. The journal shortens them, but cannot tell what is secret.
    #[must_use]
    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: detail.into(), ..self }
    }

    /// Names the ACL operation that the caller lacks.
    #[must_use]
    pub fn lacking(self, permission: impl ToString) -> Self {
        Self { permission: Some(permission.to_string()), ..self }
    }

    /// The record as one line of JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a record has a JSON form")
    }

    /// Reads a record. Unknown fields are ignored.
    ///
    /// # Errors
    /// The bytes are not a record.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }

    /// Shortens every text to its limit.
    pub(crate) fn shorten(&mut self) {
        let names = [&mut self.principal, &mut self.operation, &mut self.resource_type, &mut self.resource];
        for name in names.into_iter().chain(&mut self.permission) {
            shorten(name, NAME_BYTES_MAX);
        }

        let bytes_max = if self.outcome.is_rejection() { REJECTION_DETAIL_BYTES_MAX } else { DETAIL_BYTES_MAX };
        shorten(&mut self.detail, bytes_max);
    }
}

impl Interface {
    /// Every interface.
    pub const ALL: [Self; 7] =
        [Self::Kafka, Self::Http, Self::Registry, Self::Rest, Self::Console, Self::Connect, Self::Sql];

    /// Its name in JSON, in the log and in filters.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::Http => "http",
            Self::Registry => "registry",
            Self::Rest => "rest",
            Self::Console => "console",
            Self::Connect => "connect",
            Self::Sql => "sql",
        }
    }

    /// The interface with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|interface| interface.name() == name)
    }
}

impl Outcome {
    /// Every outcome.
    pub const ALL: [Self; 6] =
        [Self::Succeeded, Self::Unknown, Self::Failed, Self::Denied, Self::Unauthenticated, Self::Throttled];

    /// The outcome that an HTTP status stands for.
    pub fn of_status(status: u16) -> Self {
        match status {
            200..300 => Self::Succeeded,
            401 => Self::Unauthenticated,
            403 => Self::Denied,
            429 => Self::Throttled,
            500.. => Self::Unknown,
            _ => Self::Failed,
        }
    }

    /// Whether nothing has changed. Such records are summed up, and never displace those of changes.
    pub fn is_rejection(self) -> bool {
        !matches!(self, Self::Succeeded | Self::Unknown)
    }

    /// The partition of the audit topic that holds this outcome.
    pub fn partition(self) -> i32 {
        self.is_rejection().into()
    }

    /// Its name in JSON, in the log and in filters.
    pub fn name(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Unknown => "unknown",
            Self::Failed => "failed",
            Self::Denied => "denied",
            Self::Unauthenticated => "unauthenticated",
            Self::Throttled => "throttled",
        }
    }

    /// The outcome with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|outcome| outcome.name() == name)
    }
}

fn shorten(text: &mut String, bytes_max: usize) {
    const MARK: &str = "…";
    if text.len() > bytes_max {
        *text = [&text[..text.floor_char_boundary(bytes_max - MARK.len())], MARK].concat();
    }
}

mod iso_time {
    use highwater_calendar::iso;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(time_ms: &i64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&iso::print_timestamp(*time_ms))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
        let text = String::deserialize(deserializer)?;
        iso::parse_timestamp(&text).ok_or_else(|| D::Error::custom("the time is not in ISO 8601"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn sample(user: &str, outcome: Outcome, topic: impl ToString) -> Record {
        Record::new(Interface::Kafka, &Principal::user(user), [192, 0, 2, 1].into(), "DeleteTopics", outcome)
            .on("Topic", topic.to_string())
    }

    #[test]
    fn the_stored_form_stays_readable() {
        let json = concat!(
            r#"{"time":"1970-01-01T00:00:01.500Z","principal":"User:eve","address":"192.0.2.1","interface":"kafka","#,
            r#""operation":"DeleteTopics","resource_type":"Topic","resource":"a\nb","outcome":"denied","#,
            r#""permission":"Delete","detail":"","count":1,"node":null,"reported_by":null}"#
        );
        let record = Record { time_ms: 1500, ..sample("eve", Outcome::Denied, "a\nb").lacking("Delete") };
        assert_eq!(record.to_json(), json);
        assert_eq!(Record::from_json(json.as_bytes()).unwrap(), record);
    }

    #[test]
    fn long_texts_are_shortened_between_characters() {
        let mut record = sample("eve", Outcome::Denied, "é".repeat(1000)).with_detail("é".repeat(1000));
        record.shorten();
        assert_eq!(record.resource, "é".repeat(158) + "…");
        assert_eq!(record.detail, "é".repeat(254) + "…");
    }
}
