//! Plants a bug for the duration of a run. This needs a build with `--cfg planted`: see `highwater_core::planted`.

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
