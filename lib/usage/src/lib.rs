//! What the three programs say about themselves. Completions and man pages are made from clap's description.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap_complete::Shell;

/// The version, and the commit of a release.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("COMMIT"), ")");

/// The subcommands that every program has.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the script that completes this program's commands in a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write a man page for each command into a directory.
    #[command(hide = true)]
    ManPages {
        /// The directory, which must exist.
        directory: PathBuf,
    },
}

impl Command {
    /// Describes the command line `T`.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn run<T: clap::CommandFactory>(self) -> io::Result<()> {
        let mut program = T::command();
        match self {
            Self::Completions { shell } => {
                // The generator panics if it cannot write.
                let (name, mut script) = (program.get_name().to_owned(), Vec::new());
                clap_complete::generate(shell, &mut program, name, &mut script);
                io::stdout().write_all(&script)
            }
            Self::ManPages { directory } => clap_mangen::generate_to(program, directory),
        }
    }
}
