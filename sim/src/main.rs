//! The `sim` program.

mod commands;

use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use clap::Parser;

/// Runs allocate and free memory constantly, and glibc would keep returning it to the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Highwater's deterministic simulator: each seed is one run of a cluster with clients and faults.
#[derive(Debug, Parser)]
#[command(name = "sim", version)]
struct Arguments {
    #[command(subcommand)]
    command: commands::Command,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    keep_memory();
    arguments.command.run()
}

/// Re-executes the program with an allocator that never returns memory, because the next run needs it again. The
/// allocator reads that setting only from the environment, at process start.
fn keep_memory() {
    const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
    if std::env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    if let Ok(program) = std::env::current_exe() {
        // If this fails, runs are only slower.
        let _ = std::process::Command::new(program).args(std::env::args_os().skip(1)).env(PURGE_DELAY, "-1").exec();
    }
}
