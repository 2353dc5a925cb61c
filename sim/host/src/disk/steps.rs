//! The steps of recycling and truncation that only a log's disk calls reveal.

/// The name of the file that a log has while it recycles segments.
pub(super) const END_FILE: &str = "log-end";

/// A change to a log that its next sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogStep {
    /// The log starts recycling.
    CreatesEndFile,
    /// It rolls into the file of a deleted segment.
    ReusesSpare,
    /// It trims such a file, at a roll or as the first step to stop recycling.
    TrimsOldContents,
    /// It takes the last step to stop recycling.
    RemovesEndFile,
    /// It is recovered, and was recycling at the crash.
    FindsEndFile,
    /// It leaves a truncation to the sync.
    TruncatesLazily,
}
