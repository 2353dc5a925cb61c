//! Announces the [repairs](highwater_connect_api::repair) of a source, with any doubt about deleting rows.

use std::sync::Arc;

use highwater_base::time::WallMs;
use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::repair::{self, Notice, NoticeRecord, Provenance, Step};
use highwater_connect_api::{Error, Record, Result, tolerates_errors};
use serde_json::json;

use super::Writer;
use crate::task::Run;
use crate::task::notice::{self, Begin};

impl Writer<'_> {
    /// A truncation must not empty a copy of a topic that has other tables' rows too. Its notice then decides.
    pub(super) async fn mark_shared_truncations(&mut self, records: &mut [Record], steps: &[Step]) -> Result<()> {
        for truncation in records.iter_mut().filter(|record| repair::is_announced(record)) {
            let mut ends = steps.iter().filter(|step| step.topic == truncation.topic).flat_map(|step| &step.end);
            let topic = self.pipeline.route(Arc::clone(&truncation.topic))?.topic;
            if ends.any(|end| end.doubt.is_some())
                || self.pipeline.has_router()
                || self.find_other_writer(&topic).await?.is_some()
            {
                truncation.headers.push(repair::doubt_header());
            }
        }
        Ok(())
    }

    pub(super) async fn write_repair_step(&mut self, Step { topic, end, .. }: Step) -> Result<()> {
        // The topic's end has to be past all earlier records.
        self.wait_for_acknowledgements(0).await?;
        let partition = repair::partition_of(&topic);
        let topic = self.pipeline.route(topic)?.topic;
        let Some(provenance) = end else {
            let offset = Begin::find(self.admin()?, &topic).await?.print();
            self.stored.offsets.insert(partition.clone(), offset.clone());
            self.open.offsets.insert(partition, Some(offset));
            return Ok(());
        };

        let begin = self.stored.offsets.get(&partition).and_then(Begin::parse).ok_or_else(|| {
            Error::config(format_args!("the offset {partition} is missing or invalid"))
                .with_remedy("Cancel the repair with `highwater connect snapshot --stop`, and request it again.")
        })?;
        self.announce_repair(&topic, begin, provenance).await
    }

    async fn announce_repair(&mut self, topic: &Arc<str>, begin: Begin, provenance: Provenance) -> Result<()> {
        // A topic that does not exist has no copies.
        let Begin { topic_id: Some(topic_id), begins: ends } = Begin::find(self.admin()?, topic).await? else {
            return Ok(());
        };

        // All records of a newer topic are the repair's.
        let begins = if begin.topic_id.as_ref() == Some(&topic_id) { begin.begins } else { Vec::new() };
        self.publish(topic, Notice { id: 0, topic_id, begins, ends, is_incomplete: false, provenance }, None).await
    }

    /// Publishes a mirror's notice. It keeps its timestamp, as the copied records do.
    pub(super) async fn relay_notice(&mut self, record: NoticeRecord) -> Result<()> {
        self.publish(&record.topic, record.notice, Some(WallMs(record.timestamp))).await
    }

    /// Gives a notice its id and the worker's own doubt, and writes it.
    async fn publish(&mut self, topic: &Arc<str>, mut notice: Notice, timestamp: Option<WallMs>) -> Result<()> {
        self.authorize(topic).await?;
        let Run { host, recipe, .. } = self.run;
        notice::ensure_topic(self.admin()?, &recipe.settings).await?;

        notice.provenance.doubt = notice.provenance.doubt.or(self.doubt_about(topic).await?);
        notice.id = (host.random() >> 11).cast_signed();
        let record = notice::record(topic.to_string(), Some(json!(notice).to_string()));
        self.acknowledgement(self.producer.produce(vec![OutgoingRecord { timestamp, ..record }])).await.map(drop)
    }

    /// Why a topic may have wanted rows that a repair does not write again.
    async fn doubt_about(&mut self, topic: &Arc<str>) -> Result<Option<String>> {
        if let Some(doubt) = self.find_other_writer(topic).await? {
            return Ok(Some(doubt));
        }

        let doubts = [
            (self.pipeline.has_router(), "a router of the source may send other tables to the topic"),
            (self.pipeline.has_filter(), "a filter of the source may drop rows"),
            (tolerates_errors(&self.run.recipe.common), "errors.tolerance lets the source skip rows"),
        ];
        Ok(doubts.into_iter().find_map(|(applies, doubt)| applies.then(|| doubt.to_owned())))
    }
}
