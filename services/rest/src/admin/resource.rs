//! What all v3 responses share: `kind`, `metadata`, the ids of the enclosing resources, and links.

use highwater_http::percent;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value, json};

use crate::failure::Failure;

/// The most bytes of JSON in the items of a list. The API has no paging.
const LIST_BYTES_MAX: usize = 64 << 20;

/// The identity of a resource.
#[derive(Clone)]
pub(super) struct Resource {
    pub(super) url: String,
    /// Its `resource_name`.
    name: String,
    /// Its id and those of its ancestors, by field.
    ids: Map<String, Value>,
}

impl Resource {
    pub(super) fn cluster(base_url: &str, id: &str) -> Self {
        let root = Self { url: format!("{base_url}/v3"), name: "crn://".to_owned(), ids: Map::new() };
        root.child("clusters", "kafka", "cluster_id", id)
    }

    pub(super) fn broker(&self, id: i32) -> Self {
        self.child("brokers", "broker", "broker_id", id)
    }

    pub(super) fn topic(&self, name: &str) -> Self {
        self.child("topics", "topic", "topic_name", name)
    }

    pub(super) fn partition(&self, id: i32) -> Self {
        self.child("partitions", "partition", "partition_id", id)
    }

    pub(super) fn replica(&self, broker: i32) -> Self {
        self.child("replicas", "replica", "broker_id", broker)
    }

    pub(super) fn group(&self, id: &str) -> Self {
        self.child("consumer-groups", "consumer-group", "consumer_group_id", id)
    }

    pub(super) fn consumer(&self, id: &str) -> Self {
        self.child("consumers", "consumer", "consumer_id", id)
    }

    pub(super) fn lag(&self, topic: &str, partition: i32) -> Self {
        self.child("lags", "lag", "topic_name", topic).partition(partition)
    }

    /// The resource at `COLLECTION/ID` below this one. Its name ends in `KEY=ID`, and `field` holds the id.
    pub(super) fn child(&self, collection: &str, key: &str, field: &str, id: impl Into<Value> + ToString) -> Self {
        let segment = percent::encode(&id.to_string());
        let mut ids = self.ids.clone();
        ids.insert(field.to_owned(), id.into());
        Self {
            url: format!("{}/{collection}/{segment}", self.url),
            name: format!("{}/{key}={segment}", self.name),
            ids,
        }
    }

    /// A resource below this one that has no id.
    pub(super) fn below(&self, path: &str) -> Self {
        Self { url: format!("{}/{path}", self.url), name: format!("{}/{path}", self.name), ids: self.ids.clone() }
    }

    pub(super) fn link(&self) -> Value {
        json!({"related": self.url})
    }

    pub(super) fn link_to(&self, path: &str) -> Value {
        json!({"related": format!("{}/{path}", self.url)})
    }

    /// Adds the kind, the metadata and the ids to an object with the resource's own fields.
    pub(super) fn describe(&self, kind: &str, mut fields: Value) -> Value {
        fields["kind"] = kind.into();
        fields["metadata"] = json!({"self": self.url, "resource_name": self.name});
        for (field, id) in &self.ids {
            fields[field] = id.clone();
        }
        fields
    }
}

/// A list of resources. Each is serialized as it is added, since its text is far smaller than its tree.
#[derive(Serialize)]
pub(super) struct List {
    kind: &'static str,
    metadata: Value,
    data: Vec<Box<RawValue>>,
    #[serde(skip)]
    bytes: usize,
}

impl List {
    pub(super) fn new(kind: &'static str, url: String) -> Self {
        Self { kind, metadata: json!({"self": url, "next": null}), data: Vec::new(), bytes: 0 }
    }

    pub(super) fn extend(&mut self, items: impl IntoIterator<Item = Value>) -> Result<(), Failure> {
        for item in items {
            let item = to_raw_value(&item).expect("a value is JSON");
            self.bytes += item.get().len();
            if self.bytes > LIST_BYTES_MAX {
                let message = format!("The list exceeds {LIST_BYTES_MAX} bytes; request its parts separately");
                return Err(Failure::new(422, message));
            }
            self.data.push(item);
        }
        Ok(())
    }
}
