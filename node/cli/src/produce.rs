//! `produce`: records from lines, files or a JSON array.

mod input;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use clap::ValueEnum;
use highwater_base::ids::PartitionIndex;
use highwater_base::limits::REQUEST_BYTES_MAX;
use highwater_client::Session;
use highwater_client_machine::{Acks, Event, Operation, OutgoingRecord, Produced, ProducerConfig, ProducerHandle};
use highwater_wire::records::Compression;
use serde::Serialize;
use tokio::sync::mpsc;

use self::input::{Chunk, Layout, read_in_background};
use super::error::CliError;
use super::json;
use super::options::{ClientOptions, parse_escapes, parse_pair};
use super::progress::{Progress, Warnings, rate};
use super::schema::encode::{EncodeOptions, RecordEncoder};

/// The only producer of the session.
const PRODUCER: ProducerHandle = ProducerHandle(0);
/// Bytes of records that wait for acknowledgement before more input is read.
const UNACKNOWLEDGED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Failed records that are reported one by one.
const ERRORS_SHOWN_MAX: u64 = 10;

/// The flags of `produce`.
#[derive(Debug, clap::Args)]
#[command(after_help = "The command waits until every record is acknowledged, and fails if one is not.\n\
    Example: printf 'k1:v1\\nk2:v2\\n' | highwater produce orders --key-separator :")]
pub struct Args {
    /// The topic to produce to. A missing topic is created if the broker allows it.
    topic: String,
    /// Files to read in order, instead of standard input. Lines may end in LF, CRLF or CR.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Produce one record per file instead of one per line.
    #[arg(long, requires = "files")]
    whole_files: bool,
    /// Separator between key and value; a line without it has no key. Escapes such as \t are supported.
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = parse_separator)]
    key_separator: Option<Separator>,
    /// Add this header to every record; repeatable.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = parse_pair)]
    header: Vec<(String, String)>,
    /// The partition to produce to [default: by key, as in Kafka's clients; round-robin without a key].
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Send an empty value as null, which is a tombstone in a compacted topic.
    #[arg(long, short = 'Z')]
    null_empty: bool,
    #[command(flatten)]
    delivery: Delivery,
    #[command(flatten)]
    client: ClientOptions,
    #[command(flatten)]
    schemas: EncodeOptions,
}

/// The compression and acknowledgement flags of a producer.
#[derive(Debug, clap::Args)]
pub struct Delivery {
    /// Compression codec for batches.
    #[arg(long, short = 'z', value_enum, value_name = "CODEC", default_value = "none")]
    compression: Codec,
    /// Acknowledgements to wait for: none (0), the leader's (1), or those of all in-sync replicas. Only `all` enables
    /// idempotence, so that retries cannot duplicate or reorder records.
    #[arg(long, value_enum, value_name = "ACKS", default_value = "all")]
    acks: AcksArg,
}

impl Delivery {
    /// Applies these flags to a producer's configuration.
    pub fn apply(&self, producer: &mut ProducerConfig) {
        producer.compression = self.compression.into();
        producer.acks = self.acks.into();
        producer.idempotent = producer.acks == Acks::All;
    }
}

/// The separator between key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Separator(Vec<u8>);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    All,
}

#[derive(Serialize)]
struct ProducedRow<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: Option<i64>,
}

/// Runs the subcommand.
pub async fn run(args: Args) -> Result<(), CliError> {
    let mut config = args.client.config();
    config.create_topics = true;
    args.delivery.apply(&mut config.producer);
    config.producer.buffer_bytes_max = 2 * REQUEST_BYTES_MAX as usize;
    let encoder = RecordEncoder::new(&args.schemas, &args.topic, &args.client)?;
    let lines = read_in_background(args.files.clone(), args.layout(&encoder));
    let mut session = args.client.session_with(&config);
    session.operate([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
    let warnings = Warnings::default();
    let mut producing = Producing { session, args: &args, encoder, submitted: 0, acknowledged: 0, failed: 0, warnings };
    producing.run(lines).await
}

struct Producing<'a> {
    session: Session,
    args: &'a Args,
    encoder: RecordEncoder,
    submitted: u64,
    acknowledged: u64,
    failed: u64,
    warnings: Warnings,
}

impl Producing<'_> {
    async fn run(&mut self, mut lines: mpsc::Receiver<Chunk>) -> Result<(), CliError> {
        let mut progress = Progress::beside_output();
        let mut input_error = None;
        let mut open = true;
        while open || self.acknowledged + self.failed < self.submitted {
            let wants_more = open && self.session.buffered_bytes(PRODUCER) < UNACKNOWLEDGED_BYTES_MAX;
            tokio::select! {
                event = self.session.next_event() => self.handle_event(event?)?,
                chunk = lines.recv(), if wants_more => match chunk {
                    Some(Ok(chunk)) => self.submit(chunk),
                    Some(Err(error)) => input_error = Some(error),
                    None => open = false,
                },
            }
            progress.show(|elapsed| rate(self.acknowledged, "records written", elapsed));
        }
        progress.clear();
        if self.failed > 0 {
            return Err(CliError::Failed(format!("{} of {} records were not written", self.failed, self.submitted)));
        }
        input_error.map_or(Ok(()), |error| Err(CliError::Failed(format!("cannot read the input: {error}"))))
    }

    fn submit(&mut self, lines: Vec<Bytes>) {
        let topic = Arc::from(self.args.topic.as_str());
        let mut operations = Vec::with_capacity(lines.len());
        for line in lines {
            if let Some(record) = self.prepare(&topic, line) {
                operations.push(Operation::ProduceRecord { producer: PRODUCER, id: self.session.next_id(), record });
            }
        }
        self.session.operate(operations);
    }

    /// The encoded record of a line; `None` if the line is skipped, or has failed.
    fn prepare(&mut self, topic: &Arc<str>, line: Bytes) -> Option<OutgoingRecord> {
        let is_blank = !self.args.whole_files && line.trim_ascii().is_empty();
        let mut record = self.args.record(topic, line);
        // A blank line has no JSON value, but it may stand for a tombstone.
        if is_blank && record.value.is_some() && self.encoder.encodes_values() {
            return None;
        }

        self.submitted += 1;
        let encoded = match self.encoder.check_rules() {
            Ok(()) => self.encoder.encode(&mut record.key, &mut record.value).map_err(|reason| reason.to_string()),
            Err(reason) => Err(reason.to_string()),
        };
        if let Err(reason) = encoded {
            self.fail(&format!("record {}: {reason}", self.submitted));
            return None;
        }
        Some(record)
    }

    fn handle_event(&mut self, event: Event) -> Result<(), CliError> {
        match event {
            Event::RecordProduced { outcome: Ok(produced), .. } => {
                self.acknowledged += 1;
                if self.args.client.json {
                    self.print(&produced)?;
                }
            }
            Event::RecordProduced { outcome: Err(error), .. } => {
                self.fail(&CliError::produce(&self.args.topic, &error));
            }
            Event::Unreachable { address, reason, .. } => {
                self.warnings.unreachable(&address, reason);
            }
            _ => unreachable!("no other operation was requested"),
        }
        Ok(())
    }

    fn print(&self, produced: &Produced) -> io::Result<()> {
        json::print(&ProducedRow {
            topic: &self.args.topic,
            partition: produced.partition.0,
            offset: produced.offset.map(|offset| offset.0),
            timestamp: produced.log_append_time.map(|wall| wall.0),
        })
    }

    fn fail(&mut self, message: &str) {
        self.failed += 1;
        if self.failed <= ERRORS_SHOWN_MAX {
            eprintln!("highwater: {message}");
        }
        if self.failed == ERRORS_SHOWN_MAX {
            eprintln!("highwater: further failed records are counted but not printed");
        }
    }
}

impl Args {
    fn layout(&self, encoder: &RecordEncoder) -> Layout {
        match encoder.value_encoder() {
            _ if self.whole_files => Layout::WholeFiles,
            Some(values) if self.key_separator.is_none() => {
                Layout::Json(Box::new(move |text| values.encode(text).is_ok()))
            }
            Some(_) | None => Layout::Lines,
        }
    }

    fn record(&self, topic: &Arc<str>, line: Bytes) -> OutgoingRecord {
        let (key, value) = match &self.key_separator {
            Some(separator) => separator.split(line),
            None => (None, line),
        };
        let header = |(name, value): &(String, String)| (name.clone(), Some(Bytes::from(value.clone())));
        OutgoingRecord {
            topic: Arc::clone(topic),
            partition: self.partition.map(PartitionIndex),
            timestamp: None,
            key,
            value: Some(value).filter(|value| !self.null_empty || !value.is_empty()),
            headers: self.header.iter().map(header).collect(),
        }
    }
}

impl Separator {
    fn split(&self, line: Bytes) -> (Option<Bytes>, Bytes) {
        match line.windows(self.0.len()).position(|window| window == self.0) {
            Some(at) => (Some(line.slice(..at)), line.slice(at + self.0.len()..)),
            None => (None, line),
        }
    }
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip,
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
        }
    }
}

impl From<AcksArg> for Acks {
    fn from(acks: AcksArg) -> Self {
        match acks {
            AcksArg::None => Self::None,
            AcksArg::Leader => Self::Leader,
            AcksArg::All => Self::All,
        }
    }
}

fn parse_separator(text: &str) -> Result<Separator, String> {
    let bytes = parse_escapes(text)?;
    if bytes.is_empty() { Err("the separator is empty".to_owned()) } else { Ok(Separator(bytes)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_its_first_separator() {
        let check = |separator: &str, line: &'static str, key: Option<&str>, value: &str| {
            let (found_key, found_value) =
                parse_separator(separator).unwrap().split(Bytes::from_static(line.as_bytes()));
            assert_eq!(found_key.as_deref(), key.map(str::as_bytes), "{line}");
            assert_eq!(found_value, value, "{line}");
        };
        check(":", "k:v:w", Some("k"), "v:w");
        check(":", "no key", None, "no key");
        check(":", ":empty key", Some(""), "empty key");
        check(r"\t", "k\tv", Some("k"), "v");
        check("::", "k::", Some("k"), "");
    }
}
