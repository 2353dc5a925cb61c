//! Bugs that are planted on purpose. Only a build with `--cfg planted` holds any: see `highwater_core::planted`.

/// Names the bug that a broker of such a build has.
#[cfg(planted)]
const VARIABLE: &str = "PLANTED_BUG";

/// Plants the bug that the environment names in whatever this thread runs of core.
///
/// # Panics
/// There is no such bug.
#[cfg(planted)]
pub fn plant() {
    use highwater_core::planted::{self, Bug};
    if let Ok(name) = std::env::var(VARIABLE) {
        let bug: Bug = name.parse().unwrap_or_else(|hint| panic!("{VARIABLE}={name}: {hint}"));
        planted::plant(Some(bug));
    }
}

/// This build plants nothing.
#[cfg(not(planted))]
pub fn plant() {}
