//! SpoolDir's classes and keys.

use std::sync::LazyLock;

use highwater_connect_api::{Description, Key, KeyType};

use super::settings::Format;

const QUOTING: &str = "Remove it: quotes are read as in RFC 4180, and a backslash is an ordinary character.";
const ONE_TASK: &str = "One task reads the whole folder.";

const FOLDER_KEYS: &[Key] = &[
    Key::new("topic", KeyType::String, "The topic to write to.").required(),
    Key::new("input.path", KeyType::String, "The folder to read.").required(),
    Key::new("input.file.pattern", KeyType::String, "A regular expression for the whole name of a file.").required(),
    Key::new("input.path.walk.recursively", KeyType::Boolean, "Whether subfolders are read too.").default("false"),
    Key::new("finished.path", KeyType::String, "The folder for files that have been read, if they are moved."),
    Key::new("error.path", KeyType::String, "The folder for files that could not be read completely.").required(),
    Key::new(
        "cleanup.policy",
        KeyType::Choice(&["MOVE", "MOVEBYDATE", "DELETE", "NONE"]),
        "What happens to a file once its records are committed.",
    )
    .default("MOVE"),
    Key::new("cleanup.policy.maintain.relative.path", KeyType::Boolean, "Whether a moved file keeps its subfolder.")
        .default("false"),
    Key::new(
        "halt.on.error",
        KeyType::Boolean,
        "Whether a malformed file fails the task, instead of being moved to `error.path`.",
    )
    .default("true"),
    Key::new(
        "file.minimum.age.ms",
        KeyType::Integer(0, i64::MAX),
        "How long a file must be unchanged before it is read. It must exceed the pauses of a writer that the \
         worker cannot see.",
    )
    .default("5000"),
    Key::new(
        "processing.file.extension",
        KeyType::String,
        "A file is not read while another exists that has its name and this suffix.",
    )
    .default(".PROCESSING"),
    Key::new(
        "files.sort.attributes",
        KeyType::List,
        "The order of files: `Name`, `Length` or `LastModified`, each followed by `Asc` or `Desc`.",
    )
    .default("NameAsc"),
    Key::new(
        "file.charset",
        KeyType::String,
        "The encoding of files without a byte order mark. By default it is UTF-8.",
    )
    .aliases(&["csv.file.charset", "encoding"]),
    Key::new(
        "timestamp.mode",
        KeyType::Choice(&["PROCESS_TIME", "FILE_TIME", "FIELD"]),
        "A record's timestamp: the current time, the file's modification time, or `timestamp.field`.",
    )
    .default("PROCESS_TIME"),
    Key::new("batch.size", KeyType::Integer(1, 1_000_000), "The most records in one batch.").default("1000"),
    Key::new("line.bytes.max", KeyType::Integer(1, 1 << 28), "The longest line, row or JSON value.").default("1048576"),
    Key::new(
        "empty.poll.wait.ms",
        KeyType::Integer(1, i64::MAX),
        "The time between listings of an idle folder. More than 1000 counts as 1000.",
    )
    .default("500"),
    Key::ignored("file.buffer.size.bytes", "The buffer grows with the records."),
    Key::ignored("task.partitioner", ONE_TASK),
    Key::ignored("task.index", ONE_TASK),
    Key::ignored("task.count", ONE_TASK),
];

const SCHEMA_KEYS: &[Key] = &[
    Key::new("value.schema", KeyType::String, "The struct of a value, in SpoolDir's JSON with `fieldSchemas`."),
    highwater_connect_converters::DROP_UNKNOWN_FIELDS,
    Key::new("key.schema", KeyType::String, "The struct of a key. Its fields are copied from the value."),
    Key::new(
        "schema.generation.enabled",
        KeyType::Boolean,
        "Whether, without `value.schema`, each column or member becomes an optional string.",
    )
    .default("false"),
    Key::new("schema.generation.key.fields", KeyType::List, "The fields of the key, without `key.schema`."),
    Key::new("schema.generation.key.name", KeyType::String, "The name of a generated key schema.")
        .default("com.github.jcustenborder.kafka.connect.model.Key"),
    Key::new("schema.generation.value.name", KeyType::String, "The name of a generated value schema.")
        .default("com.github.jcustenborder.kafka.connect.model.Value"),
    Key::new(
        "parser.timestamp.date.formats",
        KeyType::List,
        "Patterns of `SimpleDateFormat` for dates and times. If it is not set, ISO 8601 is read too.",
    )
    .default("yyyy-MM-dd'T'HH:mm:ss,yyyy-MM-dd' 'HH:mm:ss"),
    Key::new("parser.timestamp.timezone", KeyType::String, "The zone of timestamps without an offset.").default("UTC"),
    Key::new("timestamp.field", KeyType::String, "A required timestamp of `value.schema`, for `timestamp.mode=FIELD`."),
];

const TABLE_KEYS: &[Key] = &[
    Key::new("csv.first.row.as.header", KeyType::Boolean, "Whether the first row names the columns.").default("false"),
    Key::new("csv.skip.lines", KeyType::Integer(0, 1000), "The number of lines above the table.").default("0"),
    Key::new(
        "csv.separator.char",
        KeyType::Integer(0, 127),
        "The delimiter's ASCII code, such as 9 for a tab. By default it is detected in the header, or else a comma.",
    ),
    Key::new(
        "csv.null.field.indicator",
        KeyType::Choice(&["NEITHER", "EMPTY_SEPARATORS", "EMPTY_QUOTES", "BOTH"]),
        "Which empty strings are null: none, those without quotes, those with quotes, or all.",
    )
    .default("NEITHER"),
    Key::new(
        "csv.case.sensitive.field.names",
        KeyType::Boolean,
        "Whether the header must have the same case as `value.schema`.",
    )
    .default("false"),
    Key::unsupported("csv.quote.char", QUOTING).accepting(&["34"]),
    Key::unsupported("csv.escape.char", QUOTING).accepting(&["0"]),
    Key::unsupported("csv.strict.quotes", QUOTING).accepting(&["false"]),
    Key::unsupported("csv.ignore.quotations", QUOTING).accepting(&["false"]),
    Key::unsupported("csv.rfc.4180.parser.enabled", QUOTING).accepting(&["true"]),
    Key::unsupported("csv.ignore.leading.whitespace", "Spaces before a quote are always ignored.").accepting(&["true"]),
    Key::unsupported("csv.keep.carriage.return", "A CR outside quotes always ends the row.").accepting(&["false"]),
    Key::ignored("csv.verify.reader", "Read errors are always reported."),
];

static JSON_KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| [FOLDER_KEYS, SCHEMA_KEYS].concat());
static CSV_KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| [FOLDER_KEYS, SCHEMA_KEYS, TABLE_KEYS].concat());

pub(super) fn describe(format: Format) -> Description {
    match format {
        Format::Csv => Description {
            classes: &["com.github.jcustenborder.kafka.connect.spooldir.SpoolDirCsvSourceConnector"],
            summary: "Reads the CSV files of a folder, each row as a struct.",
            keys: &CSV_KEYS,
        },
        Format::Json => Description {
            classes: &["com.github.jcustenborder.kafka.connect.spooldir.SpoolDirJsonSourceConnector"],
            summary: "Reads the JSON files of a folder, each object as a struct.",
            keys: &JSON_KEYS,
        },
        Format::SchemalessJson => Description {
            classes: &["com.github.jcustenborder.kafka.connect.spooldir.SpoolDirSchemaLessJsonSourceConnector"],
            summary: "Reads the JSON files of a folder, each value as a string.",
            keys: FOLDER_KEYS,
        },
        Format::Lines => Description {
            classes: &["com.github.jcustenborder.kafka.connect.spooldir.SpoolDirLineDelimitedSourceConnector"],
            summary: "Reads the text files of a folder, each line as a string.",
            keys: FOLDER_KEYS,
        },
    }
}
