//! `FileStreamSource`: its keys, and the task that polls a [`Follower`].

pub(crate) mod csv;
mod follower;
mod layout;
mod reader;
mod rotated;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, Importance, Key, KeyType,
    OffsetChange, Pending, Problem, Result, Source, SourceBatch, SourceOffsets, SourcePartition, Task,
    tolerates_errors,
};
use highwater_connect_net::allowed_path;

use self::follower::Follower;
use self::reader::Bookmark;
use self::text::Charset;
use crate::unblock;

/// How long a task waits before it looks at an unchanged file again.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// The default of `unterminated.line.ms` for the formats in which most incomplete records can be recognized.
const UNTERMINATED_WAIT: Duration = Duration::from_secs(5);

const KEYS: &[Key] = &[
    Key::new("file", KeyType::String, "The file to follow. It need not exist yet.").required(),
    Key::new("topic", KeyType::String, "The topic to write to.").required(),
    Key::new("batch.size", KeyType::Integer(1, 1_000_000), "The most records in one batch.")
        .default("2000")
        .importance(Importance::Low),
    Key::new(
        "format",
        KeyType::Choice(&["lines", "csv", "jsonl"]),
        "What a record is: a line as a string, a CSV row as a struct of optional strings, or a line of JSON as a value \
         without a schema.",
    )
    .default("lines"),
    Key::new(
        "encoding",
        KeyType::String,
        "The encoding of a file without a byte order mark, such as `windows-1252`. By default it is UTF-8.",
    ),
    Key::new(
        "line.bytes.max",
        KeyType::Integer(1, 1 << 28),
        "The longest line or CSV row. A longer one fails the task.",
    )
    .default("1048576")
    .importance(Importance::Low),
    Key::new(
        "unterminated.line.ms",
        KeyType::Integer(-1, i32::MAX as i64),
        "How long the file must be unchanged before a last line without a line break is read; -1 for never. The \
         default is -1 for `lines`, and 5000 for the other formats.",
    )
    .importance(Importance::Low),
    Key::new(
        "csv.delimiter",
        KeyType::String,
        "An ASCII character, `tab` or `space`. By default it is that of a `sep=` line, or else the most frequent of \
         comma, semicolon, tab and `|` in the first row.",
    ),
    Key::new("csv.header", KeyType::Boolean, "Whether the first row names the columns.").default("true"),
    Key::new("csv.columns", KeyType::List, "The names of the columns. They replace those of the header row."),
    Key::new("csv.skip.lines", KeyType::Integer(0, 1000), "The number of lines above the table, such as a title.")
        .default("0"),
];

const DESCRIPTION: Description = Description {
    classes: &["org.apache.kafka.connect.file.FileStreamSourceConnector"],
    summary: "Follows a file of lines, CSV or JSON lines through rotation.",
    keys: KEYS,
};

pub(crate) struct FileStreamSource;

impl Connector for FileStreamSource {
    fn description(&self) -> &Description {
        &DESCRIPTION
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        let mut problems = Vec::new();
        if let Err(error) = allowed_path(access, config.string("file")) {
            problems.push(Problem::new("file", error));
        }
        if let Err(problem) = Settings::new(config) {
            problems.push(problem);
        }
        problems
    }

    fn topics(&self, config: &Config) -> Vec<String> {
        vec![config.string("topic").to_owned()]
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = Settings::new(&context.config)?;
            let bookmark = offsets.get(&settings.partition()).map(Bookmark::parse).transpose()?;
            let follower = Follower::new(settings, context.access, bookmark.unwrap_or_default(), context.warnings);
            Ok(Task::Source(Box::new(FileSource(Some(follower)))))
        })
    }

    fn alter_offsets<'a>(&'a self, _context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(changes) = change else { return Ok(()) };
            for change in changes {
                let Some(offset) = &change.offset else { continue };
                if !change.partition.fields().get("filename").is_some_and(serde_json::Value::is_string) {
                    return Err(Error::config("the partition must have the field filename"));
                }
                Bookmark::parse(offset)?;
            }
            Ok(())
        })
    }
}

/// The task. Its follower is on another thread during a poll.
struct FileSource(Option<Follower>);

impl Source for FileSource {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async move {
            let mut follower = self.0.take().expect("a source is dropped after a failed or cancelled poll");
            let (batch, follower) = unblock(move || Ok((follower.poll(SystemTime::now())?, follower))).await?;
            self.0 = Some(follower);
            if batch.offsets.is_empty() && !batch.has_more {
                tokio::time::sleep(IDLE_INTERVAL).await;
            }
            Ok(batch)
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Lines,
    Csv,
    JsonLines,
}

struct Settings {
    /// The path as the user wrote it, since that is the key of the offset.
    file: String,
    topic: Arc<str>,
    batch_size: usize,
    format: Format,
    charset: Charset,
    line_bytes_max: usize,
    unterminated_wait: Option<Duration>,
    skips_bad_records: bool,
    csv: csv::Options,
}

impl Settings {
    fn new(config: &Config) -> std::result::Result<Self, Problem> {
        if config.string("topic").contains(',') {
            return Err(Problem::new("topic", "must name one topic"));
        }

        let format = match config.string("format") {
            "csv" => Format::Csv,
            "jsonl" => Format::JsonLines,
            _ => Format::Lines,
        };
        let unterminated_wait = match config.optional_integer::<i64>("unterminated.line.ms") {
            Some(ms) => u64::try_from(ms).ok().map(Duration::from_millis),
            None => (format != Format::Lines).then_some(UNTERMINATED_WAIT),
        };

        Ok(Self {
            file: config.string("file").to_owned(),
            topic: config.string("topic").into(),
            batch_size: config.integer("batch.size"),
            format,
            charset: Charset::configured(config, "encoding")?,
            line_bytes_max: config.integer("line.bytes.max"),
            unterminated_wait,
            skips_bad_records: tolerates_errors(config),
            csv: csv::Options::new(config)?,
        })
    }

    fn partition(&self) -> SourcePartition {
        SourcePartition::new([("filename", self.file.as_str())])
    }
}
