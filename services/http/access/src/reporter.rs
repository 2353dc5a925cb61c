//! Logs a service's audit records, and submits them to the brokers of a secured cluster.
//!
//! Delivery is at least once: a batch whose response is lost is sent again.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_audit::{Journal, Record};
use highwater_audit_shared::SharedJournal;
use highwater_base::ids::BrokerId;
use highwater_client::{Config, Session, SessionError};
use highwater_client_machine::{CallError, Target};
use highwater_program::terminal::sanitize::one_line;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::{ErrorCode, ReportAuditRequest};
use slog::{Logger, info, warn};
use tokio::time::sleep;

use crate::OpenError;
use crate::attempts::Attempts;

/// The pause after a failed submission.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long one broker may take before another is tried.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A service's audit log. Its clones are the same log.
#[derive(Clone, Debug)]
pub struct Reporter {
    journal: SharedJournal,
    /// `None` if records are only logged.
    attempts: Option<Attempts>,
}

/// Submits one batch at a time.
struct Submitter {
    keys: Config,
    /// With the broker that has last responded, which holds the attempts in progress.
    session: Option<(Session, Target)>,
    /// The attempts in progress that were sent again, so that two brokers may hold them.
    repeated: BTreeSet<i64>,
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

        let Some(keys) = keys else { return Self { journal, attempts: None } };
        let attempts = Attempts::default();
        let submitter = Submitter { keys, session: None, repeated: BTreeSet::new(), logged: None, log: log.clone() };
        tokio::task::spawn_local(submitter.run(journal.clone(), attempts.clone()));
        Self { journal, attempts: Some(attempts) }
    }

    /// Gives a broker the record that stands for a change if this service crashes. Returns the id for
    /// [`end_change`](Self::end_change).
    pub async fn begin_change(&self, attempt: Record) -> Option<i64> {
        self.attempts.as_ref()?.begin(attempt).await
    }

    /// Ends a change whose outcome has been [recorded](Self::record).
    pub fn end_change(&self, id: i64) {
        if let Some(attempts) = &self.attempts {
            attempts.end(id);
        }
    }

    /// Records what has just happened. It does not wait for the brokers.
    pub fn record(&self, record: Record) {
        self.journal.record(record);
    }

    /// How many records were meant for the audit topic, and are only in the log.
    pub fn dropped(&self) -> u64 {
        self.journal.lock().dropped()
    }

    /// Submits what is left, or warns that it could not. A service calls this last when it stops.
    pub async fn flush(&self) {
        // The outcome of a change that ends later may miss the flush.
        if let Some(attempts) = &self.attempts {
            attempts.close();
        }
        if self.journal.flush().await
            && let Some(attempts) = &self.attempts
        {
            attempts.flush().await;
        }
        self.journal.lock().close();
    }
}

impl Submitter {
    async fn run(mut self, journal: SharedJournal, attempts: Attempts) {
        loop {
            let batch = tokio::select! {
                biased;
                batch = journal.next_batch() => batch,
                () = attempts.ready() => Vec::new(),
            };

            let mut request = attempts.request();
            request.records = batch.iter().map(Record::to_json).collect();
            // The outcomes of these attempts may be among the records that are still queued.
            if journal.lock().pending() > batch.len() {
                request.ended.clear();
            }

            if self.deliver(&request).await.is_err() {
                journal.lock().note_dropped(batch.len());
            }
            attempts.acknowledge(&request);
            self.repeated.retain(|id| !request.ended.contains(id));
        }
    }

    /// Retries until the brokers accept or reject a batch.
    async fn deliver(&mut self, request: &ReportAuditRequest) -> Result<(), SubmitError> {
        while let Err(error) = self.submit(request).await {
            let kind = std::mem::discriminant(&error);
            if self.logged.replace(kind) != Some(kind) {
                warn!(self.log, "{}", one_line(&error.to_string()));
            }

            match error {
                SubmitError::Unsupported | SubmitError::Denied | SubmitError::Rejected(_) => return Err(error),
                SubmitError::Unreachable(_) | SubmitError::Open(_) => sleep(RETRY_BACKOFF).await,
            }
            self.repeated.extend(request.begun.iter().map(|attempt| attempt.id));
        }

        if self.logged.take().is_some() {
            info!(self.log, "the brokers accept audit records again");
        }
        Ok(())
    }

    async fn submit(&mut self, request: &ReportAuditRequest) -> Result<(), SubmitError> {
        let (mut session, target) = match self.session.take() {
            Some(open) => open,
            None => (open(self.keys.clone()).await?, Target::Any),
        };

        // A broker passes on an end whose attempt it does not hold, so the second one reaches the other holder.
        let mut sent = request.clone();
        sent.ended.extend(request.ended.iter().filter(|id| self.repeated.contains(id)));

        let response = match session.call(target, sent).await {
            Ok(response) => response,
            // A new session may reach a broker that is already upgraded.
            Err(SessionError::Call(CallError::Unsupported(_))) => return Err(SubmitError::Unsupported),
            Err(error) => return Err(SubmitError::Unreachable(error)),
        };

        // The session keeps its other events until they are taken.
        while session.take_event().is_some() {}
        let responder = if response.node_id < 0 { Target::Any } else { Target::Broker(BrokerId(response.node_id)) };
        self.session = Some((session, responder));

        match response.error_code {
            0 => Ok(()),
            code if code == ErrorCode::TopicAuthorizationFailed.code() => Err(SubmitError::Denied),
            code => Err(SubmitError::Rejected(code)),
        }
    }
}

async fn open(keys: Config) -> Result<Session, OpenError> {
    let (mut config, connector) = tokio::task::spawn_blocking(move || keys.resolve()).await??;
    config.call_timeout = CALL_TIMEOUT;
    Ok(Session::with_connector(&config, connector))
}
