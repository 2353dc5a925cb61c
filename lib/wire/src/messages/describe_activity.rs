//! Reports a broker's recent rates, latencies and consumer lags, for the console and `highwater top`.
//! Highwater's own.
//!
//! The response has only the topics and groups that the caller may describe.

use crate::list_groups::Coverage;
use crate::{Message, Part};

/// In ranking clients, a request costs a broker about as much as this many bytes.
pub const REQUEST_WEIGHT: u32 = 4096;

/// The request. The newest sample is always returned in full, unless a topic or a group is named.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeActivityRequest {
    /// Returns this topic in every sample, with the lags on it in the newest.
    pub topic: Option<String>,
    /// Returns this group in every sample.
    pub group: Option<String>,
    /// Returns only the newest sample, with its clients, partitions and writers.
    #[field(tag = 0, ignorable)]
    pub wants_clients: bool,
}

/// The response to [`DescribeActivityRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeActivityResponse {
    /// The oldest first.
    pub samples: Vec<ActivitySample>,
}

/// One interval on one broker. Rates are per second.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ActivitySample {
    /// The end of the interval, in milliseconds since 1970.
    pub time_ms: i64,
    /// Whether the topics and lags that it lacks had no activity. If not, it has only the largest.
    pub is_complete: bool,
    /// Null unless the caller may describe the cluster.
    pub broker: Option<BrokerActivity>,
    /// The topics that have a replica on the broker.
    pub topics: Vec<TopicActivity>,
    /// The groups that the broker coordinates, and that have members.
    pub groups: Vec<GroupActivity>,
    /// The lags of the groups that the broker coordinates.
    pub lags: Vec<LagActivity>,
    /// The partitions of the offsets topic whose groups the broker had loaded.
    #[field(tag = 0, ignorable)]
    pub coverage: Option<Coverage>,
    /// The groups whose lags lack a partition, since its leader has not responded.
    #[field(tag = 1, ignorable)]
    pub unmeasured_groups: Vec<String>,
    /// Whether it has every topic with activity, even if it is not complete.
    #[field(tag = 2, ignorable)]
    pub has_all_topics: bool,
    /// The same for lags. A group has all of its lags or none.
    #[field(tag = 3, ignorable)]
    pub has_all_lags: bool,
    /// The busiest clients: of all users if the caller may describe the cluster, and otherwise of its own. Null unless
    /// the request asks for it and the broker counts them.
    #[field(tag = 4, ignorable)]
    pub clients: Option<Vec<ClientActivity>>,
    /// The busiest partitions that the broker leads.
    #[field(tag = 5, ignorable)]
    pub partitions: Vec<PartitionActivity>,
    /// Who has written to which topic. It needs `Read` on the topic, or `Describe` on the cluster.
    #[field(tag = 6, ignorable)]
    pub writers: Vec<WriterActivity>,
}

/// The connections of one user with one client id, on one broker.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ClientActivity {
    /// The user's name.
    pub user: String,
    /// The client id.
    pub client_id: String,
    /// Requests.
    pub request_rate: f64,
    /// Bytes of requests.
    pub bytes_in_rate: f64,
    /// Bytes of responses.
    pub bytes_out_rate: f64,
    /// The fraction of the interval for which it was throttled.
    pub throttled: f64,
    /// The responses with an error in the last minute.
    pub errors: Vec<ErrorCount>,
    /// The failed authentications in the last minute.
    pub failed_logins: i64,
}

/// The number of responses with one error.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ErrorCount {
    /// The error's code.
    pub code: i16,
    /// The number of responses.
    pub count: i64,
}

/// A partition on its leader.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionActivity {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Records from producers.
    pub records_in_rate: f64,
    /// Bytes from producers.
    pub bytes_in_rate: f64,
    /// Bytes to consumers.
    pub bytes_out_rate: f64,
}

/// What the producers with one client id have written to one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WriterActivity {
    /// The client id.
    pub client_id: String,
    /// The topic's name.
    pub topic: String,
    /// Appended records.
    pub records_rate: f64,
}

/// The totals of a broker.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct BrokerActivity {
    /// Records from producers.
    pub records_in_rate: f64,
    /// Bytes from producers.
    pub bytes_in_rate: f64,
    /// Bytes to consumers.
    pub bytes_out_rate: f64,
    /// The median latency of produce requests; negative if there was none.
    pub produce_p50_ms: f64,
    /// Its 99th percentile.
    pub produce_p99_ms: f64,
    /// Open connections.
    pub connections: i64,
}

/// A topic on one broker.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicActivity {
    /// Its name.
    pub name: String,
    /// The size of its replicas here.
    pub bytes: i64,
    /// The offsets between start and end, in the partitions that are led here.
    pub offsets: i64,
    /// Records from producers.
    pub records_in_rate: f64,
    /// Bytes from producers.
    pub bytes_in_rate: f64,
    /// Bytes to consumers.
    pub bytes_out_rate: f64,
    /// How many partitions `offsets` counts.
    #[field(tag = 0, default = -1, ignorable)]
    pub led_partitions: i32,
    /// The fraction of transaction markers among the offsets that were last written here.
    #[field(tag = 1, ignorable)]
    pub marker_fraction: f64,
}

/// The size of a group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct GroupActivity {
    /// Its id.
    pub group: String,
    /// How many members it has.
    pub members: i64,
}

/// How far a group is behind in one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct LagActivity {
    /// The group's id.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The offsets that it has not committed.
    pub records: i64,
    /// For how long the oldest of them has been readable.
    pub time_ms: i64,
    /// The offsets that it has committed.
    pub committed_rate: f64,
}
