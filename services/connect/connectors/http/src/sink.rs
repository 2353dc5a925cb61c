//! The task: turns records into requests, and sends them one at a time.
//!
//! Invariants:
//! * An offset is reported only when every record below it is accepted or skipped.
//! * A request has records of one partition, in order, and never crosses a multiple of the batch size. So records that
//!   are read again form the same requests, with the same idempotency keys, unless a fetch ends at another place.
//! * A rejected request is halved until the rejected records are alone, so that no other record is skipped.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_connect_api::{
    Context, Error, ErrorKind, Flush, LeaderEpochs, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch,
    SinkOffsets, TopicIds, TopicPartition, WarningKind, restore,
};
use highwater_connect_net::http::{HeaderName, HeaderValue, Method, Request, Uri};
use ring::digest;

use crate::body::{Layout, ValueWriter};
use crate::endpoint::Endpoint;
use crate::settings::{Rejected, Settings, Tombstones};
use crate::url::UrlTemplate;

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

pub(crate) struct HttpSink {
    context: Context,
    endpoint: Endpoint,
    url: UrlTemplate,
    method: Method,
    values: ValueWriter,
    layout: Layout,
    tombstones: Tombstones,
    rejected: Rejected,
    topic_ids: TopicIds,
    epochs: LeaderEpochs,
    /// What the next flush reports.
    done: SinkOffsets,
    /// An error that is held back until `done` is reported. Otherwise every restart would repeat the requests before
    /// the failure.
    failure: Option<Error>,
}

/// A record as a part of a request.
struct Item<'a> {
    origin: &'a Origin,
    uri: Uri,
    /// `None` for a deletion.
    value: Option<Vec<u8>>,
}

impl HttpSink {
    pub(crate) fn new(settings: Settings, context: Context) -> Result<Self> {
        let Settings { url, method, format, layout, tombstones, rejected, transport } = settings;
        let endpoint = Endpoint::new(transport, &context, url.names_a_record())?;
        Ok(Self {
            context,
            endpoint,
            url,
            method,
            values: ValueWriter::new(format),
            layout,
            tombstones,
            rejected,
            topic_ids: TopicIds::new(),
            epochs: LeaderEpochs::new(),
            done: SinkOffsets::new(),
            failure: None,
        })
    }

    async fn send_batch(&mut self, batch: SinkBatch, rejections: &mut dyn Rejections) -> Result<()> {
        let mut partitions: BTreeMap<&TopicPartition, Vec<(&Origin, &Record)>> = BTreeMap::new();
        for record in &batch.records {
            let origin = record.origin.as_ref().expect("a sink's record has an origin");
            partitions.entry(&origin.partition).or_default().push((origin, record));
        }
        for records in partitions.into_values() {
            self.send_partition(records, rejections).await?;
        }
        self.done.extend(batch.ends);
        Ok(())
    }

    async fn send_partition(
        &mut self,
        records: Vec<(&Origin, &Record)>,
        rejections: &mut dyn Rejections,
    ) -> Result<()> {
        let mut items = Vec::<Item<'_>>::new();
        let mut bytes = 0;
        for (origin, record) in records {
            let Some(item) = self.item(origin, record).transpose() else { continue };
            let size = item.as_ref().map_or(0, |item| item.value.as_ref().map_or(0, Vec::len));

            let joins = items.first().zip(item.as_ref().ok()).is_some_and(|(first, item)| self.may_join(first, item));
            if !joins || bytes + size > self.layout.bytes_max {
                self.send_items(&std::mem::take(&mut items), rejections).await?;
                bytes = 0;
            }

            bytes += size;
            match item {
                Ok(item) => items.push(item),
                Err(error) => self.reject(origin, error, rejections).await?,
            }
        }
        self.send_items(&items, rejections).await
    }

    /// `None` for a tombstone that is skipped.
    fn item<'a>(&mut self, origin: &'a Origin, record: &Record) -> Result<Option<Item<'a>>> {
        let value = match self.tombstones {
            _ if !record.value.is_null() => Some(self.values.write(&record.value)?),
            Tombstones::Delete => None,
            Tombstones::Ignore | Tombstones::Log => {
                self.context.warnings.skip(1, "tombstones, by behavior.on.null.values");
                if self.tombstones == Tombstones::Log {
                    self.log_skipped(origin, "the record is a tombstone");
                }
                return Ok(None);
            }
            Tombstones::Reject => {
                return Err(Error::data("the record is a tombstone")
                    .with_remedy("Drop tombstones with the transform Filter and the predicate RecordIsTombstone."));
            }
        };
        Ok(Some(Item { origin, uri: self.url.of(record)?, value }))
    }

    fn may_join(&self, first: &Item<'_>, item: &Item<'_>) -> bool {
        let window = |item: &Item<'_>| item.origin.offset / i64::from(self.layout.records_max);
        window(first) == window(item) && first.uri == item.uri && first.value.is_some() && item.value.is_some()
    }

    async fn send_items(&mut self, items: &[Item<'_>], rejections: &mut dyn Rejections) -> Result<()> {
        let mut unsent = vec![items];
        while let Some(items @ [.., last]) = unsent.pop() {
            match self.endpoint.send(&self.request(items)).await {
                Ok(()) => self.note_done(last.origin),
                Err(error) if error.kind != ErrorKind::Data => return Err(error),
                Err(error) if items.len() == 1 => self.reject(last.origin, error, rejections).await?,
                Err(_) => {
                    let (earlier, later) = items.split_at(items.len() / 2);
                    unsent.extend([later, earlier]);
                }
            }
        }
        Ok(())
    }

    fn request(&self, items: &[Item<'_>]) -> Request<Bytes> {
        let (method, body) = match items[0].value {
            Some(_) => (self.method.clone(), self.layout.join(items.iter().filter_map(|item| item.value.as_deref()))),
            None => (Method::DELETE, Vec::new()),
        };
        let key = self.idempotency_key(items, &body);
        let mut request = Request::new(Bytes::from(body));
        *request.method_mut() = method;
        *request.uri_mut() = items[0].uri.clone();
        request.headers_mut().insert(IDEMPOTENCY_KEY, key);
        request
    }

    /// A UUID of version 8. The topic id and the body count too, so that other records at the same offsets are not
    /// taken for a repetition, as after a topic was created again or a transform was changed.
    fn idempotency_key(&self, items: &[Item<'_>], body: &[u8]) -> HeaderValue {
        let partition = &items[0].origin.partition;
        let offsets: Vec<u8> = items.iter().flat_map(|item| item.origin.offset.to_be_bytes()).collect();
        let names = [&self.context.group, &self.context.connector, &partition.topic].map(String::as_bytes);
        let topic_id = self.topic_ids.get(&partition.topic).map(String::as_bytes);

        let mut hash = digest::Context::new(&digest::SHA256);
        for part in names.into_iter().chain([&partition.index.0.to_be_bytes(), &offsets[..], body]).chain(topic_id) {
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        // A restored cluster uses offsets again, perhaps for equal records.
        let restores = self.epochs.get(&**partition).map_or(0, |epoch| epoch / restore::EPOCH_STEP);
        if restores > 0 {
            hash.update(&restores.to_be_bytes());
        }

        let mut bytes: [u8; 16] = *hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        // These bits mark a UUID of version 8 and of the standard variant.
        bytes[6] = bytes[6] & 0x0f | 0x80;
        bytes[8] = bytes[8] & 0x3f | 0x80;

        let hex = format!("{:032x}", u128::from_be_bytes(bytes));
        let uuid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        uuid.parse().expect("a UUID is valid in a header")
    }

    async fn reject(&mut self, origin: &Origin, error: Error, rejections: &mut dyn Rejections) -> Result<()> {
        match self.rejected {
            Rejected::Report => rejections.reject(origin, error).await?,
            Rejected::Log | Rejected::Ignore => {
                self.context.warnings.skip(1, "rejected records, by behavior.on.error");
                if matches!(self.rejected, Rejected::Log) {
                    self.log_skipped(origin, &error.cause);
                }
            }
        }
        self.note_done(origin);
        Ok(())
    }

    /// Logs a skipped record. The status shows the last one of each topic.
    fn log_skipped(&self, Origin { partition, offset }: &Origin, cause: &str) {
        let message = format!("offset {offset} of {partition} is skipped: {cause}");

        // Only a new warning is logged.
        self.context.warnings.clear(WarningKind::SkippedRecord, &partition.topic);
        self.context.warnings.raise(WarningKind::SkippedRecord, &partition.topic, message);
    }

    fn note_done(&mut self, origin: &Origin) {
        self.done.insert(TopicPartition::clone(&origin.partition), origin.offset + 1);
    }

    fn maybe_fail(&self) -> Result<()> {
        self.failure.clone().filter(|_| self.done.is_empty()).map_or(Ok(()), Err)
    }
}

impl Sink for HttpSink {
    fn open<'a>(
        &'a mut self,
        _partitions: &'a [TopicPartition],
        _committed: &'a SinkOffsets,
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        self.topic_ids.extend(topic_ids.clone());
        Box::pin(async { Ok(SinkOffsets::new()) })
    }

    fn set_positions<'a>(&'a mut self, epochs: &'a LeaderEpochs, _rewound: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        self.epochs.extend(epochs.clone());
        Box::pin(async { Ok(()) })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if self.failure.is_none() && !self.context.is_trial {
                self.failure = self.send_batch(batch, rejections).await.err();
            }
            self.maybe_fail()
        })
    }

    fn flush(&mut self, _flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move { self.maybe_fail().map(|()| std::mem::take(&mut self.done)) })
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.done.retain(|partition, _| !partitions.contains(partition));
    }
}
