//! Subcommands that are programs of their own, as with git. The broker links none of their code.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use highwater_cli::error::CliError;
use highwater_program::terminal::table::print_line;

/// Accepts any arguments, including `--help`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub struct Args {
    /// The program's arguments; `--help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with `program`, from the directory of this binary or else from `PATH`.
pub fn run(program: &str) -> Result<(), CliError> {
    // The parsed arguments are not verbatim: `--config` is rewritten, and `--` is dropped.
    let arguments: Vec<_> = std::env::args_os().skip(2).collect();
    if let Some(path) = highwater_cli::find_program(program) {
        let error = Command::new(path).args(&arguments).exec();
        return Err(CliError::Failed(format!("cannot run {program}: {error}")));
    }
    let missing = format!(
        "this subcommand needs the program {program}, which is neither beside highwater nor on PATH; build it with `{}`",
        highwater_cli::build_command(&[program])
    );
    if arguments == ["--help"] { Ok(print_line(&missing)?) } else { Err(CliError::Failed(missing)) }
}
