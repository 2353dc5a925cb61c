//! This process's memory and descriptors, and other processes.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{fs, io};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};

/// The highest limit on open files that this process may give itself. `None` is unlimited.
pub fn descriptors_max() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// Asks for huge pages behind some memory. Small pages work too.
pub fn prefer_huge_pages(memory: *mut [u8]) {
    // SAFETY: the advice changes no contents, and the kernel checks the range.
    unsafe { libc::madvise(memory.cast(), memory.len(), libc::MADV_HUGEPAGE) };
}

/// Turns transparent huge pages off for this process.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(true)?)
}

/// Keeps children from inheriting any descriptor but the standard three.
pub fn set_close_on_exec() {
    const AFTER_STANDARD_ERROR: libc::c_uint = 3;
    // glibc has a wrapper only since 2.34.
    // SAFETY: the call takes only numbers and sets the close-on-exec flag. On a kernel without it, descriptors are
    // inherited as usual.
    unsafe { libc::syscall(libc::SYS_close_range, AFTER_STANDARD_ERROR, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) };
}

/// Has the kernel send SIGTERM to a child when the thread that starts it ends.
pub fn end_with_parent(command: &mut Command) {
    // SAFETY: the closure makes one system call and allocates nothing, as is required between fork and exec.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
}

/// Whether a process runs with a flag that has this value. A zombie has no arguments.
pub fn has_flag(pid: Pid, flag: &str, value: &OsStr) -> bool {
    let command_line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut arguments = command_line.split(|byte| *byte == 0);
    arguments.any(|argument| argument == flag.as_bytes()) && arguments.next() == Some(value.as_bytes())
}

/// Marks a child and all that descend from it, so that [`marked_processes`] finds even a daemon.
///
/// The mark is a variable, and also the limit on file locks, which Linux passes on but does not enforce. A process can
/// clear its environment, and Redis and PostgreSQL overwrite theirs with their title.
pub fn mark_descendants(command: &mut Command, mark: u64) {
    crate::portable::mark_descendants(command, mark);

    let limit = Rlimit { current: Some(mark), ..getrlimit(Resource::Locks) };
    if limit.maximum.is_none() {
        // SAFETY: the closure makes one system call and allocates nothing, as is required between fork and exec.
        unsafe { command.pre_exec(move || Ok(setrlimit(Resource::Locks, limit)?)) };
    }
}

/// The running processes that [`mark_descendants`] has given this mark.
pub fn marked_processes(mark: u64) -> Vec<Pid> {
    let mark = mark.to_string();
    let is_marked = |pid: &Pid| {
        let read = |file| fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let has_mark = |file| read(file).split(|byte| !byte.is_ascii_digit()).any(|number| number == mark.as_bytes());
        // A zombie keeps its limits, but has no arguments.
        (has_mark("limits") || has_mark("environ")) && !read("cmdline").is_empty()
    };

    let names = fs::read_dir("/proc").into_iter().flatten().flatten().map(|process| process.file_name());
    names.filter_map(|name| Pid::from_raw(name.to_str()?.parse().ok()?)).filter(is_marked).collect()
}

/// A shell command that kills the [`marked_processes`], for a process that outlives this one.
pub fn kill_marked_script(mark: u64) -> String {
    format!("kill -s KILL $(grep -lsw {mark} /proc/[0-9]*/limits /proc/[0-9]*/environ | cut -d / -f 3)")
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Child, Stdio};

    use super::*;

    /// Starts a shell that prints a line and then waits for one.
    fn start_waiting(mut command: Command) -> Child {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        child
    }

    fn new_mark() -> u64 {
        u64::from_ne_bytes(crate::seed().unwrap())
    }

    #[test]
    fn a_process_is_known_by_a_flag_and_a_mark_until_it_ends() {
        for has_flag in [has_flag, crate::portable::has_flag] {
            let mark = new_mark();
            let mut command = Command::new("sh");
            command.args(["-c", "echo; read line", "--data", "/x/1/data", "--set"]);
            mark_descendants(&mut command, mark);
            let mut child = start_waiting(command);
            let pid = Pid::from_child(&child);
            let is_over = |data: &str| has_flag(pid, "--data", data.as_ref());

            for find in [marked_processes, crate::portable::marked_processes] {
                assert_eq!(find(mark), [pid]);
            }
            assert!(is_over("/x/1/data"));
            assert!(!is_over("/x/1") && !is_over("--set"));
            child.wait().unwrap();
            assert!(!is_over("/x/1/data"));
        }
    }

    #[test]
    fn a_process_without_its_environment_keeps_its_mark() {
        let mark = new_mark();
        let mut command = Command::new("env");
        command.args(["-i", "/bin/sh", "-c", "echo; read line"]);
        mark_descendants(&mut command, mark);
        let mut child = start_waiting(command);
        assert_eq!(marked_processes(mark), [Pid::from_child(&child)]);

        Command::new("sh").args(["-c", &kill_marked_script(mark)]).status().unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    }
}
