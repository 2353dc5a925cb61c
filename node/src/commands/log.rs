//! `log dump|verify`: reads files offline, with the broker's own storage code.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use highwater_cli::error::CliError;
use highwater_cli::json::{self, RecordRow};
use highwater_cli::progress::Progress;
use highwater_core::Disk;
use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::encryption::{PartitionKeys, is_encrypted_batch, marker_of};
use highwater_core::ids::{Offset, PartitionId};
use highwater_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_core::log::inspect::{self, Finding, Found, FoundBatch, SegmentReader, Verified};
use highwater_core::log::{OpenLogError, RecoveryPoints};
use highwater_core::metadata::METADATA_PARTITION;
use highwater_core::partition::directory;
use highwater_program::terminal::table::print_line;
use highwater_wire::records::{ControlType, Marker, TimestampType, records};
use serde::Serialize;

use super::data_keys::{DataKeys, KeyArgs};
use super::reencrypt::{self, ReencryptArgs};
use crate::disk::{DirectoryDisk, FileIds};

/// The subdirectory that identifies a data directory.
const RECOVERY_POINTS: &str = "recovery-points";

/// Dump, verify or re-encrypt log files, offline.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print record batches, and optionally their records.
    Dump {
        /// A data directory, a partition directory or a segment file.
        path: PathBuf,
        /// Also print the records of each batch.
        #[arg(long)]
        records: bool,
        /// Start at the batch that contains this offset.
        #[arg(long, value_name = "OFFSET", default_value_t = 0)]
        from: i64,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        keys: KeyArgs,
    },
    /// Verify every batch. Exits 3 if durable data is corrupt.
    ///
    /// A torn write at the end of a log is reported but is not corruption: nothing in it was acknowledged, and the next
    /// start truncates it. Run this while no broker writes to the directory if you can. For an encrypted topic, only
    /// checksums are verified unless you supply its master key.
    Verify {
        /// A data directory, a partition directory or a segment file.
        path: PathBuf,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        keys: KeyArgs,
    },
    /// Re-encrypt the batches that expose the checksum of their plaintext, on a stopped node.
    ///
    /// Versions with data directory formats 1 and 2 wrote such batches, and short values can be recovered from them
    /// without a key. Run this once on every node after an upgrade. It is safe to interrupt and to repeat.
    Reencrypt(ReencryptArgs),
}

/// Runs a subcommand.
pub fn run(command: &Command) -> Result<(), CliError> {
    match command {
        Command::Dump { path, records, from, json, keys } => {
            let mut found = Source::find(path, keys)?;
            let mut dump = Dump { out: BufWriter::new(io::stdout()), records: *records, from: *from, json: *json };
            for segment in found.segments()? {
                let keys = found.keys.of_log(&segment.parent().expect("a file has a directory"))?;
                dump.segment(&mut found.disk, &segment, keys)?;
            }
            dump.out.flush()?;
            Ok(())
        }
        Command::Verify { path, json, keys } => verify(&mut Source::find(path, keys)?, *json),
        Command::Reencrypt(args) => reencrypt::run(args),
    }
}

/// What a path stands for.
struct Source {
    disk: DirectoryDisk,
    /// Logs, by their directories.
    logs: Vec<LogPath>,
    /// Only this file of the log.
    segment: Option<LogPath>,
    /// The offset up to which each log was fsynced.
    recovery_points: BTreeMap<PartitionId, Offset>,
    keys: DataKeys,
}

impl Source {
    fn find(path: &Path, keys: &KeyArgs) -> Result<Self, CliError> {
        let failed = |error: io::Error| {
            let text = format!("cannot read {}: {error}", path.display());
            if error.kind() == io::ErrorKind::NotFound { CliError::NotFound(text) } else { CliError::Failed(text) }
        };
        let path = path.canonicalize().map_err(failed)?;
        let is_segment = path.is_file();
        let directory = if is_segment { path.parent().unwrap_or(&path) } else { &path };
        let root = data_directory_of(directory).or(directory.parent()).unwrap_or(directory);
        let mut disk = DirectoryDisk::new(root.to_owned(), FileIds::default());
        let below = log_path(root, directory).ok_or_else(|| not_utf8(directory))?;
        let segment = if is_segment { Some(log_path(root, &path).ok_or_else(|| not_utf8(&path))?) } else { None };
        let logs = logs_below(&mut disk, &below).map_err(failed)?;
        if logs.is_empty() {
            let reason = "neither a segment file nor a directory that holds logs";
            return Err(CliError::NotFound(format!("{} is {reason}", path.display())));
        }
        let recovery_points = if root.join(RECOVERY_POINTS).is_dir() {
            RecoveryPoints::read(&mut disk).map_err(|error| CliError::Damaged(error.to_string()))?
        } else {
            BTreeMap::new()
        };
        let keys = keys.load()?.map(|masters| DataKeys::read(&mut disk, &masters)).transpose()?.unwrap_or_default();
        Ok(Self { disk, logs, segment, recovery_points, keys })
    }

    fn segments(&mut self) -> Result<Vec<LogPath>, CliError> {
        if let Some(segment) = &self.segment {
            return Ok(vec![segment.clone()]);
        }
        let mut segments = Vec::new();
        for log in &self.logs {
            let files = inspect::segment_files(&mut self.disk, log);
            segments.extend(files.map_err(|error| CliError::Failed(format!("cannot read {log}: {error}")))?);
        }
        Ok(segments)
    }

    fn recovery_point(&self, log: &LogPath) -> Offset {
        let is_metadata = log.name() == METADATA_LOG;
        let partition = if is_metadata { Some(METADATA_PARTITION) } else { directory::parse(log.name()) };
        partition.and_then(|partition| self.recovery_points.get(&partition).copied()).unwrap_or_default()
    }
}

/// The data directory that a log's directory, or the directory itself, belongs to.
fn data_directory_of(directory: &Path) -> Option<&Path> {
    directory.ancestors().take(3).find(|ancestor| ancestor.join(RECOVERY_POINTS).is_dir())
}

fn log_path(root: &Path, path: &Path) -> Option<LogPath> {
    let mut below = path.strip_prefix(root).ok()?.iter();
    below.try_fold(LogPath::root(), |path, name| Some(path.join(name.to_str()?)))
}

fn not_utf8(path: &Path) -> CliError {
    CliError::Usage(format!("{} is not valid UTF-8, so no broker created it", path.display()))
}

/// A log, or the logs of a data directory.
fn logs_below(disk: &mut DirectoryDisk, below: &LogPath) -> io::Result<Vec<LogPath>> {
    if !inspect::segment_files(disk, below)?.is_empty() {
        return Ok(vec![below.clone()]);
    }
    let mut logs = Vec::new();
    for entry in disk.list(below)?.iter().filter(|entry| entry.is_dir) {
        match entry.name.as_str() {
            METADATA_LOG => logs.push(below.join(METADATA_LOG)),
            directory::PARTITIONS => {
                let partitions = below.join(directory::PARTITIONS);
                logs.extend(disk.list(&partitions)?.iter().map(|entry| partitions.join(&entry.name)));
            }
            _ => {}
        }
    }
    Ok(logs)
}

/// Prints batches and records.
struct Dump<W> {
    out: W,
    records: bool,
    from: i64,
    json: bool,
}

#[derive(Serialize)]
struct BatchRow<'a> {
    file: &'a str,
    position: u64,
    base_offset: i64,
    last_offset: i64,
    bytes: u64,
    records: i32,
    compression: &'static str,
    timestamp_type: &'static str,
    base_timestamp: i64,
    max_timestamp: i64,
    leader_epoch: i32,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    transactional: bool,
    control: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_version: Option<u32>,
    #[serde(flatten)]
    marker: Option<MarkerRow>,
}

#[derive(Serialize)]
struct MarkerRow {
    marker: &'static str,
    coordinator_epoch: i32,
}

impl<'a> BatchRow<'a> {
    fn of(file: &'a LogPath, batch: &FoundBatch) -> Self {
        let header = &batch.header;
        Self {
            file: file.as_str(),
            position: batch.position,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            bytes: batch.stored_len,
            records: header.record_count,
            compression: header.compression().map_or("unknown", |codec| codec.name()),
            timestamp_type: match header.timestamp_type() {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            },
            base_timestamp: header.base_timestamp,
            max_timestamp: header.max_timestamp,
            leader_epoch: header.partition_leader_epoch,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: header.is_transactional(),
            control: header.is_control(),
            key_version: batch.key_version.map(|version| version.0),
            marker: marker_of(header, &batch.bytes).map(|Marker { control, coordinator_epoch }| MarkerRow {
                marker: if control == ControlType::Commit { "commit" } else { "abort" },
                coordinator_epoch,
            }),
        }
    }
}

impl<W: Write> Dump<W> {
    fn segment(
        &mut self,
        disk: &mut DirectoryDisk,
        path: &LogPath,
        keys: Option<PartitionKeys>,
    ) -> Result<(), CliError> {
        let failed = |error| CliError::Failed(format!("cannot read {path}: {error}"));
        let mut segment = SegmentReader::open(disk, path, keys).map_err(failed)?;
        if !self.json {
            writeln!(self.out, "{path}")?;
        }
        loop {
            match segment.next(disk).map_err(failed)? {
                Found::Batch(batch) if batch.header.last_offset() < self.from => {}
                Found::Batch(batch) => self.batch(path, &batch)?,
                Found::End => break,
                Found::Bad(finding) => {
                    self.out.flush()?;
                    return Err(CliError::Damaged(describe(&finding)));
                }
            }
        }
        segment.close(disk);
        Ok(())
    }

    fn batch(&mut self, path: &LogPath, batch: &FoundBatch) -> Result<(), CliError> {
        let row = BatchRow::of(path, batch);
        if self.json {
            json::write_line(&mut self.out, &row)?
        } else {
            write_batch(&mut self.out, &row)?
        }
        if !self.records {
            return Ok(());
        }
        if is_encrypted_batch(&batch.header) {
            let reason = "reading its records requires the master key (--keys-file) and a metadata log that \
                 still has its topic";
            return Err(CliError::Usage(format!("{path} is encrypted: {reason}")));
        }
        let damaged = |error| CliError::Damaged(format!("{path} at byte {}: {error}", batch.position));
        for record in records(&batch.bytes, DECOMPRESSED_BATCH_BYTES_MAX).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            if self.json {
                json::write_line(&mut self.out, &RecordRow::of(None, &record))?;
            } else {
                let text = |bytes: Option<&[u8]>| {
                    bytes.map_or("null".to_owned(), |bytes| format!("\"{}\"", bytes.escape_ascii()))
                };
                let (key, value) = (text(record.key.as_deref()), text(record.value.as_deref()));
                write!(self.out, "    {} timestamp={} key={key} value={value}", record.offset, record.timestamp)?;
                for (name, value) in &record.headers {
                    write!(self.out, " {}={}", name.escape_debug(), text(value.as_deref()))?;
                }
                writeln!(self.out)?;
            }
        }
        Ok(())
    }
}

fn write_batch(out: &mut impl Write, row: &BatchRow<'_>) -> io::Result<()> {
    write!(out, "  offsets {}..={} position={} bytes={}", row.base_offset, row.last_offset, row.position, row.bytes)?;
    write!(out, " records={} compression={}", row.records, row.compression)?;
    write!(out, " {}={} leader_epoch={}", row.timestamp_type, row.max_timestamp, row.leader_epoch)?;
    if row.producer_id >= 0 {
        write!(out, " producer={}/{} sequence={}", row.producer_id, row.producer_epoch, row.base_sequence)?;
    }
    if let Some(MarkerRow { marker, coordinator_epoch }) = row.marker {
        write!(out, " marker={marker} coordinator_epoch={coordinator_epoch}")?;
    }
    if let Some(version) = row.key_version {
        write!(out, " encrypted key_version={version}")?;
    }
    let flag = |set: bool, name| if set { name } else { "" };
    writeln!(out, "{}{}", flag(row.transactional, " transactional"), flag(row.control, " control"))
}

#[derive(Serialize)]
struct VerifiedRow<'a> {
    log: &'a str,
    segments: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    end_offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    batches_to_reencrypt: Option<u64>,
    findings: Vec<FindingRow<'a>>,
}

#[derive(Serialize)]
struct FindingRow<'a> {
    damaged: bool,
    file: &'a str,
    position: u64,
    offset: i64,
    bytes: u64,
    reason: &'a str,
}

fn verify(source: &mut Source, json: bool) -> Result<(), CliError> {
    let mut progress = Progress::alone();
    let mut bytes_read = 0;
    let mut damaged = 0;
    let logs = source.logs.clone();
    for log in &logs {
        let recovery_point = source.recovery_point(log);
        let keys = source.keys.of_log(log)?;
        let result = match &source.segment {
            Some(segment) => verify_segment(&mut source.disk, segment, keys.clone()),
            None => inspect::verify(&mut source.disk, log, recovery_point, keys.as_ref(), |bytes| {
                bytes_read += bytes;
                progress.show(|_| format!("{} MB read, now in {log}", bytes_read / 1_000_000));
            }),
        };
        progress.clear();
        match result {
            Ok(verified) => {
                damaged += usize::from(verified.findings.iter().any(|finding| !finding.torn));
                let checked = if keys.is_some() { "authenticated" } else { "checksums only" };
                let encryption = (verified.encrypted > 0).then_some(checked);
                if json { print_json(log, &verified, encryption)? } else { print_text(log, &verified, encryption)? }
            }
            Err(error @ OpenLogError::Damaged { .. }) => {
                damaged += 1;
                eprintln!("highwater: {error}");
            }
            Err(error @ OpenLogError::Io { .. }) => return Err(CliError::Failed(error.to_string())),
        }
    }
    match damaged {
        0 => Ok(()),
        _ => Err(CliError::Damaged(format!(
            "{damaged} of {} logs damaged; restore them from a replica or a backup before starting a broker",
            logs.len()
        ))),
    }
}

/// A single file has no recovery point, so every finding in it counts as corruption.
fn verify_segment(
    disk: &mut DirectoryDisk,
    path: &LogPath,
    keys: Option<PartitionKeys>,
) -> Result<Verified, OpenLogError> {
    let io = |error| OpenLogError::Io { dir: path.clone(), error };
    let mut segment = SegmentReader::open(disk, path, keys).map_err(io)?;
    let mut verified = Verified { segments: 1, ..Verified::default() };
    loop {
        match segment.next(disk).map_err(io)? {
            Found::Batch(batch) => verified.count(&batch),
            Found::End => return Ok(verified),
            Found::Bad(finding) => {
                verified.findings.push(finding);
                return Ok(verified);
            }
        }
    }
}

fn print_json(log: &LogPath, verified: &Verified, encryption: Option<&'static str>) -> io::Result<()> {
    json::print(&VerifiedRow {
        log: log.as_str(),
        segments: verified.segments,
        batches: verified.batches,
        records: verified.records,
        bytes: verified.bytes,
        end_offset: verified.end_offset.0,
        encryption,
        batches_to_reencrypt: encryption.map(|_| verified.to_reencrypt),
        findings: verified.findings.iter().map(FindingRow::of).collect(),
    })
}

fn print_text(log: &LogPath, verified: &Verified, encryption: Option<&'static str>) -> io::Result<()> {
    let Verified { segments, batches, records, bytes, end_offset, findings, .. } = verified;
    let verdict = match findings.iter().find(|finding| !finding.torn) {
        Some(_) => "damaged",
        None if findings.is_empty() => "ok",
        None => "torn end",
    };
    let counts = format!("{records} records in {batches} batches, {segments} segments, {bytes} bytes");
    let encryption = encryption.map(|checked| format!(", encrypted ({checked})")).unwrap_or_default();
    print_line(&format!("{log}: {verdict}, {counts}, ends at offset {end_offset}{encryption}"))?;
    if verified.to_reencrypt > 0 {
        let count = verified.to_reencrypt;
        print_line(&format!(
            "  {count} batches expose the checksum of their plaintext; run `highwater log reencrypt`"
        ))?;
    }
    findings.iter().try_for_each(|finding| print_line(&format!("  {}", describe(finding))))
}

impl<'a> FindingRow<'a> {
    fn of(finding: &'a Finding) -> Self {
        let Finding { file, position, offset, bytes, reason, torn } = finding;
        Self { damaged: !torn, file: file.as_str(), position: *position, offset: offset.0, bytes: *bytes, reason }
    }
}

fn describe(finding: &Finding) -> String {
    let Finding { file, position, offset, bytes, reason, torn } = finding;
    let what = if *torn { "has a torn write" } else { "is damaged" };
    format!("{file} {what} at byte {position}, offset {offset}, {bytes} bytes before its end: {reason}")
}
