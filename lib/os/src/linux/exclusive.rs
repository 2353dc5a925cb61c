//! Checks that nobody else can read a file, such as a backup that has linked or opened it.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;

/// From `asm-generic/fcntl.h`.
const F_SETSIG: libc::c_int = 10;

/// Whether a file has one name, and is open or mapped nowhere else on this machine.
///
/// The kernel grants a write lease only to a file's sole opener. Where it grants none, as for a file of another user,
/// the result is false.
pub fn is_exclusive(file: &File) -> bool {
    // SAFETY: these commands take an integer and no memory, and the descriptor is open.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) == 0 };

    // An open during the lease raises a signal. The default, SIGIO, would end the process; SIGURG is ignored.
    if !set(F_SETSIG, libc::SIGURG) || !set(libc::F_SETLEASE, libc::F_WRLCK) {
        return false;
    }
    let has_one_name = file.metadata().is_ok_and(|metadata| metadata.nlink() == 1);
    set(libc::F_SETLEASE, libc::F_UNLCK) && has_one_name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_during_the_lease_does_not_end_the_process() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::thread::scope(|scope| {
            let opener = scope.spawn(|| (0..20_000).all(|_| File::open(file.path()).is_ok()));
            while !opener.is_finished() {
                is_exclusive(file.as_file());
            }
            assert!(opener.join().unwrap());
        });
    }
}
