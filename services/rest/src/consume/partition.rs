//! Reads one partition without a consumer instance: a range as a JSON array, or new records as server-sent events.
//!
//! A read has a session of its own, which is not polled while the response is blocked. It therefore holds one fetch
//! and one chunk. The response begins after the first fetch, so that a denial is still an HTTP error.
//!
//! A *follower* here is a read that waits for new records, not a replica.
//!
//! Sources: the HTML standard, section 9.2 (server-sent events).

use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::{Event, Isolation, Operation, OutOfRange, Position, TopicPartition};
use highwater_fair_pool::FairPool;
use highwater_http::{Response, Stream, StreamError};
use highwater_metadata::lag::{self, GapSearch, RECORDS_END};
use highwater_wire::records::Record;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::api::EVENT_STREAM;
use super::backlog::{Backlog, HEADER_COST};
use super::cluster::{Boundary, Cluster, Partitions};
use super::fetcher::{FetchEvent, Fetcher};
use super::settings::{parse_format, parse_isolation};
use crate::call::Call;
use crate::failure::Failure;
use crate::memory::Reservation;
use crate::records::{Decoder, ESCAPE_BYTES_MAX, Format, Part};
use crate::routes::JSON;
use crate::session::client_config;

/// The most reads of a range by one user at once, and the most followers.
const READERS_MAX: usize = 128;
/// The default number of records in a range.
const COUNT: u64 = 100;
/// The size at which a chunk is sent without waiting for the rest of its fetch.
const CHUNK_BYTES: usize = 64 << 10;
/// The time without records after which a follower gets a comment, and any other read fails.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// How long the fetch of a range waits. Its records exist, so only an empty range waits at all.
const RANGE_FETCH_WAIT: Duration = Duration::from_millis(10);

/// The reads in progress on this broker.
pub(super) struct Readers {
    ranges: FairPool,
    followers: FairPool,
}

/// The parameters of a read.
struct Query {
    partition: TopicPartition,
    start: Start,
    end_offset: Option<i64>,
    count: u64,
    /// `None` detects the format of each key and value.
    format: Option<Format>,
    isolation: Isolation,
    is_following: bool,
}

#[derive(Clone, Copy)]
enum Start {
    Beginning,
    Offset(i64),
    /// This many offsets before the end, not counting the gaps of restores.
    BeforeEnd(u64),
    Timestamp(i64),
}

/// A read in progress.
struct Reader<'a> {
    call: &'a Call,
    query: Query,
    /// The offset at which it stops.
    end: i64,
    fetcher: Fetcher,
    decoder: Decoder,
    output: Output<'a>,
}

/// The response, as an array or as events.
struct Output<'a> {
    stream: &'a mut dyn Stream,
    is_events: bool,
    has_begun: bool,
    records: u64,
    chunk: Vec<u8>,
    /// For a chunk with a large record. [`READERS_MAX`] bounds the others.
    reservation: Option<Reservation>,
}

/// Why a read ends early.
enum Interruption {
    Failed(Failure),
    Disconnected,
}

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    key_format: Option<&'static str>,
    value_format: Option<&'static str>,
    headers: Vec<Header<'a>>,
}

#[derive(Serialize)]
struct Header<'a> {
    name: &'a str,
    value: Option<String>,
    format: Option<&'static str>,
}

pub(super) async fn records(call: Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    let query = Query::parse(&call)?;
    let readers = &call.proxy.instances.readers;
    let pool = if query.is_following { &readers.followers } else { &readers.ranges };
    let _share = call.proxy.take_one(pool, "reads of this kind")?;

    let (start, end) = query.resolve(&call).await?;
    let mut reader = Reader {
        fetcher: query.fetcher(&call, start),
        decoder: Decoder::new(&call.request.caller),
        output: Output {
            stream,
            is_events: query.is_following,
            has_begun: false,
            records: 0,
            chunk: Vec::new(),
            reservation: None,
        },
        call: &call,
        query,
        end,
    };

    let failure = match reader.run(start).await {
        Ok(()) => None,
        Err(Interruption::Disconnected) => return Ok(()),
        Err(Interruption::Failed(failure)) if reader.output.is_untouched() => return Err(failure),
        Err(Interruption::Failed(failure)) => Some(failure),
    };
    drop((reader.fetcher, reader.decoder));
    // If the client has gone, there is nobody to report that to.
    _ = reader.output.finish(failure).await;
    Ok(())
}

impl Default for Readers {
    fn default() -> Self {
        Self { ranges: FairPool::new(READERS_MAX), followers: FairPool::new(READERS_MAX) }
    }
}

impl Query {
    fn parse(call: &Call) -> Result<Self, Failure> {
        let text = |name| call.arguments.text(name).filter(|text| !text.is_empty());
        let is_following = call.arguments.flag("follow") || call.media_type == EVENT_STREAM;
        let formats = "auto, binary, string, json, avro, jsonschema or protobuf";
        let format = text("format").filter(|name| !name.eq_ignore_ascii_case("auto"));
        let isolation = text("isolation").map_or(Some(Isolation::ReadCommitted), parse_isolation);
        Ok(Self {
            partition: TopicPartition::new(call.path("topic_name"), PartitionIndex(call.path_integer("partition_id"))),
            start: Start::parse(call, is_following)?,
            end_offset: non_negative(call, "end_offset")?,
            count: non_negative(call, "count")?.map_or(if is_following { u64::MAX } else { COUNT }, i64::unsigned_abs),
            format: format.map(|name| parse_format(name).ok_or_else(|| invalid("format", formats))).transpose()?,
            isolation: isolation.ok_or_else(|| invalid("isolation", "read_uncommitted or read_committed"))?,
            is_following,
        })
    }

    /// The offsets at which the read starts and stops.
    async fn resolve(&self, call: &Call) -> Result<(i64, i64), Failure> {
        let cluster = Cluster::new(&call.proxy, &call.request.caller);
        let partitions = Partitions::from([self.partition.clone()]);
        let look_up_as = async |timestamp, isolation| {
            cluster.list_offsets(&partitions, timestamp, isolation).await.map(|found| found[&self.partition].0)
        };
        let look_up = async |timestamp| look_up_as(timestamp, self.isolation).await;
        let log_start = look_up(Boundary::Start.timestamp()).await?;
        let log_end = look_up(Boundary::End.timestamp()).await?;

        let start = match self.start {
            Start::Beginning => log_start,
            Start::BeforeEnd(0) => log_end,
            Start::BeforeEnd(distance) => {
                // A transactional log ends with a marker, which is no record.
                let records_end = look_up(RECORDS_END).await?.min(log_end);
                let is_distant = lag::may_include_gap(records_end.saturating_sub(log_start));
                let gaps = if is_distant { self.gaps(&cluster).await? } else { Vec::new() };
                count_back(records_end, distance, &gaps).max(log_start)
            }
            Start::Timestamp(timestamp) => {
                Some(look_up(timestamp).await?).filter(|offset| *offset >= 0).unwrap_or(log_end)
            }
            Start::Offset(offset) if (log_start..=log_end).contains(&offset) => offset,
            Start::Offset(offset) => {
                // An offset behind an open transaction exists, although it cannot be read yet.
                let high_watermark = look_up_as(Boundary::End.timestamp(), Isolation::ReadUncommitted).await?;
                // After a restore, the next record goes to the end of a gap, and readers inside the gap wait for it.
                let gaps = if offset > high_watermark { self.gaps(&cluster).await? } else { Vec::new() };
                let last_valid = gaps.first().map_or(high_watermark, |gap| gap.end.max(high_watermark));
                if !(log_start..=last_valid).contains(&offset) {
                    let range = format!("the partition starts at {log_start} and ends at {high_watermark}");
                    return Err(Failure::new(416, format_args!("Offset {offset} is out of range: {range}.")));
                }
                offset
            }
        };

        let end = if self.is_following { i64::MAX } else { log_end };
        Ok((start, self.end_offset.map_or(end, |offset| offset.min(end))))
    }

    /// The gaps that restores have left in the partition, the highest first.
    async fn gaps(&self, cluster: &Cluster) -> Result<Vec<Range<i64>>, Failure> {
        let partitions = Partitions::from([self.partition.clone()]);
        let mut search = GapSearch::new([self.partition.clone()]);
        while let Some(timestamp) = search.next_timestamp() {
            match cluster.list_offsets(&partitions, timestamp, self.isolation).await {
                Ok(found) => search.add(found.into_iter().map(|(partition, offset)| (partition, offset.0))),
                // A leader that has not been upgraded rejects the timestamp, and has no gaps.
                Err(failure) if failure.status == 400 => break,
                Err(failure) => return Err(failure),
            }
        }
        Ok(search.gaps(&self.partition))
    }

    fn fetcher(&self, call: &Call, start: i64) -> Fetcher {
        let mut config = client_config(&*call.proxy.host);
        config.consumer.isolation = self.isolation;
        config.consumer.out_of_range = OutOfRange::Fail;
        // The broker would keep a fetch session long after the read.
        config.consumer.fetch_sessions = false;
        if !self.is_following {
            config.consumer.fetch_wait_max = RANGE_FETCH_WAIT;
        }

        let mut fetcher = Fetcher::new(&call.proxy, &call.request.caller, &config);
        fetcher
            .submit([Operation::Assign { partition: self.partition.clone(), from: Position::Offset(Offset(start)) }]);
        fetcher
    }
}

impl Start {
    fn parse(call: &Call, is_following: bool) -> Result<Self, Failure> {
        if let Some(id) = call.request.headers.get("last-event-id").filter(|id| is_following && !id.is_empty()) {
            let next = id.parse::<i64>().ok().and_then(|offset| offset.checked_add(1));
            return next.map(Self::Offset).ok_or_else(|| invalid("Last-Event-ID", "an offset"));
        }
        Ok(match (call.arguments.long("offset"), non_negative(call, "timestamp")?) {
            (Some(_), Some(_)) => return Err(Failure::new(400, "Give either offset or timestamp.")),
            (Some(offset @ ..0), None) => Self::BeforeEnd(offset.unsigned_abs()),
            (Some(offset), None) => Self::Offset(offset),
            (None, Some(timestamp)) => Self::Timestamp(timestamp),
            (None, None) if is_following => Self::BeforeEnd(0),
            (None, None) => Self::Beginning,
        })
    }
}

impl Reader<'_> {
    async fn run(&mut self, mut position: i64) -> Result<(), Interruption> {
        loop {
            match self.next().await? {
                Some(FetchEvent::Records(backlog)) => position = self.drain(backlog).await?,
                Some(FetchEvent::Rejected(failure)) => return Err(failure.into()),
                Some(FetchEvent::Other(Event::ReachedEnd { offset, .. })) => position = offset.0,
                Some(FetchEvent::Other(Event::ConsumeFailed { partition, error })) => {
                    return Err(Failure::of_fetch(&partition, &error).into());
                }
                Some(FetchEvent::Other(_)) => continue,
                None if self.query.is_following && self.output.has_begun => self.output.chunk.extend(b": idle\n\n"),
                None => return Err(Failure::new(503, "The partition's leader does not respond.").into()),
            }

            if position >= self.end || self.output.records >= self.query.count {
                return Ok(());
            }
            self.output.flush().await?;
        }
    }

    /// Sends the records that are wanted, and returns the position after them.
    async fn drain(&mut self, mut backlog: Backlog) -> Result<i64, Interruption> {
        while backlog.position().0 < self.end && self.output.records < self.query.count {
            self.fetcher.wait_for_client(self.output.stream, &mut backlog).await?;
            match backlog.next(&self.call.proxy).await? {
                Some(record) if record.offset < self.end => self.send(&record).await?,
                Some(_) | None => break,
            }
        }
        Ok(backlog.position().0)
    }

    /// The next event; `None` after [`SILENCE_MAX`].
    async fn next(&mut self) -> Result<Option<FetchEvent>, StreamError> {
        let host = &self.call.proxy.host;
        let mut timer = host.sleep_until(host.now().mono + SILENCE_MAX);
        poll_fn(|context| {
            // A follower that has gone frees its place without waiting for the next write.
            if self.output.has_begun
                && let Poll::Ready(Err(error)) = self.output.stream.poll_writable(context)
            {
                return Poll::Ready(Err(error));
            }
            match self.fetcher.poll_next(context) {
                Poll::Ready(event) => Poll::Ready(Ok(Some(event))),
                Poll::Pending => timer.as_mut().poll(context).map(|()| Ok(None)),
            }
        })
        .await
    }

    async fn send(&mut self, record: &Record) -> Result<(), Interruption> {
        let (key_format, key) = self.decode(record, Part::Key).await?.unzip();
        let (value_format, value) = self.decode(record, Part::Value).await?.unzip();
        let failed = |failure: Failure| failure.at_record(&self.query.partition, record.offset);

        // Keeps the memory of the decoded key and value reserved until they are written.
        let _converted = self.decoder.finish_record().map_err(failed)?;

        let parts = [&key, &value].into_iter().flatten().map(|json| json.get().len());
        let bytes: usize = parts.chain(record.headers.iter().map(Header::bytes_max)).sum();
        if bytes >= CHUNK_BYTES {
            self.output.reservation = Some(self.call.proxy.reserve_response(bytes).await.map_err(failed)?);
            self.output.chunk.reserve(bytes + CHUNK_BYTES);
        }

        let is_binary = self.query.format == Some(Format::Binary);
        self.output.push(&Row {
            topic: &self.query.partition.topic,
            partition: self.query.partition.index.0,
            offset: record.offset,
            timestamp: record.timestamp,
            key,
            value,
            key_format: key_format.map(Format::name),
            value_format: value_format.map(Format::name),
            headers: record.headers.iter().map(|(name, value)| Header::new(name, value.as_ref(), is_binary)).collect(),
        });
        if self.output.chunk.len() >= CHUNK_BYTES || self.output.reservation.is_some() {
            self.output.flush().await?;
        }
        Ok(())
    }

    async fn decode(&mut self, record: &Record, part: Part) -> Result<Option<(Format, Box<RawValue>)>, Failure> {
        let proxy = &self.call.proxy;
        self.decoder.set_topic(&self.query.partition.topic);
        let Some(format) = self.query.format else { return Ok(self.decoder.detect(proxy, record, part).await) };
        let json = self.decoder.decode(proxy, format, record, part).await;
        let json = json.map_err(|failure| failure.at_record(&self.query.partition, record.offset))?;
        Ok(json.map(|json| (format, json)))
    }
}

impl Output<'_> {
    /// Whether the response can still be an HTTP error without losing records.
    fn is_untouched(&self) -> bool {
        !self.has_begun && self.records == 0
    }

    fn push(&mut self, row: &Row<'_>) {
        self.push_item(&format!("id: {}", row.offset), row);
        self.records += 1;
    }

    /// Appends an element, or an event that has `field` besides its data.
    fn push_item(&mut self, field: &str, item: &impl Serialize) {
        match (self.is_events, self.records) {
            (true, _) => self.chunk.extend(format!("{field}\ndata: ").as_bytes()),
            (false, 0) => self.chunk.extend(b"["),
            (false, _) => self.chunk.extend(b",\n"),
        }
        // The decoder leaves no line break, which would end the data of an event.
        serde_json::to_writer(&mut self.chunk, item).expect("records and errors have a JSON form");
        if self.is_events {
            self.chunk.extend(b"\n\n");
        }
    }

    async fn finish(&mut self, failure: Option<Failure>) -> Result<(), StreamError> {
        if let Some(Failure { error_code, message, .. }) = &failure {
            self.push_item("event: error", &json!({ "error_code": error_code, "message": message }));
        }

        match (self.is_events, failure) {
            (true, Some(_)) => {}
            (true, None) => self.push_item("event: end", &json!({})),
            (false, None) if self.records == 0 => self.chunk.extend(b"[]\n"),
            (false, _) => self.chunk.extend(b"]\n"),
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), StreamError> {
        let chunk = self.reservation.take().unwrap_or_default().attach(std::mem::take(&mut self.chunk));
        if !std::mem::replace(&mut self.has_begun, true) {
            let media_type = if self.is_events { EVENT_STREAM } else { JSON };
            // Some proxies hold the headers back until there is a body.
            let chunk = if self.is_events && chunk.is_empty() { Bytes::from_static(b": idle\n\n") } else { chunk };
            self.stream.begin(Response::new(200, media_type, chunk).with_header("cache-control", "no-store"));
        } else if !chunk.is_empty() {
            poll_fn(|context| self.stream.poll_writable(context)).await?;
            self.stream.write(chunk);
        }
        Ok(())
    }
}

impl<'a> Header<'a> {
    /// The most bytes of a header as JSON.
    fn bytes_max((name, value): &(String, Option<Bytes>)) -> usize {
        HEADER_COST + ESCAPE_BYTES_MAX * (name.len() + value.as_ref().map_or(0, Bytes::len))
    }

    /// The value is a string if it is UTF-8, unless `is_binary`.
    fn new(name: &'a str, value: Option<&Bytes>, is_binary: bool) -> Self {
        let encode = |bytes: &Bytes| match str::from_utf8(bytes) {
            Ok(text) if !is_binary => (text.to_owned(), Format::String.name()),
            Ok(_) | Err(_) => (STANDARD.encode(bytes), Format::Binary.name()),
        };
        let (value, format) = value.map(encode).unzip();
        Self { name, value, format }
    }
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<StreamError> for Interruption {
    fn from(_: StreamError) -> Self {
        Self::Disconnected
    }
}

/// The offset at `distance` before `end`, not counting `gaps`, of which the highest comes first.
fn count_back(end: i64, distance: u64, gaps: &[Range<i64>]) -> i64 {
    let mut start = end.saturating_sub_unsigned(distance);
    for gap in gaps {
        let gap_end = gap.end.min(end);
        if start < gap_end && gap.start < gap_end {
            start = start.saturating_sub(gap_end - gap.start);
        }
    }
    start
}

fn non_negative(call: &Call, name: &str) -> Result<Option<i64>, Failure> {
    match call.arguments.long(name) {
        Some(..0) => Err(invalid(name, "at least 0")),
        number => Ok(number),
    }
}

fn invalid(name: &str, expected: &str) -> Failure {
    Failure::new(400, format_args!("{name} must be {expected}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counting_back_skips_the_gaps_of_all_restores() {
        let gaps = [1003..2000, 10..1000];
        for (end, distance, start) in
            [(2002, 2, 2000), (2002, 3, 1002), (2002, 5, 1000), (2002, 6, 9), (1003, 4, 9), (2000, 1, 1002), (8, 2, 6)]
        {
            assert_eq!(count_back(end, distance, &gaps), start, "{distance} before {end}");
        }
        assert!(count_back(2002, u64::MAX, &gaps) < 0);
    }
}
