//! Clients that are programs of their own, with libraries that others have written.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use highwater_core::client::Address;

use crate::context::{PARTITIONS, QUEUE};

/// How long a guest may take to finish what it has begun.
const PATIENCE: Duration = Duration::from_secs(60);

/// See the [module](self).
pub struct Guest {
    program: PathBuf,
    process: Child,
    history: PathBuf,
}

impl Guest {
    /// Lets a program use these brokers. `number` tells it from other guests; what it does comes into a file of `folder`.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn invite(program: &Path, number: usize, brokers: &[Address], folder: &Path) -> io::Result<Self> {
        let history = folder.join(format!("client-{number}.jsonl"));
        let brokers: Vec<String> = brokers.iter().map(Address::to_string).collect();
        let mut command = Command::new(program);
        command.args([&*brokers.join(","), QUEUE, &PARTITIONS.to_string(), &number.to_string()]);
        command.process_group(0).stdin(Stdio::piped()).stdout(File::create(&history)?);
        let process = command.spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot start client {}: {error}", program.display()))
        })?;
        Ok(Self { program: program.to_owned(), process, history })
    }

    /// Tells it that it is over, waits until it has finished, and returns the file with its history.
    ///
    /// # Errors
    /// It does not end, or not well.
    pub fn see_off(mut self) -> io::Result<PathBuf> {
        drop(self.process.stdin.take());
        let begin = Instant::now();
        let failed = loop {
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(std::mem::take(&mut self.history)),
                Some(status) => break format!("ends with {status}"),
                None if begin.elapsed() > PATIENCE => break "does not end".to_owned(),
                None => thread::sleep(Duration::from_millis(20)),
            }
        };
        Err(io::Error::other(format!("client {} {failed}", self.program.display())))
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
