//! Clients that run as separate programs, so that third-party client libraries can take part.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use highwater_client_machine::Address;

use crate::context::{PARTITIONS, QUEUE};

/// How long a client may take to finish its open operations.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A client that runs as a separate program.
pub struct ExternalClient {
    program: PathBuf,
    process: Child,
    history: PathBuf,
}

impl ExternalClient {
    /// Starts a program against these brokers. `number` identifies it; its history goes to a file in `folder`.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn spawn(program: &Path, number: usize, brokers: &[Address], folder: &Path) -> io::Result<Self> {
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

    /// Closes the client's stdin, waits for it to exit, and returns the file with its history.
    ///
    /// # Errors
    /// The client times out, or exits with an error.
    pub fn finish(mut self) -> io::Result<PathBuf> {
        drop(self.process.stdin.take());
        let begin = Instant::now();
        let failed = loop {
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(std::mem::take(&mut self.history)),
                Some(status) => break format!("exited with {status}"),
                None if begin.elapsed() > EXIT_TIMEOUT => break "did not exit".to_owned(),
                None => thread::sleep(Duration::from_millis(20)),
            }
        };
        Err(io::Error::other(format!("client {} {failed}", self.program.display())))
    }
}

impl Drop for ExternalClient {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
