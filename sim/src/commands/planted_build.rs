//! Hands a command over to a simulator with planted bugs, which an ordinary build does not contain.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use super::sources::in_project;
use super::usage_error;

/// Builds that simulator and replaces this process with it, passing on all arguments. Returns only on failure.
///
/// The environment variable `PROFILE` takes precedence over `default_profile`.
pub fn exec(default_profile: &str) -> ExitCode {
    let profile = std::env::var("PROFILE").ok().filter(|profile| !profile.is_empty());
    let profile = profile.as_deref().unwrap_or(default_profile);
    eprintln!("Building a simulator with planted bugs (profile {profile}). The first build takes some minutes.");
    let cargo = in_project("planted/cargo");
    let error = Command::new(&cargo)
        .args(["run", "--bin", "sim", "--profile", profile, "--manifest-path"])
        .arg(in_project("../Cargo.toml"))
        .arg("--")
        .args(std::env::args_os().skip(1))
        .exec();
    usage_error(&format!("cannot run {}: {error}", cargo.display()))
}
