//! `FileStreamSink`: appends one line for each record, at least once.
//!
//! Invariants:
//! * An offset is reported only after its line is fsynced.
//! * Tasks that share the file append whole batches under a lock, so their lines do not mix.
//! * A line that a crash has torn is ended before the next one is written.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Data, Delivery, Description, Direction, Error, Flush, Key, KeyType, Pending,
    Problem, Rejections, Result, Sink, SinkBatch, SinkOffsets, SourceOffsets, Task, TopicPartition,
};
use highwater_connect_converters::json;
use highwater_connect_net::allowed_path;

use crate::{explain, open_regular, unblock};

/// Without the schema, a reader could not decode a decimal in Base64.
const JSON_OPTIONS: json::Options =
    json::Options { decimal_format: json::DecimalFormat::Numeric, replaces_null_with_default: false };

const KEYS: &[Key] = &[
    Key::new(
        "file",
        KeyType::String,
        "The file to append to; its folder must exist. A configuration given to `connect run` may leave it out to \
         write to standard output.",
    ),
    Key::new(
        "format",
        KeyType::Choice(&["text", "jsonl"]),
        "How a value is written: as Java's `toString` prints it, or as JSON without a schema.",
    )
    .default("text"),
];

const DESCRIPTION: Description = Description {
    classes: &["org.apache.kafka.connect.file.FileStreamSinkConnector"],
    summary: "Appends the values of records to a file, at least once.",
    keys: KEYS,
};

pub(crate) struct FileStreamSink;

impl Connector for FileStreamSink {
    fn description(&self) -> &Description {
        &DESCRIPTION
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::AtLeastOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        path(config, access).err().into_iter().collect()
    }

    fn start(&self, context: Context, _offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let mut sink = FileSink {
                path: path(&context.config, &context.access)?,
                json: (context.config.string("format") == "jsonl").then(|| json::Writer::new(JSON_OPTIONS)),
                access: context.access,
                file: None,
                written: SinkOffsets::new(),
            };
            if let Some(path) = sink.path.clone().filter(|_| !context.is_trial) {
                sink.file(path).await?;
            }
            Ok(Task::Sink(Box::new(sink)))
        })
    }
}

/// The configured file, or `None` for standard output.
fn path(config: &Config, access: &Access) -> std::result::Result<Option<Arc<Path>>, Problem> {
    match config.optional("file").filter(|file| !file.is_empty()).map(Path::new) {
        Some(file) => {
            allowed_path(access, file).map(|_| Some(file.into())).map_err(|error| Problem::new("file", error))
        }
        None if access.is_restricted() => Err(Problem::new("file", "is required")),
        None => Ok(None),
    }
}

struct FileSink {
    path: Option<Arc<Path>>,
    /// `None` for Java's text.
    json: Option<json::Writer>,
    access: Arc<Access>,
    /// It is closed by every flush, so a file that was rotated away gets no more lines.
    file: Option<Arc<File>>,
    /// The offsets after the lines that are not yet fsynced.
    written: SinkOffsets,
}

impl FileSink {
    async fn file(&mut self, path: Arc<Path>) -> Result<Arc<File>> {
        let access = Arc::clone(&self.access);
        let file = match self.file.take() {
            Some(file) => file,
            None => Arc::new(unblock(move || create(&access, &path)).await?),
        };
        Ok(Arc::clone(self.file.insert(file)))
    }

    fn print(&mut self, value: &Data, out: &mut Vec<u8>) -> Result<()> {
        match &mut self.json {
            Some(writer) => writer.write(value, out)?,
            None => out.extend_from_slice(json::java_string(value).as_bytes()),
        }
        out.push(b'\n');
        Ok(())
    }

    async fn write(&mut self, lines: Vec<u8>) -> Result<()> {
        let Some(path) = self.path.clone() else {
            return unblock(move || io::stdout().write_all(&lines).map_err(|error| explain(&error))).await;
        };
        let file = self.file(Arc::clone(&path)).await?;
        unblock(move || append(&file, &lines).map_err(|error| explain(&error).about(path.display()))).await
    }
}

impl Sink for FileSink {
    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let mut lines = Vec::new();
            for record in &batch.records {
                if let Err(error) = self.print(&record.value, &mut lines) {
                    rejections.reject(record.origin.as_ref().expect("a sink's record has an origin"), error).await?;
                }
            }

            if !lines.is_empty() {
                self.write(lines).await?;
            }
            self.written.extend(batch.ends);
            Ok(())
        })
    }

    fn flush(&mut self, _flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            if let Some(file) = self.file.take() {
                unblock(move || file.sync_data().map_err(|error| explain(&error).about("cannot fsync"))).await?;
            }
            Ok(std::mem::take(&mut self.written))
        })
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.written.retain(|partition, _| !partitions.contains(partition));
    }
}

/// Opens or creates the file, and makes its name durable.
fn create(access: &Access, path: &Path) -> Result<File> {
    let resolved = allowed_path(access, path)?;

    // An owner has no other way to create its own folder.
    let mut allowed = access.folders.iter().flatten();
    if let Some(folder) = allowed.find(|folder| resolved.parent() == Some(folder) && !folder.exists()) {
        create_folder(folder).map_err(|error| explain(&error).about(folder.display()))?;
    }

    let file = open_regular(access, path, File::options().read(true).append(true).create(true))?.ok_or_else(|| {
        Error::config(format_args!("the folder of {} does not exist", path.display())).with_remedy("Create it.")
    })?;

    let folder = resolved.parent().expect("a regular file is in a folder");
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(|error| explain(&error).about(folder.display()))?;
    Ok(file)
}

/// Creates a folder with those above it, and makes their names durable.
fn create_folder(folder: &Path) -> io::Result<()> {
    let missing_count = folder.ancestors().position(Path::exists).unwrap_or_default();
    std::fs::create_dir_all(folder)?;
    for parent in folder.ancestors().skip(1).take(missing_count) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

/// Appends `lines` under the file's lock. After an error the file is closed, which releases the lock.
fn append(mut file: &File, lines: &[u8]) -> io::Result<()> {
    file.lock()?;

    // A crash may have torn the last line.
    let mut last = *b"\n";
    if let Some(position) = file.metadata()?.len().checked_sub(1) {
        file.read_at(&mut last, position)?;
    }
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }

    file.write_all(lines)?;
    file.unlock()
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::model::Value;
    use highwater_connect_api::{Origin, Record};

    use super::*;

    struct Intolerant;

    impl Rejections for Intolerant {
        fn reject<'a>(&'a mut self, _: &'a Origin, error: Error) -> Pending<'a, Result<()>> {
            Box::pin(async { Err(error) })
        }
    }

    #[tokio::test]
    async fn a_torn_line_is_ended_and_a_rotated_file_is_left() {
        let folder = tempfile::tempdir().unwrap();
        let (path, rotated) = (folder.path().join("out"), folder.path().join("out.1"));
        std::fs::write(&path, "tor").unwrap();
        let (access, written) = (Arc::new(Access::OPERATOR), SinkOffsets::new());
        let mut sink = FileSink { path: Some(path.as_path().into()), json: None, access, file: None, written };
        let ends = SinkOffsets::from([(TopicPartition::new("t", Default::default()), 2)]);
        let batch = || {
            let values = [Value::Map(vec![(Value::String("a".into()), Value::Int64(1))]), Value::Null];
            let records = values.map(|value| Record::new("t".into(), Data::NULL, Data::schemaless(value)));
            SinkBatch { records: records.into(), ends: ends.clone() }
        };

        sink.put(batch(), &mut Intolerant).await.unwrap();
        assert_eq!(sink.flush(Flush::Due).await.unwrap(), ends);
        std::fs::rename(&path, &rotated).unwrap();
        sink.json = Some(json::Writer::new(JSON_OPTIONS));
        sink.put(batch(), &mut Intolerant).await.unwrap();

        assert_eq!(std::fs::read_to_string(rotated).unwrap(), "tor\n{a=1}\nnull\n");
        assert_eq!(std::fs::read_to_string(path).unwrap(), "{\"a\":1}\nnull\n");
    }

    #[test]
    fn only_the_operator_may_write_to_standard_output() {
        let config = Config::new([].into(), KEYS).unwrap();
        assert_eq!(path(&config, &Access::OPERATOR), Ok(None));
        assert!(path(&config, &Access { folders: Some(Vec::new()), ..Access::OPERATOR }).is_err());
    }
}
