//! Finds out by a lease who else has a file open, such as a backup that reads it or a program that still writes it.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;

/// From `asm-generic/fcntl.h`.
const F_SETSIG: libc::c_int = 10;
/// NFS, CIFS and SMB2, from `linux/magic.h`. They also refuse a lease if their server has not delegated the file.
const DELEGATING: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];

/// Whether a file has one name, and is open or mapped nowhere else on this machine.
///
/// The kernel grants a write lease only to a file's sole opener. Where it grants none, as for a file of another user,
/// the result is false.
pub fn is_exclusive(file: &File) -> bool {
    if take_lease(file, libc::F_WRLCK).is_err() {
        return false;
    }
    let has_one_name = file.metadata().is_ok_and(|metadata| metadata.nlink() == 1);
    control(file, libc::F_SETLEASE, libc::F_UNLCK).is_ok() && has_one_name
}

/// Whether a file is known to be open for writing on this machine. `file` must be open only for reading.
///
/// It is not known for a file of another user without `CAP_LEASE`, or on a network file system.
pub fn has_writer(file: &File) -> bool {
    let is_local = || rustix::fs::fstatfs(file).is_ok_and(|status| !DELEGATING.contains(&(status.f_type as u32)));
    match take_lease(file, libc::F_RDLCK) {
        Ok(()) => {
            _ = control(file, libc::F_SETLEASE, libc::F_UNLCK);
            false
        }
        Err(error) => error.kind() == io::ErrorKind::WouldBlock && is_local(),
    }
}

fn take_lease(file: &File, kind: libc::c_int) -> io::Result<()> {
    // An open during the lease raises a signal. The default, SIGIO, would end the process; SIGURG is ignored.
    control(file, F_SETSIG, libc::SIGURG)?;
    control(file, libc::F_SETLEASE, kind)
}

fn control(file: &File, command: libc::c_int, value: libc::c_int) -> io::Result<()> {
    // SAFETY: this module's commands take an integer and no memory, and the descriptor is open.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), command, value) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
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
