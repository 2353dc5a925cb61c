//! This process's memory and descriptors, and other processes.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{fs, io};

use rustix::process::{Pid, Resource, Signal, getrlimit, set_parent_process_death_signal};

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

/// The processes that were started with `NAME=VALUE` in their environment. That finds a daemon that a child has forked.
pub fn processes_with_variable(entry: &str) -> Vec<Pid> {
    let has_entry = |pid: &Pid| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|other| other == entry.as_bytes())
    };
    let names = fs::read_dir("/proc").into_iter().flatten().flatten().map(|process| process.file_name());
    names.filter_map(|name| Pid::from_raw(name.to_str()?.parse().ok()?)).filter(has_entry).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::Stdio;

    use super::*;

    #[test]
    fn a_process_is_known_by_a_flag_and_a_variable_until_it_ends() {
        for has_flag in [has_flag, crate::portable::has_flag] {
            let mut command = Command::new("sh");
            command.args(["-c", "echo; read line", "--data", "/x/1/data", "--set"]);
            let id = std::process::id();
            command.env("CHILD_OF", id.to_string());
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let pid = Pid::from_child(&child);
            let is_over = |data: &str| has_flag(pid, "--data", data.as_ref());

            for find in [processes_with_variable, crate::portable::processes_with_variable] {
                assert_eq!(find(&format!("CHILD_OF={id}")), [pid]);
            }
            assert!(is_over("/x/1/data"));
            assert!(!is_over("/x/1") && !is_over("--set"));
            child.wait().unwrap();
            assert!(!is_over("/x/1/data"));
        }
    }
}
