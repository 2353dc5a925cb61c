//! Plants a bug for the duration of a run. This needs a build with `--cfg planted`: see `highwater_core::planted`.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

pub use highwater_core::planted::Bug;

/// Runs a closure with a bug planted, if one is given.
#[cfg(planted)]
pub fn while_planted<T>(plant: Option<Bug>, run: impl FnOnce() -> T) -> T {
    let Some(plant) = plant else { return run() };
    highwater_core::planted::plant(Some(plant));
    let result = run();
    highwater_core::planted::plant(None);
    result
}

/// Runs a closure. This build has no planted bugs.
#[cfg(not(planted))]
pub fn while_planted<T>(_: Option<Bug>, run: impl FnOnce() -> T) -> T {
    run()
}

/// Builds the simulator `program` with planted bugs and replaces this process with it, passing on all arguments.
/// Returns only on failure.
///
/// The environment variable `PROFILE` takes precedence over `default_profile`.
pub fn exec_planted_build(program: &str, default_profile: &str) -> io::Error {
    let profile = std::env::var("PROFILE").ok().filter(|profile| !profile.is_empty());
    let profile = profile.as_deref().unwrap_or(default_profile);
    eprintln!("Building a simulator with planted bugs (profile {profile}). The first build takes some minutes.");

    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let cargo = sources.join("planted/cargo");
    let error = Command::new(&cargo)
        .args(["run", "--bin", program, "--profile", profile, "--manifest-path"])
        .arg(sources.join("../Cargo.toml"))
        .arg("--")
        .args(std::env::args_os().skip(1))
        .exec();
    io::Error::new(error.kind(), format!("cannot run {}: {error}", cargo.display()))
}
