//! The keys, flags and environment variables that no longer exist, and that it would change results to ignore.

const READ_BY_NAME: &str = "Lists always have the column OWNER, so scripts must find columns by their names";

/// Each name with its step of the changelog.
const REMOVED: [(&str, &str); 5] = [
    (
        "highwater.time.pattern.literal.brackets",
        "If it was true, set ksql.streams.state.key.format=0.1.0 instead, so that persistent queries keep their keys \
         and results. Other statements print a square bracket only if their time pattern quotes it",
    ),
    (
        "highwater.drop.deletes.subjects",
        "DELETE TOPIC always deletes the topic's subjects. To keep them, drop without it and use `highwater topic delete`",
    ),
    ("highwater.show.owners", READ_BY_NAME),
    ("HIGHWATER_NO_OWNERS", READ_BY_NAME),
    ("--no-owners", READ_BY_NAME),
];

/// A removed key, flag or environment variable is still set.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} no longer exists: remove it. {step}")]
pub struct RemovedKey {
    name: &'static str,
    step: &'static str,
}

/// Checks the name of a key, a flag or an environment variable that is set.
///
/// # Errors
/// It has been removed.
pub fn reject_removed(given: &str) -> Result<(), RemovedKey> {
    match REMOVED.into_iter().find(|(name, _)| *name == given) {
        Some((name, step)) => Err(RemovedKey { name, step }),
        None => Ok(()),
    }
}
