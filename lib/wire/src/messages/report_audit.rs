//! Submits records to the audit log. Highwater's own: Connect and SQL send it, since no client can produce to that topic.
//!
//! It needs Write on the audit topic, by an ACL that names it. The broker adds the sender to each record.

use crate::Message;

/// A service's request to add records to the audit log.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ReportAuditRequest {
    /// The records, each as JSON.
    pub records: Vec<String>,
}

/// The response to [`ReportAuditRequest`]. Success means that the broker has queued the records.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ReportAuditResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
}
