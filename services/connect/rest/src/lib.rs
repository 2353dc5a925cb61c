//! The REST API of Kafka Connect 4.3, without input or output of its own.
//!
//! Invariants:
//! * No response contains a secret of a configuration.
//! * A masked value that is sent back keeps its secret only while the secret's destination stays the same.
//! * A request is carried out only after its caller's [`Permissions`] were checked.
//!
//! Sources: KIP-26, KIP-465 (expand), KIP-495 and KIP-976 (loggers), KIP-558 (topics), KIP-745 (restart), KIP-769
//! (plug-ins), KIP-875 (offsets), KIP-980 (initial state), KIP-1017 (health).
//! Deliberately absent: the routes by which Java's workers call each other; `/ready` and `/metrics`, which the program
//! serves.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod audit;
mod authorization;
mod bodies;
mod call;
mod connectors;
mod edits;
mod failure;
#[cfg(test)]
mod fixtures;
mod loggers;
mod offsets;
mod permissions;
mod plugins;
mod routes;
mod secrets;
mod status;
mod warnings;

use std::cell::Cell;

use highwater_audit::{Outcome, Record};
use highwater_connect_worker::Worker;
use highwater_http::{Arguments, Request, Response};

pub use self::bodies::BODY_BYTES_MAX;
use self::call::Call;
use self::failure::Failure;
pub use self::failure::error;
pub use self::permissions::{AllowAll, Caller, Permission, Permissions};
use self::routes::{API, Operation};
pub use self::warnings::warnings;

/// The REST API of one worker.
pub struct Rest {
    worker: Worker,
    disabled: DisabledRoutes,
}

/// The routes that the worker's keys turn off.
#[derive(Clone, Copy, Debug, Default)]
pub struct DisabledRoutes {
    /// `/admin`.
    pub admin: bool,
    /// Reading and resetting the topics that a connector has used.
    pub topics: bool,
    /// Resetting them.
    pub topics_reset: bool,
}

impl Rest {
    /// The API of `worker`.
    pub fn new(worker: Worker, disabled: DisabledRoutes) -> Self {
        Self { worker, disabled }
    }

    /// If a request asks for a change, the record that stands for it until its outcome is known.
    pub fn attempt(&self, request: &Request, caller: Caller<'_>) -> Option<Record> {
        let resolved = API.resolve(request).ok().filter(|resolved| resolved.operation.is_change())?;
        let operation = resolved.operation;
        Some(audit::about(&self.call(request, resolved.arguments, caller), operation, Outcome::Unknown))
    }

    /// Responds to a request. A change and a denial come with their record for the audit log.
    pub async fn respond(&self, request: Request, caller: Caller<'_>) -> (Response, Option<Record>) {
        let resolved = match API.resolve(&request) {
            Ok(resolved) => resolved,
            Err(failure) => return (failure.response(error), None),
        };
        let operation = resolved.operation;
        let call = self.call(&request, resolved.arguments, caller);

        let outcome = match self.disabled.key_against(operation) {
            Some(key) => Err(Failure::new(403, format_args!("The worker's {key} disables this route"))),
            None => call.serve(operation).await,
        };
        let (response, message) = match outcome {
            Ok(response) => (response, None),
            Err(failure) => (error(failure.status, &failure.message), Some(failure.message)),
        };

        let record = audit::record(&call, operation, response.status, message.as_deref());
        (response, record)
    }

    fn call<'a>(&'a self, request: &'a Request, arguments: Arguments, caller: Caller<'a>) -> Call<'a> {
        Call {
            worker: &self.worker,
            caller,
            arguments,
            body: &request.body,
            exceeded: Cell::default(),
            changed_keys: Cell::default(),
        }
    }
}

impl DisabledRoutes {
    /// The key that turns an operation off, if one does.
    fn key_against(self, operation: Operation) -> Option<&'static str> {
        use Operation::{ListLoggers, ListTopics, ReadLogger, ResetTopics, SetLogger};

        if self.admin && matches!(operation, ListLoggers | ReadLogger | SetLogger) {
            return Some("admin.listeners");
        }
        if self.topics && matches!(operation, ListTopics | ResetTopics) {
            return Some("topic.tracking.enable");
        }
        (self.topics_reset && operation == ResetTopics).then_some("topic.tracking.allow.reset")
    }
}
