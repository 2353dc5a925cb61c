//! Logs a service's audit records, and submits them to the brokers of a secured cluster.
//!
//! Delivery is at least once: a batch whose response is lost is sent again.

use std::time::Duration;

use highwater_audit::{Journal, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client::{Config, Session, SessionError};
use highwater_client_machine::{CallError, Target};
use highwater_program::terminal::sanitize::one_line;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::{ErrorCode, ReportAuditRequest};
use slog::{Logger, info, warn};
use tokio::time::sleep;

use crate::OpenError;

/// The pause after a failed submission.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// A service's audit log. Its clones are the same log.
#[derive(Clone, Debug)]
pub struct Reporter(SharedJournal);

/// Submits one batch at a time.
struct Submitter {
    keys: Config,
    session: Option<Session>,
    /// The kind of the failure that was last logged, until a submission succeeds.
    logged: Option<std::mem::Discriminant<SubmitError>>,
    log: Logger,
}

#[derive(Debug, thiserror::Error)]
enum SubmitError {
    #[error("the brokers have no audit topic, so audit records go only to this log")]
    Unsupported,
    #[error("audit records go only to this log until this service's user has Write on the topic {AUDIT_TOPIC}")]
    Denied,
    #[error("the brokers reject audit records with the error code {0}, so they go only to this log")]
    Rejected(i16),
    #[error("audit records are waiting for the brokers: {0}")]
    Unreachable(SessionError),
    #[error("audit records are waiting for a client: {0}")]
    Open(#[from] OpenError),
}

impl Reporter {
    /// Starts its tasks on the current `LocalSet`. Without the service's client `keys`, it only logs.
    pub(crate) fn start(keys: Option<Config>, log: &Logger) -> Self {
        let journal = SharedJournal::new(Journal::new(log.clone(), keys.is_some()));
        tokio::task::spawn_local(journal.clone().keep_summing());

        if let Some(keys) = keys {
            let submitter = Submitter { keys, session: None, logged: None, log: log.clone() };
            tokio::task::spawn_local(submitter.run(journal.clone()));
        }
        Self(journal)
    }

    /// Records what has just happened. It does not wait for the brokers.
    pub fn record(&self, record: Record) {
        self.0.record(record);
    }

    /// How many records were meant for the audit topic, and are only in the log.
    pub fn dropped(&self) -> u64 {
        self.0.lock().dropped()
    }

    /// Submits what is left, or warns that it could not. A service calls this last when it stops.
    pub async fn flush(&self) {
        self.0.flush().await;
        self.0.lock().close();
    }
}

impl Submitter {
    async fn run(mut self, journal: SharedJournal) {
        loop {
            let batch = journal.next_batch().await;
            if self.deliver(&batch).await.is_err() {
                journal.lock().note_dropped(batch.len());
            }
        }
    }

    /// Retries until the brokers accept or reject a batch.
    async fn deliver(&mut self, batch: &[Record]) -> Result<(), SubmitError> {
        while let Err(error) = self.submit(batch).await {
            let kind = std::mem::discriminant(&error);
            if self.logged.replace(kind) != Some(kind) {
                warn!(self.log, "{}", one_line(&error.to_string()));
            }

            match error {
                SubmitError::Unsupported | SubmitError::Denied | SubmitError::Rejected(_) => return Err(error),
                SubmitError::Unreachable(_) | SubmitError::Open(_) => sleep(RETRY_BACKOFF).await,
            }
        }

        if self.logged.take().is_some() {
            info!(self.log, "the brokers accept audit records again");
        }
        Ok(())
    }

    async fn submit(&mut self, batch: &[Record]) -> Result<(), SubmitError> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.open().await?,
        };

        let request = ReportAuditRequest { records: batch.iter().map(Record::to_json).collect() };
        let result = match session.call(Target::Any, request).await.map(|response| response.error_code) {
            Ok(0) => Ok(()),
            Ok(code) if code == ErrorCode::TopicAuthorizationFailed.code() => Err(SubmitError::Denied),
            Ok(code) => Err(SubmitError::Rejected(code)),
            // A new session may reach a broker that is already upgraded.
            Err(SessionError::Call(CallError::Unsupported(_))) => return Err(SubmitError::Unsupported),
            Err(error) => return Err(SubmitError::Unreachable(error)),
        };

        // The session keeps its other events until they are taken.
        while session.take_event().is_some() {}
        self.session = Some(session);
        result
    }

    async fn open(&self) -> Result<Session, OpenError> {
        let keys = self.keys.clone();
        let (config, connector) = tokio::task::spawn_blocking(move || keys.resolve()).await??;
        Ok(Session::with_connector(&config, connector))
    }
}
