//! Reads the notices of [repairs](highwater_connect_api::repair) in the source cluster.

use std::collections::BTreeMap;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{Target, admin};
use highwater_connect_api::repair::{self, Notice, NoticeRecord};
use highwater_connect_api::{Context, Result, TopicPartition};
use highwater_wire::records::Record;
use highwater_wire::{ErrorCode, Uuid};

use crate::cluster::{Cluster, Side, check};
use crate::reader::Reader;
use crate::topics::no_result;

/// The newest notice of each topic.
pub(crate) struct Notices {
    reader: Reader,
    topic_id: Uuid,
    position: i64,
    pub newest: BTreeMap<String, NoticeRecord>,
}

impl Notices {
    pub fn new(context: &Context) -> Result<Self> {
        let reader = Reader::new(context, Side::Source)?;
        Ok(Self { reader, topic_id: Uuid::ZERO, position: 0, newest: BTreeMap::new() })
    }

    /// Reads what has been committed since the last call. A cluster without the topic has had no repair.
    pub async fn catch_up(&mut self, source: &mut Cluster) -> Result<()> {
        let mut described = source.call(Target::Any, admin::topics::describe([repair::TOPIC])).await?;
        let topic = described.topics.pop().ok_or_else(no_result)?;
        if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Ok(());
        }
        check(topic.error_code, None).map_err(|error| Side::Source.blame(error.about(repair::TOPIC)))?;

        if topic.topic_id != self.topic_id {
            self.topic_id = topic.topic_id;
            self.position = 0;
        }
        self.reader.open(&TopicPartition::new(repair::TOPIC, PartitionIndex(0)), self.position..i64::MAX);
        while let Some(record) = self.reader.next().await? {
            if let Some(record) = parse(&record) {
                self.newest.insert(record.topic.to_string(), record);
            }
        }
        self.position = self.reader.position();
        Ok(())
    }
}

/// `None` for other records, such as the receipts of sinks, and for a stored notice without ends.
fn parse(record: &Record) -> Option<NoticeRecord> {
    let topic = str::from_utf8(record.key.as_ref()?).ok()?.into();
    let notice: Notice = serde_json::from_slice(record.value.as_ref()?).ok()?;
    (!notice.ends.is_empty()).then_some(NoticeRecord { topic, notice, timestamp: record.timestamp })
}
