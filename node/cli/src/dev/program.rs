//! One process of `highwater dev`.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use highwater_http::Method;
use highwater_http_client::Endpoint;
use highwater_security::Secret;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

use super::failed;
use crate::cluster::last_line;
use crate::error::CliError;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Program {
    name: &'static str,
    child: Child,
    log: PathBuf,
    /// Where it serves `/ready`.
    probe: Endpoint,
}

impl Program {
    /// Starts a program in `directory`, with its output in a file in `logs`.
    ///
    /// It has its own process group, so that Ctrl-C reaches only this process, which stops the programs in order.
    pub fn start(
        name: &'static str,
        path: &Path,
        flags: &[String],
        logs: &Path,
        directory: &Path,
        probe: Endpoint,
        token: Option<Secret>,
    ) -> Result<Self, CliError> {
        let log = logs.join(format!("{name}.log"));
        let mut command = Command::new(path);
        let output = || File::options().append(true).create(true).open(&log).map_err(failed("write a log"));
        command.args(flags).current_dir(directory).stdin(Stdio::null()).stdout(output()?).stderr(output()?);
        // These variables may name another cluster, or its credentials.
        command.env_remove("HIGHWATER_BOOTSTRAP").env_remove("HIGHWATER_CLIENT_CONFIG");
        command.env_remove("HIGHWATER_JOIN").env_remove("HIGHWATER_IDENTITY");
        command.envs(token.as_ref().map(|token| ("HIGHWATER_JOIN", token.expose())));
        highwater_os::end_with_parent(command.as_std_mut());

        let child = command.process_group(0).spawn().map_err(failed(&format!("start {}", path.display())))?;
        Ok(Self { name, child, log, probe })
    }

    pub async fn wait_until_ready(&mut self) -> Result<(), CliError> {
        let deadline = Instant::now() + START_TIMEOUT;
        while !self.probe.call(Method::Get, "/ready", "*/*", None).is_ok_and(|response| response.is_success()) {
            self.check()?;
            if Instant::now() > deadline {
                return Err(self.failure("is not ready in time"));
            }
            sleep(PROBE_INTERVAL).await;
        }
        Ok(())
    }

    /// Fails if the program has ended.
    pub fn check(&mut self) -> Result<(), CliError> {
        let status = self.child.try_wait().map_err(failed("wait for a process"))?;
        match status {
            Some(status) => Err(self.failure(&format!("has ended ({status})"))),
            None => Ok(()),
        }
    }

    fn failure(&self, what: &str) -> CliError {
        CliError::Failed(format!("{} {what}; {} ends with: {}", self.name, self.log.display(), last_line(&self.log)))
    }
}

/// Asks the programs to stop, and kills those that do not in time.
pub(super) async fn stop(programs: Vec<Program>) {
    let deadline = Instant::now() + STOP_TIMEOUT;
    for pid in programs.iter().filter_map(|program| Pid::from_raw(program.child.id()?.cast_signed())) {
        _ = kill_process(pid, Signal::TERM);
    }
    for mut program in programs {
        if timeout_at(deadline, program.child.wait()).await.is_err() {
            _ = program.child.kill().await;
        }
    }
}

/// The program beside this one, or else on `PATH`.
pub fn find(name: &str) -> Option<PathBuf> {
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(name));
    let path = std::env::var_os("PATH");
    let on_path = path.iter().flat_map(std::env::split_paths).map(|directory| directory.join(name));
    beside.into_iter().chain(on_path).find(|path| path.is_file()).and_then(|path| std::path::absolute(path).ok())
}

/// The command that builds programs in the profile of this one, so that [`find`] finds them beside it.
pub fn build_command(names: &[&str]) -> String {
    let profile = if cfg!(debug_assertions) { "" } else { " --release" };
    format!("cargo build{profile} --workspace --bin {}", names.join(" --bin "))
}

/// How to get Connect and SQL.
pub(super) fn advice() -> String {
    format!("run `{}`", build_command(&["highwater-connect", "highwater-sql"]))
}

/// Writes a file. A new one is readable only by its owner.
pub(super) fn write_private(path: &Path, text: &str) -> io::Result<()> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
