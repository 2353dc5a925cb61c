//! What happens to a record that fails or has no effect: it is undone, counted and reported.
//!
//! The unit of failure is an input record, or a result that time has caused: a final result, an unmatched record of a
//! join, a punctuation or one of its results. Such a result fails alone, since the record that has moved the time is
//! not at fault, and every later record would meet the same failure.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use highwater_client_machine::OutgoingRecord;
use highwater_serdes::{Data, Json, Topic};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use super::pending::LetterCause;
use super::{Context, Headers, PendingLetter, Record, SourceKey};
use crate::error::fail;
use crate::settings::Policy;
use crate::topology::{NodeId, TopicId};
use crate::{Bug, Culprit, Error, ErrorKind, RecordPlace, Result};

/// How much of a key, a value or a message is kept in a report or a truncated dead letter.
const EXCERPT_BYTES: usize = 1024;

/// Why a record has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DropReason {
    /// One of its windows has closed, or it is older than a store's history. By default it becomes a dead letter.
    Late,
    /// The operator needs a key.
    NullKey,
    /// The operator needs a value.
    NullValue,
    /// It cannot be read, and was skipped.
    Unreadable,
    /// An operator has failed on it, and it was skipped.
    Failed,
    /// The brokers reject one of its results, and it was skipped.
    Rejected,
    /// Its asynchronous call has timed out, and it was skipped.
    TimedOut,
}

/// A record that an operator has dropped. See [`Builder::dropped`](crate::Builder::dropped).
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, DropReason, Dropped, TestDriver, Windows};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// orders.group_by_key().windowed_by(Windows::tumbling(Duration::from_secs(60))).count("counts");
/// builder.dropped().to("dropped-orders");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 90_000)?;
/// driver.pipe("orders", "bob", 100_i64, 1_000)?;
///
/// let dropped = driver.read::<(), Dropped>("dropped-orders")?.remove(0).value;
/// assert_eq!(dropped.reason, DropReason::Late);
/// assert_eq!(dropped.key.as_deref(), Some("bob"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Dropped {
    /// The operator, as the topology prints it.
    pub operator: String,
    /// The reason.
    pub reason: DropReason,
    /// The record's topic, which may be an internal one. Empty for the result of a window or a punctuation.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset, or -1 for such a result.
    pub offset: i64,
    /// The first KiB of its key, as text.
    pub key: Option<String>,
    /// The first KiB of its value, as text.
    pub value: Option<String>,
}

impl Json for Dropped {}

/// A record that is dropped.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub node: NodeId,
    /// `None` for a result that time has caused.
    pub topic: Option<TopicId>,
    pub record: &'a Fetched,
}

impl Context<'_> {
    /// Does all that a record causes. If that fails and may be skipped, it leaves no state and no output.
    #[inline]
    pub fn attempt(&mut self, record: &Fetched, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let may_skip = self.shared.settings.may_skip();
        let extent = self.out.extent();
        let cached = self.state.caches.mark();
        if may_skip {
            self.state.mark();
        }

        let outcome = self.checked(work);
        if outcome.is_err() && may_skip {
            self.state.undo();
            self.state.caches.undo_to(cached);
            self.out.truncate(extent);
        }

        match self.out.lateness.take() {
            Some(lateness) if outcome.is_ok() => {
                self.handle_late(lateness, self.origin.map(|(topic, _)| topic), Some(record))
            }
            Some(_) | None => outcome,
        }
    }

    /// Passes the error of a record to its handler. Fails unless that skips it.
    pub fn skip(&mut self, node: NodeId, record: &Fetched, error: Error) -> Result<()> {
        self.handle_failure(Subject { node, topic: self.origin.map(|(topic, _)| topic), record }, error)
    }

    /// Like [`skip`](Self::skip), for a record that has failed between its source and its last result.
    pub fn skip_input(&mut self, source: NodeId, record: &Fetched, error: Error) -> Result<()> {
        self.skip(source, record, error)?;

        let graph = self.shared.graph;
        graph.source(source).on_skip.as_ref().map_or(Ok(()), |on_skip| on_skip(self, record))
    }

    /// Passes the error of one of the current record's results to the handler, and keeps what the record has done.
    pub fn skip_result(&mut self, node: NodeId, error: Error) -> Result<()> {
        let (topic, record) = self.origin.unzip();
        let unknown = Fetched { offset: -1, ..Fetched::default() };
        let headers = self.headers.clone();
        self.handle_failure(Subject { node, topic, record: record.unwrap_or(&unknown) }, error)?;
        self.headers = headers;
        Ok(())
    }

    /// Emits a result that time has caused. If it fails or is late, only it goes to the handler, with the key and the
    /// value from `bytes`.
    pub fn isolate(
        &mut self,
        node: NodeId,
        emit: impl FnOnce(&mut Self) -> Result<()>,
        bytes: impl FnOnce() -> Option<(Bytes, Bytes)>,
    ) -> Result<()> {
        let settings = self.shared.settings;
        if settings.has(Bug::SkipSwallows) && self.origin.is_some() {
            return emit(self);
        }
        // What has failed so far is not this result's fault.
        self.shared.graph.tally.take_failure()?;

        let cached_input = self.out.cached_input.take();
        let outer_lateness = self.out.lateness.take();
        let outer_sources = self.out.result_sources.replace(std::mem::take(&mut self.out.cached_sources));
        let headers = if settings.may_skip() { self.headers.clone() } else { Headers::new() };
        let outcome = if settings.may_skip() { self.undone_on_error(emit) } else { self.checked(emit) };
        let lateness = std::mem::replace(&mut self.out.lateness, outer_lateness);
        self.out.result_sources = outer_sources;

        let Err(error) = outcome else {
            let Some(lateness) = lateness else { return Ok(()) };
            if let Some((topic, record)) = cached_input.as_deref() {
                return self.handle_late(lateness, Some(*topic), Some(record));
            }
            let result = bytes().map(|parts| Fetched { timestamp: lateness.time, ..result_record(Some(parts)) });
            return self.handle_late(lateness, None, result.as_ref());
        };

        let record = result_record(bytes());
        self.handle_failure(Subject { node, topic: None, record: &record }, error)?;
        self.headers = headers;
        Ok(())
    }

    /// The key and the value for [`isolate`](Self::isolate), if the result may become a dead letter.
    pub fn letter_of<K: Data, V: Data>(&self, key: &K, value: Option<&V>, may_be_late: bool) -> Option<(Bytes, Bytes)> {
        let is_needed = may_be_late || self.shared.settings.on_failure == Policy::DeadLetter;
        is_needed.then(|| (letter_part(Some(key)), letter_part(value)))
    }

    /// Computes what a table's old row has become, to take that back. A failure that SQL reports meanwhile is ignored:
    /// an earlier version has accepted the row, and its key could never be updated again.
    #[inline]
    pub fn of_old_row<T>(&self, compute: impl FnOnce() -> T) -> T {
        self.shared.graph.tally.ignoring_failures(compute)
    }

    /// Computes a table's new row. If SQL reports a failure and the handler skips it, there is no row.
    #[inline]
    pub fn row_or_skip<T>(&mut self, node: NodeId, compute: impl FnOnce() -> Option<T>) -> Result<Option<T>> {
        // Without a record, the row is a unit of failure already.
        if self.origin.is_none() {
            return Ok(compute());
        }
        // What has failed so far is not this row's fault.
        self.shared.graph.tally.take_failure()?;

        let row = compute();
        match self.shared.graph.tally.take_failure() {
            Ok(()) => Ok(row),
            Err(error) => self.skip_result(node, error).map(|()| None),
        }
    }

    /// Computes what [`row_or_skip`](Self::row_or_skip) has returned for a table's old row.
    #[inline]
    pub fn old_row_unless_skipped<T>(&self, compute: impl FnOnce() -> Option<T>) -> Result<Option<T>> {
        self.shared.graph.tally.take_failure()?;

        let row = compute();
        let has_failed = self.shared.graph.tally.take_failure().is_err();
        Ok(row.filter(|_| !has_failed))
    }

    /// Counts the current record as dropped, and reports it if the topology asks for that.
    pub fn drop_record(&mut self, node: NodeId, reason: DropReason) -> Result<()> {
        let (topic, record) = self.origin.unzip();
        let unknown = Fetched { offset: -1, ..Fetched::default() };
        self.report(Subject { node, topic, record: record.unwrap_or(&unknown) }, reason)
    }

    /// Does some work. It fails also if it panics, or if a function of SQL has reported a failure.
    #[inline]
    fn checked(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let outcome = catching(|| work(self));
        let reported = self.shared.graph.tally.take_failure();
        match outcome {
            Err(error) if error.kind() != ErrorKind::Record => Err(error),
            // A later error may be due to the value that has replaced the failed one.
            _ if reported.is_err() => {
                self.failure = DropReason::Failed;
                reported
            }
            outcome => outcome,
        }
    }

    fn undone_on_error(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let extent = self.out.extent();
        let savepoint = self.state.savepoint();
        let cached = self.state.caches.mark();

        let outcome = self.checked(work);
        if outcome.is_ok() {
            self.state.release(savepoint);
        } else {
            self.state.undo_to(savepoint);
            self.state.caches.undo_to(cached);
            self.out.truncate(extent);
        }
        outcome
    }

    fn handle_failure(&mut self, subject: Subject<'_>, error: Error) -> Result<()> {
        // A result has failed by itself. Skipping the record that has caused it would not help.
        if error.culprit().is_some() {
            return Err(error);
        }
        let reason = std::mem::replace(&mut self.failure, DropReason::Failed);
        let error = error.about(self.describe(subject));
        if error.kind() != ErrorKind::Record {
            return Err(error);
        }

        let message = error.problem().to_owned();
        match self.policy(subject, reason) {
            Policy::Fail => return Err(error.caused_by(self.culprit(subject))),
            Policy::Skip => {}
            Policy::DeadLetter => self.keep_as_dead_letter(subject, reason, &message, Headers::new())?,
        }
        self.out.skipped = Some(message);

        self.headers.clear();
        self.report(subject, reason)
    }

    fn policy(&self, subject: Subject<'_>, reason: DropReason) -> Policy {
        let settings = self.shared.settings;
        let handler = if reason == DropReason::Unreadable { settings.on_unreadable } else { settings.on_failure };
        match handler {
            Policy::Fail if reason == DropReason::Rejected && settings.skips_unwritable => Policy::Skip,
            Policy::Fail if self.is_listed(subject) => Policy::DeadLetter,
            policy => policy,
        }
    }

    /// Whether the user has named the record, to get past it.
    fn is_listed(&self, Subject { topic, record, .. }: Subject<'_>) -> bool {
        topic.is_some_and(|topic| {
            let name = &self.shared.layout.names[topic];
            self.shared.settings.skipped_records.iter().any(|place| place.is_at(name, self.partition, record.offset))
        })
    }

    pub(super) fn culprit(&self, Subject { topic, record, .. }: Subject<'_>) -> Culprit {
        let Some(topic) = topic else { return Culprit::Result };
        let topic = self.shared.layout.names[topic].to_string();
        Culprit::Record(RecordPlace { topic, partition: self.partition, offset: record.offset })
    }

    /// Writes a dead letter with the headers of KIP-1034, and `more_headers`.
    pub(super) fn keep_as_dead_letter(
        &mut self,
        subject: Subject<'_>,
        reason: DropReason,
        message: &str,
        more_headers: Headers,
    ) -> Result<()> {
        let settings = self.shared.settings;
        let Some(topic) = &settings.dead_letter_topic else { return Ok(()) };
        let (record, sources) = self.shared.untrace(subject.topic, subject.record);
        let subject = Subject { record: &record, ..subject };
        let is_late = reason == DropReason::Late;

        if !sources.is_empty() {
            let row = self.formatted(subject).map(Bytes::from).or_else(|| record.value.clone());
            let message = message[..message.floor_char_boundary(EXCERPT_BYTES)].to_owned();
            self.await_sources(sources, LetterCause { topic: Arc::clone(topic), message, is_late, row });
            return Ok(());
        }

        // Without a handler that asks for letters, nobody has agreed to lose a part of one.
        let may_truncate = settings.truncates_letters && !is_late && !self.is_listed(subject);
        let headers = [self.error_headers(subject, message), more_headers].concat();
        let outcome = self.write_dead_letter(topic, subject, headers, may_truncate);
        outcome.map_err(|why| unwritable_letter(message, topic, &why))
    }

    /// Leaves a letter for each source record to the member, which fetches them.
    fn await_sources(&mut self, sources: Vec<SourceKey>, cause: LetterCause) {
        let cause = Arc::new(cause);
        for source in sources {
            let letter = PendingLetter { source, cause: Arc::clone(&cause) };
            self.out.bytes += letter.bytes();
            self.out.letters.push(letter);
        }
    }

    pub(super) fn describe(&self, Subject { node, topic, record }: Subject<'_>) -> String {
        let partition = self.partition;
        let names = &self.shared.layout.names;
        let Some(input) = topic else {
            return format!("a result of {} in partition {partition}", self.shared.graph.nodes[node].name);
        };

        let own = format!("the record at offset {} of {}-{partition}", record.offset, names[input]);
        let (_, sources) = self.shared.untrace(topic, record);
        let Some(&(source, source_partition, offset)) = sources.first() else { return own };
        let others = if sources.len() > 1 { " and later records" } else { "" };
        format!("{own}, which comes from offset {offset} of {}-{source_partition}{others}", names[source])
    }

    /// Writes the original bytes, or else their start if that is allowed. Returns why the brokers reject the letter.
    fn write_dead_letter(
        &mut self,
        topic: &Arc<str>,
        subject: Subject<'_>,
        error_headers: Headers,
        may_truncate: bool,
    ) -> Result<(), String> {
        let Fetched { key, value, headers, .. } = subject.record.clone();
        let own_headers = headers.len();
        let mut letter = OutgoingRecord { topic: Arc::clone(topic), key, value, headers, ..OutgoingRecord::default() };
        letter.headers.extend(error_headers);
        if let Some(value) = self.formatted(subject) {
            letter.key = None;
            letter.value = Some(value.into());
        }

        if let Some(why) = self.out.rejections.screen(&letter, None) {
            if !may_truncate {
                return Err(why);
            }
            letter.key = letter.key.as_ref().map(excerpt);
            letter.value = letter.value.as_ref().map(excerpt);
            letter.headers.drain(..own_headers);
            letter.headers.push(error_header("truncated", &true));
            if let Some(why) = self.out.rejections.screen(&letter, None) {
                return Err(why);
            }
        }
        self.out.note_destination(topic);
        self.out.push(letter);
        Ok(())
    }

    /// The value that the topology's [`LetterFormat`](crate::LetterFormat) gives a record of a repartition.
    fn formatted(&self, Subject { topic, record, .. }: Subject<'_>) -> Option<Vec<u8>> {
        let graph = self.shared.graph;
        let repartition = topic.filter(|topic| graph.is_repartition(*topic))?;
        let name = graph.topics[repartition].name.strip_suffix("-repartition")?;
        graph.letter_format.as_ref()?.value_of(name, record)
    }

    /// The headers of KIP-1034.
    fn error_headers(&self, Subject { node, topic, record }: Subject<'_>, message: &str) -> Headers {
        let message = error_header("message", &message[..message.floor_char_boundary(EXCERPT_BYTES)]);
        let partition = error_header("partition", &self.partition);
        let Some(topic) = topic else {
            return vec![message, error_header("operator", &self.shared.graph.nodes[node].name), partition];
        };
        let topic = error_header("topic", &self.shared.layout.names[topic]);
        vec![message, topic, partition, error_header("offset", &record.offset)]
    }

    fn report(&mut self, Subject { node, topic, record }: Subject<'_>, reason: DropReason) -> Result<()> {
        self.out.step_drops.push((node, reason));

        // A report that is dropped is not reported again.
        let graph = self.shared.graph;
        let Some(reports) = graph.dropped.filter(|reports| topic != Some(*reports)) else { return Ok(()) };
        let text = |bytes: &Bytes| String::from_utf8_lossy(&excerpt(bytes)).into_owned();
        let dropped = Dropped {
            operator: graph.nodes[node].name.clone(),
            reason,
            topic: topic.map(|topic| self.shared.layout.names[topic].to_string()).unwrap_or_default(),
            partition: self.partition,
            offset: record.offset,
            key: record.key.as_ref().map(text),
            value: record.value.as_ref().map(text),
        };

        match self.emit(reports, &Topic::new(""), &Record::new((), dropped, self.stream_time.max(0))) {
            // A report that is too large must not stop the application. The record is counted all the same.
            Err(error) if error.kind() == ErrorKind::Record => {
                self.failure = DropReason::Failed;
                self.out.skipped = Some(error.about("the report of a dropped record").to_string());
                Ok(())
            }
            outcome => outcome,
        }
    }
}

/// Turns a panic in the application's code into an error of the record.
#[inline]
pub(crate) fn catching<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        fail!(Record, "an operator has panicked: {}", message.unwrap_or_default())
    })
}

/// The error for a letter that the brokers reject. `message` says what has happened to its record.
pub(super) fn unwritable_letter(message: &str, topic: &str, why: &str) -> Error {
    let problem = format!(
        "{message}; its dead letter cannot be written to topic {topic}: {why}. Nothing is lost: let that topic take the \
         letter, a large one by raising its max.message.bytes"
    );
    Error::new(ErrorKind::Topic, problem)
}

/// A result with its key and its value, if they are known.
fn result_record(parts: Option<(Bytes, Bytes)>) -> Fetched {
    let (key, value) = parts.unzip();
    Fetched { offset: -1, key, value, ..Fetched::default() }
}

/// The bytes of a key or a value for a dead letter. They are empty if it has none.
fn letter_part<T: Data>(data: Option<&T>) -> Bytes {
    let mut bytes = Vec::new();
    let is_encoded = data.is_some_and(|data| !data.is_null() && data.encode(&mut bytes).is_ok());
    if is_encoded { bytes.into() } else { Bytes::new() }
}

pub(super) fn error_header(name: &str, value: &(impl ToString + ?Sized)) -> (String, Option<Bytes>) {
    (format!("__streams.errors.{name}"), Some(value.to_string().into()))
}

fn excerpt(bytes: &Bytes) -> Bytes {
    bytes.slice(..bytes.len().min(EXCERPT_BYTES))
}
