//! The broker processes of a local cluster, which outlive the command that starts them.

use std::ffi::OsString;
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
    set_close_on_exec();
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
    let child = tokio::process::Command::from(command).spawn()?;
    let pid = child.id().expect("nobody has waited for it yet");
    fs::write(dir.join(PID_FILE), format!("{pid}\n"))?;
    Ok(child)
}

/// Keeps child processes from inheriting this process's descriptors. Otherwise `flock` or a shell pipe would block
/// until the broker exits.
fn set_close_on_exec() {
    const AFTER_STANDARD_ERROR: libc::c_uint = 3;
    // glibc has a wrapper only since 2.34.
    // SAFETY: the call takes only numbers and sets the close-on-exec flag. On a kernel without it, descriptors are
    // inherited as usual.
    unsafe { libc::syscall(libc::SYS_close_range, AFTER_STANDARD_ERROR, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) };
}

/// The process that the broker in `dir` was started as, if that still runs.
pub fn running(dir: &Path, data: &Path) -> Option<Pid> {
    let pid: i32 = fs::read_to_string(dir.join(PID_FILE)).ok()?.trim().parse().ok()?;
    let command_line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    // The pid may have been reused, and a zombie has no command line.
    is_broker_over(&command_line, data).then(|| Pid::from_raw(pid)).flatten()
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

fn is_broker_over(command_line: &[u8], data: &Path) -> bool {
    let mut arguments = command_line.split(|byte| *byte == 0).map(|argument| {
        use std::os::unix::ffi::OsStringExt as _;
        OsString::from_vec(argument.to_vec())
    });
    arguments.any(|argument| argument == "--data") && arguments.next().is_some_and(|argument| argument == data)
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

    #[test]
    fn a_broker_is_known_by_its_data() {
        let is_over =
            |data| is_broker_over(b"/bin/highwater\0serve\0--data\0/x/1/data\0--set\0node.id=1\0", Path::new(data));
        assert!(is_over("/x/1/data"));
        assert!(!is_over("/x/2/data") && !is_over("serve"));
        assert!(!is_broker_over(b"", Path::new("")), "a process that has ended");
    }
}
