//! One open file, and the position in it.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Error, Header, Record, Result, SourceBatch};

use super::folder::Candidate;
use super::header::LastHeader;
use super::json::truncated_lines;
use super::layout::{Layout, string};
use super::mapping::Entry;
use super::progress::{Progress, Version};
use super::settings::Settings;
use crate::source::text::End;
use crate::{explain, open_regular, read_at};

/// How much is read at once, unless a record is longer.
const CHUNK_BYTES: usize = 256 << 10;
/// Headers take much more memory than short records, so the size of a chunk alone does not bound a batch.
const BATCH_RECORDS_MAX: usize = 10_000;

static INT64: LazyLock<Arc<Schema>> = LazyLock::new(|| Schema::new(Kind::Int64).into());
static TIMESTAMP: LazyLock<Arc<Schema>> = LazyLock::new(|| Schema::new(Kind::Timestamp).into());

/// A file that is being read.
pub(super) struct Input {
    pub name: String,
    pub path: PathBuf,
    pub file: File,
    pub progress: Progress,
    /// Why the content after the position cannot be read.
    pub failure: Option<Error>,
    /// Whether the file has left the input folder, and so has no offset.
    pub is_removed: bool,
    /// Its length at the last warning about a write after its removal.
    pub late_length: u64,
    layout: Option<Layout>,
}

impl Input {
    /// `None` if the file has changed since it was listed.
    pub fn open(candidate: Candidate, settings: &Settings) -> Result<Option<Self>> {
        let Candidate { name, path, version } = candidate;
        let Some(file) = open_regular(&settings.access, &path, File::options().read(true))? else { return Ok(None) };
        let progress = Progress { version, ..Progress::default() };
        let input = Self { name, path, file, progress, failure: None, is_removed: false, late_length: 0, layout: None };
        Ok((!input.has_changed()?).then_some(input))
    }

    /// Continues at `stored` in this `version` of the file, if that starts with the same bytes, and says so.
    pub fn resume(&mut self, stored: Progress, version: Version) -> Result<bool> {
        let mut checked = Progress::default();
        while checked.position < stored.position {
            let length = (stored.position - checked.position).min(CHUNK_BYTES as u64);
            let bytes = read_at(&self.file, checked.position, length as usize)?;
            if bytes.is_empty() {
                return Ok(false);
            }
            checked.advance(&bytes);
        }

        let is_same = checked.checksum == stored.checksum && stored.position <= version.length;
        if is_same {
            self.progress = Progress { version, ..stored };
            self.layout = None;
        }
        Ok(is_same)
    }

    pub fn metadata(&self) -> Result<Metadata> {
        self.file.metadata().map_err(|error| explain(&error))
    }

    /// The columns from which the file's schema was generated.
    pub fn generated_columns(&self) -> Option<&[String]> {
        self.layout.as_ref()?.generated_columns()
    }

    /// Reads one batch, up to a [`failure`](Self::failure). `None`, without progress, if the file is being written.
    pub fn read(&mut self, settings: &Settings, last_header: Option<&LastHeader>) -> Result<Option<SourceBatch>> {
        let before = self.progress;
        let mut batch = SourceBatch::default();
        if self.layout.is_none() {
            self.detect_layout(settings, last_header)?;
        }
        if let Some(mut layout) = self.layout.take() {
            self.read_records(&mut layout, settings, &mut batch)?;
            self.layout = Some(layout);
        }

        if self.has_changed()? {
            self.progress = before;
            self.failure = None;
            return Ok(None);
        }
        Ok(Some(batch))
    }

    fn has_changed(&self) -> Result<bool> {
        Ok(Version::of(&self.metadata()?) != self.progress.version)
    }

    fn detect_layout(&mut self, settings: &Settings, last_header: Option<&LastHeader>) -> Result<()> {
        let length = self.progress.version.length;
        let head = read_at(&self.file, 0, settings.line_bytes_max.max(CHUNK_BYTES))?;
        let tail = read_at(&self.file, length.saturating_sub(CHUNK_BYTES as u64), CHUNK_BYTES)?;

        let detected = Layout::detect(&head, &tail, settings).and_then(|layout| {
            let columns = layout.as_ref().and_then(Layout::generated_columns).filter(|_| self.progress.records == 0);
            if let Some((last_header, columns)) = last_header.zip(columns) {
                last_header.check(&self.name, columns)?;
            }

            let start = layout.as_ref().map_or(head.len(), |layout| layout.start);
            let is_truncated = start == head.len() && (start as u64) < length;
            if is_truncated { Err(too_long(settings).about("the header")) } else { Ok((layout, start)) }
        });
        match detected {
            Ok((layout, start)) => {
                self.progress.advance(head.get(self.progress.position as usize..start).unwrap_or_default());
                self.layout = layout;
            }
            Err(error) => self.failure = Some(error.about(self.path.display())),
        }
        Ok(())
    }

    fn read_records(&mut self, layout: &mut Layout, settings: &Settings, batch: &mut SourceBatch) -> Result<()> {
        let position = self.progress.position;
        let mut length = CHUNK_BYTES;
        let mut window = read_at(&self.file, position, length)?;
        while window.len() == length && length <= settings.line_bytes_max && layout.record_end(&window).is_none() {
            length *= 2;
            window = read_at(&self.file, position, length)?;
        }

        let behind = if position > layout.start as u64 { layout.charset.width() } else { 0 };
        let previous = read_at(&self.file, position.saturating_sub(behind as u64), behind)?;
        let outcome = layout.late_line_break(&previous, &window).and_then(|line_break| {
            if line_break == 0 {
                return self.split(&window, layout, settings, batch);
            }
            self.progress.advance(&window[..line_break]);
            Ok(())
        });
        self.failure = outcome.err().map(|error| match layout.charset.line_at(&self.file, self.progress.position) {
            Some(line) => self.locate(error.about(format_args!("line {line}"))),
            None => self.locate(error),
        });
        Ok(())
    }

    /// Moves over the records at the start of `rest`.
    fn split(
        &mut self,
        mut rest: &[u8],
        layout: &mut Layout,
        settings: &Settings,
        batch: &mut SourceBatch,
    ) -> Result<()> {
        let is_at_end = self.progress.position + rest.len() as u64 == self.progress.version.length;
        let headers = self.headers(settings);
        let count_max = settings.batch_size.min(BATCH_RECORDS_MAX);
        while !rest.is_empty() && batch.records.len() + batch.unreadable.len() < count_max {
            let terminated = layout.record_end(rest);
            let mut end = terminated.unwrap_or(End { content: rest.len(), next: rest.len() });
            if end.content > settings.line_bytes_max {
                return Err(too_long(settings));
            }
            if terminated.is_none() && !is_at_end {
                break;
            }

            if let Some(parsed) = layout.parse(&rest[..end.content]).transpose() {
                match parsed {
                    Ok(entry) => batch.records.push(self.record(entry, headers.clone(), layout, settings)),
                    Err(error) if settings.skips_bad_records => {
                        batch.unreadable.push(self.locate(error));
                        self.progress.skipped += 1;
                        if layout.is_json() {
                            end.next = truncated_lines(&rest[..end.content], layout.charset).unwrap_or(end.next);
                        }
                    }
                    Err(error) => return Err(error),
                }
                self.progress.records += 1;
            }
            self.progress.advance(&rest[..end.next]);
            rest = &rest[end.next..];
        }
        Ok(())
    }

    fn record(&self, entry: Entry, mut headers: Vec<Header>, layout: &Layout, settings: &Settings) -> Record {
        // SpoolDir counts JSON values from 0, and rows and lines from 1.
        let number = self.progress.records + u64::from(!layout.is_json());
        headers.push(header("file.offset", Data::new(&INT64, Value::Int64(number as i64))));

        let file_time = settings.uses_file_time.then(|| self.progress.version.modified_ms());
        let timestamp = entry.timestamp.or(file_time);
        Record { timestamp, headers, ..Record::new(Arc::clone(&settings.topic), entry.key, entry.value) }
    }

    /// The headers that all records of the file have.
    fn headers(&self, settings: &Settings) -> Vec<Header> {
        let path = settings.input_folder.join(&self.name);
        let version = self.progress.version;
        let text = |part: Option<&OsStr>| string(part.unwrap_or_default().to_string_lossy().into_owned());

        let mut headers = vec![
            header("file.name", text(path.file_name())),
            header("file.name.without.extension", text(path.file_stem())),
            header("file.path", text(Some(path.as_os_str()))),
            header("file.parent.dir.name", text(path.parent().and_then(Path::file_name))),
            header("file.length", Data::new(&INT64, Value::Int64(version.length as i64))),
            header("file.last.modified", Data::new(&TIMESTAMP, Value::Timestamp(version.modified_ms()))),
        ];
        if let Some((subfolder, _)) = self.name.rsplit_once('/') {
            headers.push(header("file.relative.path", string(subfolder.to_owned())));
        }
        headers
    }

    fn locate(&self, error: Error) -> Error {
        let Progress { records, position, .. } = self.progress;
        error.about(format_args!("{}: record {} at byte {position}", self.path.display(), records + 1))
    }
}

fn header(key: &str, data: Data) -> Header {
    Header { key: key.to_owned(), data }
}

fn too_long(settings: &Settings) -> Error {
    Error::data(format_args!("it is longer than {} bytes", settings.line_bytes_max))
        .with_remedy("Raise line.bytes.max, or look for a quote or a bracket that is not closed.")
}
