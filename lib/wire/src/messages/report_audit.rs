//! Submits records to the audit log. Highwater's own: Connect and SQL send it, since no client can produce to that topic.
//!
//! It needs Write on the audit topic, by an ACL that names it. The broker adds the sender to each record.

use crate::{Message, Part};

/// A service's request to add records to the audit log.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ReportAuditRequest {
    /// The records, each as JSON.
    pub records: Vec<String>,
    /// The changes that the service is about to make.
    #[field(tag = 0, ignorable)]
    pub begun: Vec<AuditAttempt>,
    /// The ids of those whose outcome it has reported.
    #[field(tag = 1, ignorable)]
    pub ended: Vec<i64>,
}

/// A change whose record the broker writes unless it ends in time, as after a crash of the service.
#[derive(Part, Clone, Debug, PartialEq, Eq)]
pub struct AuditAttempt {
    /// A random id.
    pub id: i64,
    /// The record, as JSON.
    pub record: String,
}

/// The response to [`ReportAuditRequest`]. Success means that the broker has queued the records.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ReportAuditResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The broker that holds the attempts, and must be told their ends. -1 if it holds none.
    #[field(tag = 0, default = -1, ignorable)]
    pub node_id: i32,
}
