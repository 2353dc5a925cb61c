//! Loads master keys from a file, or from the output of a command.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use highwater_core::config::KeySource;
use highwater_security::encryption::MasterKeys;
use highwater_text::Comments;
use highwater_text::text_file::{self, Decoded, TextError};

/// Bytes of a file of master keys, or of what a command prints in its place.
const BYTES_MAX: u64 = 64 * 1024;

/// How long a start waits for that command.
const COMMAND_TIME_MAX: Duration = Duration::from_secs(60);

/// Loads the keys.
///
/// # Errors
/// The message contains neither the keys nor the command, which may hold a secret itself.
pub fn load(source: &KeySource) -> Result<MasterKeys, String> {
    match source {
        KeySource::File(path) => {
            let text = text_file::read(Path::new(path), BYTES_MAX, Comments::Hash).map_err(|error| match error {
                TextError::Io(_) if MasterKeys::parse(path).is_ok() => {
                    "encryption.master.keys.file must be a path; the key itself belongs in encryption.master.keys"
                        .into()
                }
                TextError::Io(error) => format!("cannot read master keys from {path}: {error}"),
                TextError::Malformed { line, encoding } => {
                    format!("line {line} of {path} is not {encoding}; encode a key of 32 raw bytes with `base64`")
                }
            })?;
            MasterKeys::parse(&text).map_err(|reason| format!("{path} {reason}"))
        }
        KeySource::Command(command) => {
            let printed = output_of(command.expose(), COMMAND_TIME_MAX)
                .map_err(|reason| format!("the master key command {reason}"))?;
            MasterKeys::parse(&printed).map_err(|reason| format!("the output of the master key command {reason}"))
        }
    }
}

/// The standard output of a command that succeeds in time. Its standard error is inherited.
fn output_of(command: &str, time_max: Duration) -> Result<String, String> {
    let shell = Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut shell = shell.map_err(|error| format!("cannot be started: {error}"))?;
    let (pid, mut stdout) = (rustix::process::Pid::from_child(&shell), shell.stdout.take().expect("it is piped"));
    let (ended, end) = mpsc::channel();
    thread::spawn(move || {
        let mut printed = Vec::new();
        let read = stdout.by_ref().take(BYTES_MAX + 1).read_to_end(&mut printed);
        drop(stdout);
        ended.send(read.and_then(|_| shell.wait()).map(|status| (status, printed)))
    });
    match end.recv_timeout(time_max) {
        Ok(Ok((_, printed))) if printed.len() as u64 > BYTES_MAX => Err(format!("printed more than {BYTES_MAX} bytes")),
        Ok(Ok((status, printed))) if status.success() => Decoded::new(&printed)
            .check(Comments::Hash)
            .map_err(|_| "printed bytes that are not text; encode a key of 32 raw bytes with `base64`".to_owned()),
        Ok(Ok((status, _))) => Err(format!("failed ({status})")),
        Ok(Err(error)) => Err(format!("has unreadable output: {error}")),
        Err(_) => {
            // It may have ended this very moment.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
            Err(format!("timed out after {time_max:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

    #[test]
    fn a_file_as_people_save_it_and_a_command_give_the_same_key() {
        let expected = MasterKeys::parse(KEY);
        let line = format!("\u{feff}{KEY}\r\n");
        for bytes in [line.clone().into_bytes(), line.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(load(&KeySource::File(file.path().display().to_string())), expected);
        }
        assert_eq!(load(&KeySource::Command(format!("echo {KEY}").into())), expected);
    }

    #[test]
    fn a_key_in_the_place_of_its_path_is_not_repeated_in_the_error() {
        assert!(!load(&KeySource::File(KEY.to_owned())).unwrap_err().contains(KEY));
    }

    #[test]
    fn a_command_that_fails_floods_or_hangs_is_not_repeated_in_the_error() {
        for (command, reason) in
            [("echo hunter2; exit 3", "status: 3"), ("yes hunter2", "more than"), ("echo hunter2", "place 1")]
        {
            let error = load(&KeySource::Command(command.into())).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
        }
        assert_eq!(output_of("exec sleep 600", Duration::from_millis(1)), Err("timed out after 1ms".to_owned()));
    }
}
