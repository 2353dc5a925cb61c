//! Finds the commit that a release is built from. The quick profile names none, or every commit would rebuild it.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    // For sources without a repository, as in a container's build.
    println!("cargo::rerun-if-env-changed=HIGHWATER_COMMIT");
    let commit = match env::var("HIGHWATER_COMMIT") {
        Ok(commit) if !commit.is_empty() => commit,
        _ if env::var("PROFILE").as_deref() != Ok("release") => "development build".to_owned(),
        _ => head().unwrap_or_else(|| "unknown commit".to_owned()),
    };
    println!("cargo::rustc-env=COMMIT={commit}");
}

fn head() -> Option<String> {
    // Sources that were unpacked inside another repository must not take its commit.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    for name in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=10", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
