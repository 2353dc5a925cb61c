//! The topic of the notices of [repairs](highwater_connect_api::repair), and the offsets that go into one.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::OutgoingRecord;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_connect_api::{Object, Result, repair};
use highwater_wire::{Isolation, Uuid};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::admin::Admin;
use crate::{Settings, StorageTopic};

/// How long a task leaves the topic alone after a denial, which the brokers audit.
pub(super) const DENIED_INTERVAL: Duration = Duration::from_secs(60);

/// Where a repair has begun in its topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Begin {
    /// `None` if the topic did not exist.
    pub topic_id: Option<String>,
    /// An offset for each partition. Partitions that are added later begin at 0.
    pub begins: Vec<i64>,
}

impl Begin {
    /// The present end of a topic.
    pub async fn find(admin: &Admin, topic: &str) -> Result<Self> {
        let Some(layout) = admin.layout(topic).await? else { return Ok(Self::default()) };
        let begins =
            admin.list_offsets(topic, layout, LATEST, Isolation::ReadUncommitted).await?.into_values().collect();
        Ok(Self { topic_id: Some(layout.id.to_string()), begins })
    }

    /// Reads a source offset.
    pub fn parse(offset: &Object) -> Option<Self> {
        serde_json::from_str(offset.get("begin")?.as_str()?).ok()
    }

    /// The source offset, which has to be flat.
    pub fn print(&self) -> Object {
        Object::from_iter([("begin".to_owned(), json!(self).to_string().into())])
    }
}

/// A record for [`repair::TOPIC`].
pub(super) fn record(key: String, value: Option<String>) -> OutgoingRecord {
    OutgoingRecord {
        topic: Arc::from(repair::TOPIC),
        partition: Some(PartitionIndex(0)),
        timestamp: None,
        key: Some(key.into()),
        value: value.map(Into::into),
        headers: Vec::new(),
    }
}

/// Creates the topic of notices unless it exists, with as many replicas as the topic of offsets. Returns its id.
pub(super) async fn ensure_topic(admin: &Admin, settings: &Settings) -> Result<Uuid> {
    let topic = StorageTopic {
        name: repair::TOPIC.to_owned(),
        partitions: 1,
        replication_factor: settings.offset_topic.replication_factor,
        configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
    };
    admin.ensure_topic(&topic).await.map(|layout| layout.id).map_err(|error| error.about("cannot announce a repair"))
}
