//! The changes that a service has begun, on their way to the broker that records them if the service crashes.
//!
//! Invariant: an attempt's end is sent only with or after the record of its outcome.

use std::time::Duration;

use highwater_audit::{Outcome, Record};
use highwater_audit_shared::now_ms;
use highwater_wire::ReportAuditRequest;
use highwater_wire::report_audit::AuditAttempt;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a change waits for a broker to take its attempt. It outlasts the calls to two that do not respond.
const BEGIN_TIME_MAX: Duration = Duration::from_secs(15);
/// How long a stopping service waits for its last ends to be sent.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);
/// The most attempts that wait for a broker, and the most of each kind in a request.
const UNSENT_MAX: usize = 256;

/// The queue of beginnings and ends. Its clones are the same queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempts(watch::Sender<Unsent>);

/// What no broker has acknowledged yet.
#[derive(Debug, Default)]
struct Unsent {
    begun: Vec<AuditAttempt>,
    ended: Vec<i64>,
    /// Whether the journal takes no more outcomes, so that an attempt's own record must stay.
    is_closed: bool,
}

impl Attempts {
    /// Announces a change, and waits until a broker holds its record. Returns its id, unless too many wait.
    pub async fn begin(&self, record: Record) -> Option<i64> {
        let id = i64::from_le_bytes(highwater_os::seed().ok()?);
        let mut record = record.with_detail("this broker has not learnt the outcome, as after a crash of the service");
        record.time_ms = now_ms();
        record.outcome = Outcome::Unknown;

        if self.0.borrow().begun.len() >= UNSENT_MAX {
            return None;
        }
        self.0.send_modify(|unsent| unsent.begun.push(AuditAttempt { id, record: record.to_json() }));
        self.wait_until(BEGIN_TIME_MAX, |unsent| unsent.begun.iter().all(|attempt| attempt.id != id)).await;
        Some(id)
    }

    /// Withdraws a change whose outcome is in the journal.
    pub fn end(&self, id: i64) {
        self.0.send_modify(|unsent| unsent.ended.extend((!unsent.is_closed).then_some(id)));
    }

    /// Waits until there is something to send.
    pub async fn ready(&self) {
        _ = self.0.subscribe().wait_for(|unsent| !unsent.is_empty()).await;
    }

    /// Withdraws no further attempt.
    pub fn close(&self) {
        self.0.send_modify(|unsent| unsent.is_closed = true);
    }

    /// Waits a short time for all to be sent.
    pub async fn flush(&self) {
        self.wait_until(FLUSH_TIME_MAX, Unsent::is_empty).await;
    }

    /// A request with the oldest beginnings and ends. They stay until they are [acknowledged](Self::acknowledge).
    pub fn request(&self) -> ReportAuditRequest {
        let unsent = self.0.borrow();
        ReportAuditRequest {
            records: Vec::new(),
            begun: unsent.begun.iter().take(UNSENT_MAX).cloned().collect(),
            ended: unsent.ended.iter().take(UNSENT_MAX).copied().collect(),
        }
    }

    /// Removes what a request has carried.
    pub fn acknowledge(&self, request: &ReportAuditRequest) {
        self.0.send_modify(|unsent| {
            unsent.begun.drain(..request.begun.len());
            unsent.ended.drain(..request.ended.len());
        });
    }

    async fn wait_until(&self, time_max: Duration, condition: impl FnMut(&Unsent) -> bool) {
        let mut changes = self.0.subscribe();
        _ = timeout(time_max, async { changes.wait_for(condition).await.is_ok() }).await;
    }
}

impl Unsent {
    fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.ended.is_empty()
    }
}
