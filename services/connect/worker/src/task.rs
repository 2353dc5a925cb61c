//! A task on its own thread.

mod dead_letters;
mod key_epochs;
mod notice;
mod prune;
mod repairs;
mod rewind;
mod rewritten;
mod sink;
mod source;
mod subscription;
mod topics;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;

use highwater_connect_api::{Direction, Error, ErrorKind, Result, Task, WarningKind, tolerates_errors};
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) use self::topics::TopicRules;
use crate::pipeline::Fault;
use crate::recipe::{Order, Recipe};
use crate::store::ConnectorOffsets;
use crate::{Host, Level, Progress};

/// The most topics that a task reports as used at a time.
const REPORTED_TOPICS_MAX: usize = 10_000;

/// A task's connection to the main thread.
pub(crate) struct Link {
    pub requests: mpsc::Sender<Request>,
    pub report: watch::Sender<Report>,
    pub stop: watch::Receiver<bool>,
}

/// What a task needs from the main thread.
pub(crate) enum Request {
    /// A source task has fenced its predecessors, and needs its offsets.
    Offsets(oneshot::Sender<Result<ConnectorOffsets>>),
    /// A source task asks whether another connector writes to a topic.
    HasOtherWriter(Arc<str>, oneshot::Sender<bool>),
    Started,
    Log(Level, String),
}

/// What a task has done.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub progress: Progress,
    /// The topics that it has used since they were last taken.
    pub topics: BTreeSet<Arc<str>>,
}

/// What sources and sinks have in common.
struct Run {
    host: Rc<dyn Host>,
    recipe: Recipe,
    link: Link,
}

/// Runs a task until it fails or is told to stop.
pub(crate) async fn run(host: Rc<dyn Host>, order: Order, link: Link) -> Result<()> {
    let recipe = order.recipe(&*host)?.checked()?;
    recipe.require(recipe.needs()).await?;

    let run = Run { host, recipe, link };
    match run.recipe.connector.direction() {
        Direction::Source => source::run(&run).await,
        Direction::Sink => sink::run(&run).await,
    }
}

impl Run {
    /// Completes once the task has to stop.
    async fn stopped(&self) {
        _ = self.link.stop.clone().wait_for(|is_stopped| *is_stopped).await;
    }

    /// `None` if the task has to stop first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopped() => None,
            output = work => Some(output),
        }
    }

    async fn start(&self, offsets: highwater_connect_api::SourceOffsets) -> Result<Task> {
        self.recipe.connector.start(self.recipe.context.clone(), offsets).await
    }

    async fn request(&self, request: Request) {
        // If the main thread has given up on this task, it is about to be dropped.
        _ = self.link.requests.send(request).await;
    }

    fn note(&self, change: impl FnOnce(&mut Progress)) {
        self.link.report.send_modify(|report| change(&mut report.progress));
    }

    fn note_progress(&self) {
        self.note(|progress| progress.last_progress_ms = Some(self.host.now().wall.0));
    }

    fn note_topic(&self, topic: &Arc<str>) {
        self.link.report.send_modify(|report| {
            if report.topics.len() < REPORTED_TOPICS_MAX {
                report.topics.insert(Arc::clone(topic));
            }
        });
    }

    fn tolerates(&self, error: &Error) -> bool {
        error.kind == ErrorKind::Data && tolerates_errors(&self.recipe.common)
    }

    /// Fails unless `errors.tolerance` lets the task skip the record at `place`.
    async fn tolerate(&self, fault: &Fault, place: impl Display) -> Result<()> {
        if !self.tolerates(&fault.error) {
            return Err(fault.clone().into_error(place));
        }

        let line = format!("skipped {}", fault.clone().into_error(place).cause);
        self.note(|progress| progress.skipped += 1);
        self.recipe.context.warnings.raise(WarningKind::SkippedRecord, fault.stage, &line);
        self.recipe.context.warnings.stored().await;
        if self.recipe.common.boolean("errors.log.enable") {
            self.request(Request::Log(Level::Error, line)).await;
        }
        Ok(())
    }
}

pub(crate) fn wrong_direction() -> Error {
    Error::failed("the connector has started a task of the other direction")
}
