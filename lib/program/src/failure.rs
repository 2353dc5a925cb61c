//! Why a command of Connect or SQL fails, in words and as an exit code.

use std::fmt::Display;
use std::io::{self, Write as _};

use highwater_keys::secrets::without_secret_arguments;

use crate::exit::Exit;

use crate::terminal::sanitize::one_line;

/// Why a command fails.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// For standard error.
    pub message: String,
}

impl Failure {
    /// The command line or a file is invalid.
    pub fn usage(message: impl Display) -> Self {
        Self { exit: Exit::Usage, message: message.to_string() }
    }

    /// The command could not do its work.
    pub fn failed(message: impl Display) -> Self {
        Self { exit: Exit::Failed, message: message.to_string() }
    }
}

/// An error of standard output.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        // The reader has closed the pipe, as `head` does.
        let exit = if error.kind() == io::ErrorKind::BrokenPipe { Exit::Ok } else { Exit::Failed };
        Self { exit, message: format!("cannot write to standard output: {error}") }
    }
}

/// The failure for a mistake in the configuration.
pub fn invalid(error: impl Display) -> Failure {
    Failure::usage(format_args!("invalid configuration: {error}"))
}

/// Prints the failure, if there is one, and returns the exit code.
pub fn report(program: &str, outcome: Result<(), Failure>) -> Exit {
    let Err(Failure { exit, message }) = outcome else { return Exit::Ok };
    if exit != Exit::Ok {
        _ = writeln!(io::stderr(), "{program}: {}", one_line(&without_secrets(&message)));
    }
    exit
}

/// Ends the process as clap does, but quotes no secret of the command line.
pub fn exit_with_usage(error: &clap::Error) -> ! {
    let message = error.to_string();
    let shown = without_secrets(&message);
    if shown == message || !error.use_stderr() {
        error.exit();
    }
    _ = write!(io::stderr(), "{shown}");
    std::process::exit(error.exit_code())
}

fn without_secrets(message: &str) -> String {
    let arguments: Vec<_> = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    without_secret_arguments(message, &arguments)
}
