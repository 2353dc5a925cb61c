//! The broker processes of a local cluster, which outlive the command that starts them.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

const PID_FILE: &str = "pid";
const LOG_FILE: &str = "broker.log";
/// How much of the end of a broker's log is searched for its last line.
const LOG_TAIL_BYTES: usize = 4096;

/// Starts `highwater serve` on `data` in its own process group, out of reach of the terminal's ctrl-c. Its pid file and
/// log go into `dir`.
///
/// # Errors
/// A file cannot be written, or the process cannot be started.
pub fn spawn(dir: &Path, data: &Path, flags: &[String]) -> io::Result<tokio::process::Child> {
    fs::create_dir_all(dir)?;
    let log = File::options().append(true).create(true).open(dir.join(LOG_FILE))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("serve").arg("--data").arg(data).args(flags);
    // Otherwise `flock` or a shell pipe would block until the broker exits.
    highwater_os::set_close_on_exec();
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
    let child = tokio::process::Command::from(command).spawn()?;
    let pid = child.id().expect("nobody has waited for it yet");
    fs::write(dir.join(PID_FILE), format!("{pid}\n"))?;
    Ok(child)
}

/// The process that the broker in `dir` was started as, if that still runs.
pub fn running(dir: &Path, data: &Path) -> Option<Pid> {
    let pid = fs::read_to_string(dir.join(PID_FILE)).ok()?.trim().parse().ok().filter(|pid: &i32| *pid > 0)?;
    // The pid may have been reused.
    Pid::from_raw(pid).filter(|pid| highwater_os::has_flag(*pid, "--data", data.as_os_str()))
}

/// Sends SIGTERM, and SIGCONT in case the process is paused. A process that is already gone is ignored.
pub fn terminate(pid: Pid) {
    let _ = kill_process(pid, Signal::TERM);
    let _ = kill_process(pid, Signal::CONT);
}

/// The last line of a broker's log.
pub fn last_log_line(dir: &Path) -> String {
    last_line(&dir.join(LOG_FILE))
}

/// The last line of any log.
pub fn last_line(path: &Path) -> String {
    let log = fs::read(path).unwrap_or_default();
    let tail = String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_TAIL_BYTES)..]);
    tail.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("(the log is empty)").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_id_that_another_process_has_by_now_is_none() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(PID_FILE), std::process::id().to_string()).unwrap();
        assert_eq!(running(dir.path(), &dir.path().join("data")), None);
    }
}
