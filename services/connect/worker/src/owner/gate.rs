//! How a job's thread asks the main thread for its owner's permissions.

use highwater_connect_api::{AclOperation, Authority, Error, Need, Pending, Result};
use tokio::sync::{mpsc, oneshot};

/// The most questions of a job that wait for the main thread.
const QUESTIONS_MAX: usize = 4;

/// The job's end of the channel.
#[derive(Debug)]
pub(crate) struct Gate {
    questions: mpsc::Sender<Question>,
    is_confined: bool,
}

/// What a job asks. The reply is dropped if the job has to pause.
pub(crate) enum Question {
    /// The job cannot go on without all of these.
    Require(Vec<Need>, oneshot::Sender<()>),
    /// The job does without those that are not met.
    Filter(Vec<Need>, oneshot::Sender<Vec<bool>>),
}

impl Gate {
    pub fn new(is_confined: bool) -> (Self, mpsc::Receiver<Question>) {
        let (questions, received) = mpsc::channel(QUESTIONS_MAX);
        (Self { questions, is_confined }, received)
    }

    pub async fn require(&self, needs: Vec<Need>) -> Result<()> {
        self.ask(|reply| Question::Require(needs, reply)).await
    }

    /// Whether each of the needs is met.
    pub async fn filter(&self, needs: Vec<Need>) -> Result<Vec<bool>> {
        self.ask(|reply| Question::Filter(needs, reply)).await
    }

    async fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Question) -> Result<T> {
        let (reply, replied) = oneshot::channel();
        // A question that is not delivered drops its reply.
        _ = self.questions.send(question(reply)).await;
        replied.await.map_err(|_| Error::config("its owner's permissions do not allow it to go on"))
    }
}

impl Authority for Gate {
    fn is_confined(&self) -> bool {
        self.is_confined
    }

    /// An administrator needs ACLs only for the records: Write on a topic also covers creating and configuring it.
    fn authorize(&self, mut need: Need) -> Pending<'_, Result<()>> {
        if !self.is_confined {
            if matches!(need.operation, AclOperation::Read | AclOperation::Describe) {
                return Box::pin(async { Ok(()) });
            }
            need.operation = AclOperation::Write;
        }
        Box::pin(self.require(vec![need]))
    }
}
