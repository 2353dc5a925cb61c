//! The bugs that the simulator plants, to see that its checks find them.

/// A guard that the simulator can take out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A command takes effect although it was planned on an older catalog.
    UnconditionalCommand,
    /// A statement counts as done when it is sent, and is not sent again.
    DecidedEarly,
    /// Queries start from the first commands that are read, before the end of the topic.
    StaleCatalog,
    /// A query that is terminated keeps running.
    TerminatedRunsOn,
    /// `OVER` does not wait for its grace period.
    NoSortGrace,
    /// A query with `latest` starts where its topics end when its tasks first run.
    LatestAtFirstRun,
    /// A table's sink that is deleted and created again goes unnoticed.
    RecreatedSink,
    /// A query skips a record that fails, although nobody has asked for that.
    SkipsUnasked,
}

impl Bug {
    /// Whether this is the `chosen` bug. Without `--cfg planted` it is constantly false, so no bug is compiled in.
    pub(crate) fn is(self, chosen: Option<Self>) -> bool {
        cfg!(planted) && chosen == Some(self)
    }
}
