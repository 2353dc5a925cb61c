//! Requests in which one array has many entries. The suite `request-memory` sends them too.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use highwater_wire::api::Asker;
use highwater_wire::decoder::ELEMENTS_MAX;
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::testing::Plan;
use highwater_wire::{AnyRequest, ApiKey, Decoder, RequestHeader, Uuid};

use crate::state::{GROUP, TOPIC};

/// The memory for one request beside its frame, as a multiple of its largest expanded size. docs/sizing.md states it.
pub const MEMORY_FACTOR: f64 = 8.0;

/// The expanded size of a node's request, as a multiple of a client's.
const NODE_REQUEST_FACTOR: usize = 4;

const BROKER_RESOURCE: i64 = 4;
const GROUP_RESOURCE: i64 = 32;

/// Below the longest string, to leave space for what the broker appends to a client id.
const LONG_NAME_BYTES: usize = 30_000;

/// What the entries are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// All name the same existing things, and ask for everything about them.
    Repeated,
    /// The same topic id, with different names and numbers.
    Aliased,
    /// Different names, numbers and ids.
    Distinct,
    /// Different entries, below long names.
    LongNames,
    /// Repeated entries of an existing topic, below other long names.
    LongIds,
}

impl Shape {
    const ALL: [Self; 5] = [Self::Repeated, Self::Distinct, Self::Aliased, Self::LongNames, Self::LongIds];
}

/// A kind of request.
#[derive(Clone)]
pub struct Flood {
    pub api: ApiKey,
    pub shape: Shape,
    /// The array with many entries. All others have one.
    pub array: Option<&'static str>,
    pub topic_id: Uuid,
    /// The length of the bytes outside the entries, in a request with long names.
    pub bytes_len: usize,
    version: i16,
}

/// A [`Flood`] while it is built.
struct Builder<'a> {
    flood: &'a Flood,
    count: usize,
    /// The index of the entry that is being built.
    entry: Option<usize>,
    arrays: BTreeSet<&'static str>,
    elements: usize,
    invalid_batch: Bytes,
}

impl Flood {
    /// Every array of an API in every shape, and the request with single entries.
    pub fn all(api: ApiKey) -> Vec<Self> {
        let mut floods = Vec::new();
        let mut flooded = BTreeSet::new();
        for version in [*api.versions().end(), *api.versions().start()] {
            let single =
                Self { api, shape: Shape::LongNames, array: None, topic_id: Uuid(u128::MAX), bytes_len: 0, version };
            for array in single.build(1).1.arrays {
                // The oldest version adds the names that the newest has replaced with ids.
                let shapes: &[Shape] = if flooded.insert(array) { &Shape::ALL } else { &[Shape::LongNames] };
                floods.extend(shapes.iter().map(|&shape| Self { shape, array: Some(array), ..single.clone() }));
            }
            floods.push(single);
        }

        let mut samples = BTreeSet::new();
        floods.retain(|flood| samples.insert(flood.frame(2)));
        floods
    }

    /// The request with `count` entries, without its length prefix.
    pub fn frame(&self, count: usize) -> Bytes {
        let (request, mut builder) = self.build(count);
        let client_id = builder.text("RequestHeader.client_id");
        request.encode_frame(self.version, 0, Some(&client_id)).unwrap().into_bytes().slice(size_of::<i32>()..)
    }

    /// The largest expanded size that its sender is allowed.
    pub fn expanded_bytes_max(&self, client_bytes_max: usize) -> usize {
        match self.api.asker() {
            Asker::Clients => client_bytes_max,
            Asker::Brokers => client_bytes_max * NODE_REQUEST_FACTOR,
        }
    }

    /// The most entries that a broker with these limits accepts.
    pub fn largest_count(&self, expanded_bytes_max: usize, frame_len_max: usize) -> usize {
        let [one, two] = [1, 2].map(|count| self.frame(count));
        let most = |max: usize, of_one: usize, of_two: usize| {
            (max - of_one).checked_div(of_two - of_one).map_or(1, |more| 1 + more)
        };
        let by_expanded_size = most(expanded_bytes_max, expanded_bytes(&one), expanded_bytes(&two));

        // Records and other bytes count only towards the length of the frame. The count itself grows by a few bytes.
        let by_len = most(frame_len_max - size_of::<u32>(), one.len(), two.len());
        by_expanded_size.min(by_len).min(ELEMENTS_MAX / self.elements_per_entry() - 10)
    }

    /// The array elements in one entry, including itself.
    fn elements_per_entry(&self) -> usize {
        (self.build(2).1.elements - self.build(1).1.elements).max(1)
    }

    fn build(&self, count: usize) -> (AnyRequest, Builder<'_>) {
        let invalid_batch = if self.api == ApiKey::Produce { invalid_batch() } else { Bytes::new() };
        let mut builder =
            Builder { flood: self, count, entry: None, arrays: BTreeSet::new(), elements: 0, invalid_batch };
        (AnyRequest::build(self.api, &mut builder), builder)
    }
}

impl fmt::Display for Flood {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} v{} {} {:?}", self.api, self.version, self.array.unwrap_or("-"), self.shape)
    }
}

impl Builder<'_> {
    /// The number that distinguishes the current entry, if entries differ.
    fn number(&self) -> Option<usize> {
        self.entry.filter(|_| !matches!(self.flood.shape, Shape::Repeated | Shape::LongIds))
    }
}

impl Plan for Builder<'_> {
    fn version(&self) -> i16 {
        self.flood.version
    }

    fn integer(&mut self, field: &'static str) -> Option<i64> {
        match name_of(field) {
            "resource_type" if self.flood.shape == Shape::Repeated => Some(BROKER_RESOURCE),
            "resource_type" => Some(GROUP_RESOURCE),
            "session_timeout_ms" | "rebalance_timeout_ms" | "timeout_ms" => Some(10_000),
            "generation_id_or_member_epoch" | "num_partitions" | "replication_factor" => Some(-1),
            "validate_only" | "acks" => Some(1),
            name if name.starts_with("include_") => Some(1),
            name if name.contains("partition") || name == "index" => self.number().map(|number| number as i64),
            _ => None,
        }
    }

    fn text(&mut self, field: &'static str) -> String {
        let name = name_of(field);
        let is_topic = name.contains("topic") || name == "name" && field.contains("Topic");
        let is_long = self.flood.shape == Shape::LongNames || self.flood.shape == Shape::LongIds && !is_topic;
        match self.number() {
            _ if name == "member_id" && self.entry.is_none() && self.flood.api != ApiKey::ShareFetch => String::new(),
            _ if field == "ActAsRequest.host" => "127.0.0.1".to_owned(),
            Some(number) => format!("{number:07}"),
            None if is_long && self.entry.is_none() => "x".repeat(LONG_NAME_BYTES),
            None if is_topic => TOPIC.to_owned(),
            None if name == "resource_name" => "1".to_owned(),
            None => GROUP.to_owned(),
        }
    }

    fn id(&mut self, _: &'static str) -> Uuid {
        let number = self.number().filter(|_| self.flood.shape != Shape::Aliased);
        number.map_or(self.flood.topic_id, |number| Uuid(number as u128))
    }

    fn bytes(&mut self, field: &'static str) -> Bytes {
        match self.flood.array {
            None => vec![0; self.flood.bytes_len].into(),
            Some(_) if name_of(field) == "records" => self.invalid_batch.clone(),
            Some(_) => Bytes::new(),
        }
    }

    /// Within an entry, null asks for everything.
    fn is_null(&mut self, field: &'static str) -> bool {
        let name = name_of(field);
        name.ends_with("instance_id") || self.entry.is_some() && ["topics", "configuration_keys"].contains(&name)
    }

    fn array(&mut self, field: &'static str, push: &mut dyn FnMut(&mut dyn Plan)) {
        self.arrays.insert(field);
        if self.flood.array != Some(field) {
            self.elements += 1;
            return push(self);
        }

        self.elements += self.count;
        for index in 0..self.count {
            self.entry = Some(index);
            push(self);
        }
        self.entry = None;
    }
}

fn expanded_bytes(frame: &Bytes) -> usize {
    let mut input = Decoder::new(frame);
    let header = RequestHeader::decode(&mut input).unwrap();
    AnyRequest::decode(header.api, header.version, &mut input).unwrap();
    input.expanded_bytes()
}

fn name_of(field: &str) -> &str {
    field.rsplit('.').next().unwrap()
}

/// A short batch of records that each get an error message, since their timestamps are in the far future.
fn invalid_batch() -> Bytes {
    let mut builder = BatchBuilder::new(Compression::Lz4);
    for offset in 0..100 {
        builder.push(&Record { offset, timestamp: 1 << 50, ..Default::default() });
    }
    builder.build()
}
