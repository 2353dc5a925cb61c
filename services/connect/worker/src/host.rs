//! What the worker needs from the process that it runs in.

use std::rc::Rc;

use highwater_client_machine::ClientConfig;
use highwater_client_session::{Runtime, Transport};
use highwater_connect_api::{Access, Pending, Properties, Result};
use serde::{Deserialize, Serialize};

use crate::{Denial, Scope};

/// Work for a thread of its own. It is given that thread's host.
pub type Isolated = Box<dyn FnOnce(Rc<dyn Host>) -> Pending<'static, ()> + Send>;

/// The runtime of one thread, with its connections and its log.
pub trait Host: Runtime {
    /// Runs work that calls a plug-in, so that blocking or a panic affects nothing else. If it panics or cannot be
    /// started, it is dropped. What it has spawned is dropped when it ends.
    fn isolate(&self, name: &str, work: Isolated);

    /// The configuration and the connections of a new client, from Kafka's client keys. Unknown keys are ignored.
    ///
    /// `overrides` take precedence. They come from a connector, so `access` applies to the files and hosts they name.
    fn client(
        &self,
        keys: &Properties,
        overrides: &Properties,
        access: &Access,
    ) -> Result<(ClientConfig, Box<dyn Transport>)>;

    /// Replaces the references to config providers in a connector's values. It reads only what is in `scope`.
    fn resolve(&self, config: &Properties, scope: &Scope) -> Result<Properties>;

    /// Writes a line to the log.
    fn log(&self, level: Level, message: &str);

    /// Records in the audit log, if there is one, that a denial has paused a job of a connector.
    fn audit_pause(&self, _connector: &str, _denial: &Denial) {}

    /// The bug that the simulator has planted, to see it found.
    fn planted_bug(&self) -> Option<Bug> {
        None
    }
}

impl dyn Host + '_ {
    /// Whether `bug` is planted. Without `--cfg planted` it is constantly false, so no bug is compiled in.
    pub(crate) fn is_planted(&self, bug: Bug) -> bool {
        cfg!(planted) && self.planted_bug() == Some(bug)
    }
}

/// The severity of a log line, and the threshold of a logger, with Log4j's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[expect(missing_docs, reason = "the levels are Log4j's")]
pub enum Level {
    Off,
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

/// A guard that the simulator can take out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Each run of a source task has a transactional id of its own, so it fences no predecessor.
    NoFencing,
    /// The tasks of an earlier configuration are not fenced before the new ones start.
    OldTasksNotFenced,
    /// A source is told that its records are committed before they are.
    ConfirmBeforeCommit,
    /// A source's offsets are committed in a transaction after that of its records.
    OffsetsAfterRecords,
    /// A source task starts from the offsets that its worker has read so far.
    StaleOffsets,
    /// A sink's offsets are committed when it has been given the records, durable or not.
    CommitBeforeFlush,
    /// A sink resumes at its group's offsets, whatever its target has stored.
    TargetOffsetsIgnored,
    /// A job is given to its new owner while the old one still runs it.
    AssignedBeforeRevoked,
}
