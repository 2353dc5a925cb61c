//! The file that keeps the audit records of changes until the topic has them.
//!
//! Each line is `[id, record]`, or `[id, null]` for a removal. A line is written at once, so that it survives the
//! process. A thread syncs it, so that only the change waits for the device, and rewrites the file when it has grown.
//!
//! Invariants:
//! * A line begins with its line break, so a torn one is skipped and spoils no other.
//! * A file that cannot be written blocks no change, since changes are what frees a full disk. The records stay in
//!   memory, and the thread keeps trying.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use highwater_audit::{Journal, Record, Store};
use slog::{Logger, info, warn};

use super::Durability;

/// The file's name in the data directory.
const FILE: &str = ".audit";
/// Its name while it is rewritten.
const NEW_FILE: &str = ".audit.new";
/// The file is rewritten when it is this much longer than twice its records.
const SLACK_BYTES_MAX: usize = 1 << 20;
/// A higher id is damage, and would leave no room for further ones.
const ID_MAX: u64 = u64::MAX / 2;
/// The pause after a failed sync or rewrite.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The journal's end of the file. The thread ends when it is dropped.
#[derive(Debug)]
struct Spool {
    state: Arc<Mutex<State>>,
    wake: SyncSender<()>,
    durability: Durability,
}

#[derive(Debug, Default)]
struct State {
    /// The line of each record, by id.
    lines: BTreeMap<u64, String>,
    lines_bytes: usize,
    next_id: u64,
    /// `None` if it is not open, or may lack a line.
    file: Option<Arc<File>>,
    file_bytes: usize,
    /// During a rewrite, the lines since its beginning.
    tail: Option<String>,
}

/// The thread that makes the file durable.
struct Syncer {
    directory: PathBuf,
    state: Arc<Mutex<State>>,
    durability: Durability,
    log: Logger,
}

/// The journal of a node with an audit topic. It has the records that the node's last run has left, and reports
/// its syncs to `durability`.
///
/// # Errors
/// The file cannot be read, or the thread cannot be spawned.
pub fn open_journal(directory: &Path, durability: Durability, log: &Logger) -> io::Result<Journal> {
    let path = directory.join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => {
            read.map_err(|error| io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display())))?
        }
    };

    let mut state = State { file: open(&path).ok().map(Arc::new), file_bytes: bytes.len(), ..State::default() };
    let records = state.replay(&bytes);
    let state = Arc::new(Mutex::new(state));

    let (wake, woken) = mpsc::sync_channel(1);
    let spool = Spool { state: Arc::clone(&state), wake, durability: durability.clone() };
    let syncer = Syncer { directory: directory.to_owned(), state, durability, log: log.clone() };
    thread::Builder::new().name("audit-sync".to_owned()).spawn(move || syncer.run(&woken))?;
    Ok(Journal::with_store(log.clone(), Box::new(spool), records))
}

impl Store for Spool {
    fn add(&mut self, record: &Record) -> u64 {
        let mut state = lock(&self.state);
        let id = state.next_id;
        state.next_id += 1;

        let line = line(id, Some(record));
        state.append(&line);
        state.keep(id, line);
        self.durability.note_written(state.next_id);

        // A full channel has a wake-up already.
        let _ = self.wake.try_send(());
        id
    }

    /// A removal is not synced. If it is lost, the topic has the record twice.
    fn remove(&mut self, id: u64) {
        let mut state = lock(&self.state);
        state.lines_bytes -= state.lines.remove(&id).map_or(0, |line| line.len());
        state.append(&line(id, None));
    }
}

impl State {
    /// Adopts the records that a file has not removed, and returns them.
    fn replay(&mut self, bytes: &[u8]) -> Vec<(u64, Record)> {
        let mut records = BTreeMap::new();
        for line in bytes.split(|byte| *byte == b'\n') {
            let Ok((id @ ..=ID_MAX, record)) = serde_json::from_slice::<(u64, Option<Record>)>(line) else { continue };
            self.next_id = self.next_id.max(id + 1);
            match record {
                Some(record) => records.insert(id, record),
                None => records.remove(&id),
            };
        }

        for (id, record) in &records {
            self.keep(*id, line(*id, Some(record)));
        }
        records.into_iter().collect()
    }

    fn keep(&mut self, id: u64, line: String) {
        self.lines_bytes += line.len();
        self.lines.insert(id, line);
    }

    fn append(&mut self, line: &str) {
        if let Some(tail) = &mut self.tail {
            tail.push_str(line);
        }
        self.file_bytes += line.len();
        self.file.take_if(|file| (&**file).write_all(line.as_bytes()).is_err());
    }
}

impl Syncer {
    fn run(self, woken: &Receiver<()>) {
        let mut has_synced_name = false;
        while woken.recv().is_ok() {
            let mut has_failed = false;
            while let Err(error) = self.sync(&mut has_synced_name) {
                if !std::mem::replace(&mut has_failed, true) {
                    warn!(
                        self.log,
                        "cannot write {}, so a crash would lose the waiting audit records: {}", FILE, error
                    );
                }
                self.durability.note_failed();

                let mut state = lock(&self.state);
                state.file = None;
                state.tail = None;
                drop(state);
                thread::sleep(RETRY_BACKOFF);
            }

            if has_failed {
                info!(self.log, "the waiting audit records are stored again");
            }
        }
    }

    fn sync(&self, has_synced_name: &mut bool) -> io::Result<()> {
        let state = lock(&self.state);
        let current = state.file.clone().filter(|_| state.file_bytes <= 2 * state.lines_bytes + SLACK_BYTES_MAX);
        let end = state.next_id;
        drop(state);

        let file = match current {
            Some(file) => file,
            None => {
                *has_synced_name = false;
                self.rewrite()?
            }
        };
        file.sync_data()?;

        if !*has_synced_name {
            File::open(&self.directory)?.sync_all()?;
            *has_synced_name = true;
        }
        self.durability.note_synced(end);
        Ok(())
    }

    /// Replaces the file with one that has only the records. Appends go on while the bulk of it is synced.
    fn rewrite(&self) -> io::Result<Arc<File>> {
        let path = self.directory.join(NEW_FILE);
        let mut file = open(&path)?;
        file.set_len(0)?;

        let mut state = lock(&self.state);
        let records: String = state.lines.values().map(String::as_str).collect();
        state.tail = Some(String::new());
        drop(state);
        file.write_all(records.as_bytes())?;
        file.sync_data()?;

        let mut state = lock(&self.state);
        let tail = state.tail.take().unwrap_or_default();
        file.write_all(tail.as_bytes())?;
        fs::rename(path, self.directory.join(FILE))?;
        state.file_bytes = records.len() + tail.len();
        Ok(Arc::clone(state.file.insert(Arc::new(file))))
    }
}

fn line(id: u64, record: Option<&Record>) -> String {
    format!("\n[{id},{}]", record.map_or_else(|| "null".to_owned(), Record::to_json))
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use highwater_audit::{Interface, Outcome};
    use highwater_security::Principal;

    use super::*;

    fn log() -> Logger {
        Logger::root(slog::Discard, slog::o!())
    }

    fn record(topic: &str, outcome: Outcome) -> Record {
        let address = [127, 0, 0, 1].into();
        Record::new(Interface::Kafka, &Principal::user("alice"), address, "DeleteTopics", outcome).on("Topic", topic)
    }

    fn journal_in(directory: &Path) -> Journal {
        open_journal(directory, Durability::new(log()), &log()).unwrap()
    }

    /// What a node finds that starts now.
    fn recovered(directory: &Path) -> Vec<(String, Outcome)> {
        let records = State::default().replay(&fs::read(directory.join(FILE)).unwrap());
        records.into_iter().map(|(_, record)| (record.resource, record.outcome)).collect()
    }

    #[test]
    fn a_change_is_stored_from_its_beginning_until_it_is_delivered() {
        let directory = tempfile::tempdir().unwrap();
        let mut journal = journal_in(directory.path());
        journal.begin_request(1, (1, 7), vec![record("orders", Outcome::Unknown)]);
        journal.record(1, record("secrets", Outcome::Denied));
        assert_eq!(recovered(directory.path()), [("orders".to_owned(), Outcome::Unknown)]);

        journal.record(2, record("orders", Outcome::Succeeded));
        journal.end_request((1, 7));
        assert_eq!(journal.next_batch().len(), 2);
        assert_eq!(recovered(directory.path()), [("orders".to_owned(), Outcome::Succeeded)]);

        let mut restarted = journal_in(directory.path());
        assert_eq!(restarted.next_batch()[0].time_ms, 2);
        assert_eq!(restarted.next_batch(), []);
        assert_eq!(recovered(directory.path()), []);
    }

    #[test]
    fn an_attempt_can_end_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut journal = journal_in(directory.path());
        journal.begin_attempt(1, record("ended", Outcome::Unknown));
        journal.begin_attempt(2, record("interrupted", Outcome::Unknown));

        let mut restarted = journal_in(directory.path());
        restarted.end_attempt(1);
        for _ in 0..10 {
            restarted.age_attempts();
        }
        let published: Vec<_> = restarted.next_batch().iter().map(Record::to_json).collect();
        assert_eq!(published, [record("interrupted", Outcome::Unknown).to_json()]);
    }

    #[test]
    fn a_torn_line_spoils_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let whole = line(4, Some(&record("before", Outcome::Succeeded)));
        fs::write(directory.path().join(FILE), whole + "\n[4,nu\0\0").unwrap();

        journal_in(directory.path()).record(1, record("after", Outcome::Succeeded));
        let topics: Vec<_> = recovered(directory.path()).into_iter().map(|(topic, _)| topic).collect();
        assert_eq!(topics, ["before", "after"]);
    }

    #[test]
    fn a_file_that_has_failed_or_grown_is_rewritten_with_the_waiting_records() {
        let directory = tempfile::tempdir().unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        let durability = Durability::new(log());
        let mut spool =
            Spool { state: Arc::clone(&state), wake: mpsc::sync_channel(1).0, durability: durability.clone() };
        let syncer = Syncer { directory: directory.path().to_owned(), state, durability, log: log() };
        spool.add(&record("waiting", Outcome::Succeeded));
        syncer.sync(&mut false).unwrap();

        for _ in 0..SLACK_BYTES_MAX / 200 {
            let id = spool.add(&record("delivered", Outcome::Succeeded));
            spool.remove(id);
        }
        syncer.sync(&mut true).unwrap();

        assert!(fs::metadata(directory.path().join(FILE)).unwrap().len() < 1000);
        assert_eq!(recovered(directory.path()), [("waiting".to_owned(), Outcome::Succeeded)]);
    }
}
