//! Finds records in a topic, or follows it. The response has one JSON value in each line.
//!
//! A search proceeds in rounds, each of which scans a window of every partition. The windows start small, so the first
//! hits arrive at once, and grow while hits are rare. A search for the newest records moves its windows backwards. The
//! hits are merged by time.
//!
//! Invariants:
//! * It holds one fetch from each broker, and the shortened records that wait in the merge.
//! * The cursor at its end continues it without a gap or a repetition.
//! * A record that may match but cannot be decoded is reported as *unsearched*.

mod condition;
mod criteria;
mod decoding;
mod filter;
mod gaps;
mod merge;
mod row;
mod scanner;
mod text;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Event, Isolation, Operation, OutOfRange, Position, TopicPartition};
use highwater_http::Stream;
use highwater_metadata::config::CONSOLE_CLIENT_ID;
use highwater_rest::Failure;
use highwater_rest::reading::{Backlog, Decoder, FetchEvent, Fetcher, client_config};
use highwater_wire::records::Record;
use serde::Deserialize;
use serde_json::{Value, json};

use self::decoding::Decodings;
use self::filter::{Filter, Verdict};
use self::merge::{Merge, Repeated, Window};
use crate::call::{Call, lines_head};
use crate::{offsets, topics};

/// The most records that one request returns, unless it follows.
const LIMIT_MAX: usize = 500;
/// The largest key and value of a record that is returned whole.
const WHOLE_BYTES_MAX: usize = 8 << 20;
/// The size of a fetch for that one record, unless its batch is larger. It counts against the caller's quota.
const WHOLE_FETCH_BYTES: i32 = 16 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// The time without a fetch after which a search fails.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// How long a fetch waits, unless the search follows. Its records exist.
const FETCH_WAIT: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
struct Query {
    topic: String,
    partition: Option<i32>,
    from: Start,
    /// The offset at which to continue in each partition, from the last line of this search's previous response. A
    /// search that follows has its `starts` in its first line instead.
    cursor: Option<BTreeMap<i32, i64>>,
    #[serde(flatten)]
    texts: filter::Texts,
    #[serde(default)]
    decoders: Decodings,
    limit: usize,
    /// Whether the records of open and aborted transactions are searched too.
    #[serde(default)]
    is_uncommitted: bool,
    /// Whether records come unshortened, and with their bytes. The limit is then 1.
    #[serde(default)]
    is_whole: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Start {
    Newest,
    Oldest,
    Offset(i64),
    Time(u64),
    Live,
}

/// Offsets by partition.
type Ranges = BTreeMap<i32, Range<i64>>;

struct Search<'a> {
    call: &'a Call,
    query: Query,
    filter: Filter,
    decoder: Decoder,
    stream: &'a mut dyn Stream,
    has_begun: bool,
    /// The offsets that there were to scan, and those that have been.
    total: i64,
    scanned: i64,
    unsearched: usize,
    /// The position of the last unsearched record, and the reason.
    last_unsearched: Value,
    report_at: Instant,
}

enum Interruption {
    Failed(Failure),
    Disconnected,
}

pub(crate) async fn run(call: &Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    let mut query: Query = call.body()?;
    query.limit = query.limit.clamp(1, if query.is_whole { 1 } else { LIMIT_MAX });
    let filter = Filter::new(&query.texts, query.decoders)?;
    let ranges = query.ranges(call).await?;

    let mut search = Search {
        total: ranges.values().map(|range| range.end - range.start).fold(0, i64::saturating_add),
        decoder: Decoder::for_display(&call.request.caller, &query.topic),
        report_at: call.host().now().mono + PROGRESS_INTERVAL,
        call,
        query,
        filter,
        stream,
        has_begun: false,
        scanned: 0,
        unsearched: 0,
        last_unsearched: Value::Null,
    };

    let last = match search.run(ranges).await {
        Ok(summary) => summary,
        Err(Interruption::Disconnected) => return Ok(()),
        Err(Interruption::Failed(failure)) if !search.has_begun => return Err(failure),
        Err(Interruption::Failed(failure)) => json!({"error_code": failure.status, "message": failure.message}),
    };
    _ = search.write(&last).await;
    Ok(())
}

impl Query {
    fn isolation(&self) -> Isolation {
        if self.is_uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
    }

    /// The offsets to scan in each partition that has any.
    async fn ranges(&self, call: &Call) -> Result<Ranges, Failure> {
        let topics = [topics::narrowed(call, &self.topic, self.partition).await?];

        let at = async |timestamp| offsets::list(call, &topics, timestamp, self.isolation()).await;
        let starts = at(EARLIEST).await?;
        let ends = at(LATEST).await?;
        let times = if let Start::Time(ms) = self.from { at(ms.cast_signed().max(0)).await? } else { BTreeMap::new() };

        let mut ranges = Ranges::new();
        for index in topics[0].partitions.iter().map(|partition| partition.partition_index) {
            let key = (self.topic.clone(), index);
            let start = offsets::required(&starts, &key)?;
            let end = offsets::required(&ends, &key)?;
            let within = |offset: i64| offset.min(end).max(start.min(end));

            let range = match (self.from, &self.cursor) {
                (Start::Live, None) => end..i64::MAX,
                // A partition that the cursor lacks was added meanwhile.
                (Start::Live, Some(cursor)) => cursor.get(&index).map_or(start, |offset| within(*offset))..i64::MAX,
                (from, Some(cursor)) => {
                    // A cursor omits the partitions that have been scanned completely.
                    let Some(&offset) = cursor.get(&index) else { continue };
                    if from == Start::Newest { start..within(offset) } else { within(offset)..end }
                }
                (Start::Newest | Start::Oldest, None) => start..end,
                (Start::Offset(offset), None) => within(offset)..end,
                (Start::Time(_), None) => match offsets::required(&times, &key)? {
                    // All records are older.
                    ..0 => continue,
                    offset => within(offset)..end,
                },
            };
            if !range.is_empty() {
                ranges.insert(index, range);
            }
        }
        Ok(ranges)
    }
}

impl Search<'_> {
    /// Returns the last line of the response.
    async fn run(&mut self, ranges: Ranges) -> Result<Value, Interruption> {
        if self.query.from == Start::Live {
            let starts: BTreeMap<_, _> = ranges.iter().map(|(index, range)| (index, range.start)).collect();
            self.write(&json!({"starts": starts})).await?;
            self.round(ranges.into_iter().map(|(index, range)| (index, Window::following(range))).collect()).await?;
            return Ok(self.summary(&BTreeMap::new()));
        }

        let mut merge = Merge::new(ranges, self.query.from == Start::Newest, self.query.limit);
        loop {
            let windows = merge.windows();
            if windows.is_empty() {
                break;
            }

            for (index, window) in self.round(windows).await? {
                self.close(&mut merge, index, window).await?;
            }
            while let Some(line) = merge.release() {
                self.send(line).await?;
            }
        }

        let (cursor, repeated) = merge.into_cursor();
        self.discount(&repeated);
        Ok(self.summary(&cursor))
    }

    /// Scans the windows until each is complete.
    async fn round(&mut self, mut windows: BTreeMap<i32, Window>) -> Result<BTreeMap<i32, Window>, Interruption> {
        let mut complete = BTreeMap::new();
        let mut fetcher = self.fetcher(&windows);

        while !windows.is_empty() {
            let (partition, backlog, position) = match self.next(&mut fetcher).await? {
                FetchEvent::Records(backlog) => (backlog.partition().clone(), Some(backlog), 0),
                FetchEvent::Rejected(failure) => return Err(failure.into()),
                FetchEvent::Other(Event::ReachedEnd { partition, offset }) => (partition, None, offset.0),
                FetchEvent::Other(Event::ConsumeFailed { partition, error }) => {
                    return Err(Failure::of_fetch(&partition, &error).into());
                }
                FetchEvent::Other(_) => continue,
            };

            let index = partition.index.0;
            let Some(window) = windows.get_mut(&index) else { continue };
            if let Some(backlog) = backlog {
                self.scan(&mut fetcher, window, backlog).await?;
            }
            self.advance(window, position);

            if window.is_complete() {
                fetcher.submit([Operation::Unassign(partition)]);
                complete.extend(windows.remove_entry(&index));
            }
        }
        Ok(complete)
    }

    /// A new consumer for one round, so that a late fetch response of the previous round cannot reach this one.
    fn fetcher(&self, windows: &BTreeMap<i32, Window>) -> Fetcher {
        let host = self.call.host();
        let mut config = client_config(&**host);
        config.client_id = CONSOLE_CLIENT_ID.to_owned();
        config.consumer.isolation = self.query.isolation();
        // Retention may delete offsets before they are scanned.
        config.consumer.out_of_range = OutOfRange::Earliest;
        config.consumer.fetch_sessions = false;
        if self.query.from != Start::Live {
            config.consumer.fetch_wait_max = FETCH_WAIT;
        }
        if self.query.is_whole {
            config.consumer.partition_bytes_max = WHOLE_FETCH_BYTES;
        }

        let mut fetcher = Fetcher::new(&self.call.proxy, &self.call.request.caller, &config);
        fetcher.submit(windows.iter().map(|(index, window)| Operation::Assign {
            partition: TopicPartition::new(&self.query.topic, PartitionIndex(*index)),
            from: Position::Offset(Offset(window.offsets.start)),
        }));
        fetcher
    }

    /// Searches fetched records. A search that follows sends its hits at once.
    async fn scan(
        &mut self,
        fetcher: &mut Fetcher,
        window: &mut Window,
        mut backlog: Backlog,
    ) -> Result<(), Interruption> {
        while !window.is_complete() {
            fetcher.wait_for_client(self.stream, &mut backlog).await.map_err(|_| Interruption::Disconnected)?;
            let Some(record) = backlog.next(&self.call.proxy).await? else { break };
            let is_inside = window.offsets.contains(&record.offset);
            self.advance(window, record.offset.saturating_add(1));
            if !is_inside {
                continue;
            }
            window.note_record(record.timestamp);

            let index = backlog.partition().index.0;
            let at_record = |failure: Failure| failure.at_record(backlog.partition(), record.offset);
            if !self.is_hit(window, index, &record).await.map_err(at_record)? {
                self.maybe_report().await?;
                continue;
            }

            let line = self.line_of(index, &record).await.map_err(at_record)?;
            if self.query.from == Start::Live {
                self.send(line).await?;
            } else {
                window.add_hit(record.offset, record.timestamp, line);
            }
        }
        Ok(())
    }

    /// Applies the filter, and counts a record that it cannot search.
    async fn is_hit(&mut self, window: &mut Window, index: i32, record: &Record) -> Result<bool, Failure> {
        match self.filter.matches(&self.call.proxy, &mut self.decoder, record).await? {
            Verdict::Hit => Ok(true),
            Verdict::Miss => Ok(false),
            Verdict::Unknown(reason) => {
                window.unsearched += 1;
                self.unsearched += 1;
                self.last_unsearched = json!({"partition": index, "offset": record.offset, "reason": reason});
                Ok(false)
            }
        }
    }

    /// The line of the response for a hit.
    async fn line_of(&mut self, index: i32, record: &Record) -> Result<Bytes, Failure> {
        let proxy = &self.call.proxy;
        let bytes: usize = record.key.iter().chain(&record.value).map(Bytes::len).sum();
        if self.query.is_whole && bytes > WHOLE_BYTES_MAX {
            let reason = format!("The record is too large: the console opens up to {WHOLE_BYTES_MAX} bytes");
            return Err(Failure::new(422, format_args!("{reason}. Use highwater consume.")));
        }

        let mut row = row::of(proxy, &mut self.decoder, index, record, &self.query).await?;
        let _converted = match self.decoder.finish_record() {
            // A record that is too large to convert is listed with its first bytes.
            Err(Failure { status: 422, .. }) if !self.query.is_whole => None,
            finished => Some(finished?),
        };
        if self.query.is_whole {
            row::name_messages(proxy, &mut self.decoder, record, &mut row).await?;
        }

        let line = format!("{{\"record\":{row}}}\n");
        drop(row);
        Ok(proxy.reserve_response(line.len()).await?.attach(line.into_bytes()))
    }

    /// Counts a window's offsets below `position` as scanned.
    fn advance(&mut self, window: &mut Window, position: i64) {
        let position = position.clamp(window.offsets.start, window.offsets.end);
        self.scanned += position - window.offsets.start;
        window.offsets.start = position;
    }

    /// Passes a window to the merge. After one without records, it skips the gap that may follow.
    async fn close(&mut self, merge: &mut Merge, index: i32, window: Window) -> Result<(), Interruption> {
        let has_records = window.has_records();
        self.discount(&merge.close(index, window));

        let left = merge.left(index);
        if has_records || left.start >= left.end {
            return Ok(());
        }

        let partition = TopicPartition::new(&self.query.topic, PartitionIndex(index));
        let count = left.end - left.start;
        if self.query.from == Start::Newest {
            left.end = gaps::records_end(self.call, &partition, left.clone()).await?;
        } else {
            left.start = gaps::next_record(self.call, &partition, left.start).await?.min(left.end);
        }
        self.scanned += count - (left.end - left.start);
        Ok(())
    }

    fn discount(&mut self, repeated: &Repeated) {
        self.scanned -= repeated.offsets;
        self.unsearched -= repeated.unsearched;
    }

    /// The next event. Reports progress meanwhile, which is also how a browser that has gone is noticed.
    async fn next(&mut self, fetcher: &mut Fetcher) -> Result<FetchEvent, Interruption> {
        let host = Rc::clone(self.call.host());
        let deadline = host.now().mono + SILENCE_MAX;
        loop {
            self.maybe_report().await?;
            if self.query.from != Start::Live && deadline <= host.now().mono {
                return Err(Failure::new(503, "A partition's leader does not respond.").into());
            }

            let mut timer = host.sleep_until(self.report_at);
            let next = poll_fn(|context| match fetcher.poll_next(context) {
                Poll::Ready(event) => Poll::Ready(Some(event)),
                Poll::Pending => timer.as_mut().poll(context).map(|()| None),
            });
            if let Some(event) = next.await {
                return Ok(event);
            }
        }
    }

    async fn maybe_report(&mut self) -> Result<(), Interruption> {
        let now = self.call.host().now().mono;
        if now < self.report_at {
            return Ok(());
        }
        self.report_at = now + PROGRESS_INTERVAL;
        self.write(&self.progress()).await
    }

    async fn write(&mut self, line: &Value) -> Result<(), Interruption> {
        self.send(format!("{line}\n").into()).await
    }

    async fn send(&mut self, line: Bytes) -> Result<(), Interruption> {
        if !self.has_begun {
            self.has_begun = true;
            self.stream.begin(lines_head(200));
        }
        poll_fn(|context| self.stream.poll_writable(context)).await.map_err(|_| Interruption::Disconnected)?;
        self.stream.write(line);
        Ok(())
    }

    fn progress(&self) -> Value {
        let mut progress = json!({"scanned": self.scanned, "total": self.total});
        if self.unsearched > 0 {
            progress["unsearched"] = json!({"count": self.unsearched, "example": self.last_unsearched});
        }
        progress
    }

    fn summary(&self, cursor: &BTreeMap<i32, i64>) -> Value {
        let cursor = (!cursor.is_empty()).then_some(cursor);

        let mut summary = self.progress();
        summary["is_done"] = true.into();
        summary["cursor"] = json!(cursor);
        summary
    }
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}
