//! The state folder: `STATE_DIR/APPLICATION/thread-N`, with a lock that also holds the process's id.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_streams_engine::{Directory, File, Settings};

use crate::{Error, ErrorKind, Result};

/// The application's folder. It is locked for as long as this exists.
pub struct StateDir {
    path: PathBuf,
    _lock: fs::File,
    /// A random id within the transactional ids. It survives restarts, so a new process ends the last one's
    /// transactions.
    pub process: String,
}

/// The state folder of one thread.
pub struct Folder(pub PathBuf);

struct LocalFile(fs::File);

impl StateDir {
    /// Creates and locks the folder, and deletes the state of threads beyond `num.stream.threads`.
    ///
    /// # Errors
    /// It cannot be created, or another process has it.
    pub fn open(settings: &Settings, random: u64) -> Result<Self> {
        let path = Path::new(&settings.state_dir).join(&settings.application);
        let open = || {
            create_private(&path)?;
            let mut lock = open_file(&path.join("process"))?;
            lock.try_lock().map_err(|_| io::Error::other("another process uses it; give each its own state.dir"))?;
            let mut stored = Vec::new();
            (&mut lock).take(64).read_to_end(&mut stored)?;
            let stored = str::from_utf8(&stored).ok().and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
            let process = format!("{:016x}", stored.unwrap_or(random));
            lock.write_all_at(process.as_bytes(), 0).and_then(|()| lock.set_len(process.len() as u64))?;
            for entry in fs::read_dir(&path)? {
                let entry = entry?;
                let number =
                    entry.file_name().to_str().and_then(|name| name.strip_prefix("thread-")?.parse::<usize>().ok());
                if number.is_some_and(|number| number >= settings.threads) {
                    fs::remove_dir_all(entry.path())?;
                }
            }
            io::Result::Ok((lock, process))
        };
        let (lock, process) = open()
            .map_err(|error| Error::new(ErrorKind::State, format_args!("cannot use {}: {error}", path.display())))?;
        Ok(Self { path, _lock: lock, process })
    }

    /// The folder of a thread.
    pub fn of_thread(&self, number: usize) -> Folder {
        Folder(self.path.join(format!("thread-{number}")))
    }
}

/// The folder is created whenever it is needed, since it may have been deleted meanwhile.
impl Directory for Folder {
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        create_private(&self.0)?;
        Ok(Arc::new(LocalFile(open_file(&self.0.join(name))?)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
            .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
    }

    fn list(&self) -> io::Result<Vec<String>> {
        create_private(&self.0)?;
        fs::read_dir(&self.0)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }
}

impl File for LocalFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.0.set_len(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// State has the content of topics, which other users of the machine may not be allowed to read.
fn create_private(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn open_file(path: &Path) -> io::Result<fs::File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)
}
