//! Collects the changes of one request: one for each resource and outcome, however many rows the request has.

use std::collections::BTreeMap;
use std::fmt::Display;

use highwater_wire::{ErrorCode, Uuid};

use crate::event::{AccessEvent, Change, Event};
use crate::gateway::call::Caller;
use crate::ids::TopicId;
use crate::metadata::Image;
use crate::outbox::Outbox;

/// The length from which a detail continues in another change.
const DETAIL_BYTES_MAX: usize = 2048;
/// The most changes of a request that continue a detail, or that have not succeeded. The first success on each
/// resource does not count, so padding a request hides none.
const MINOR_CHANGES_MAX: usize = 256;

/// The changes that one request has made or attempted, for the audit log.
pub(super) struct Changes<'a> {
    pub(super) image: &'a Image,
    has_response: bool,
    changes: Vec<Change>,
    /// The position of the last change of each resource type, resource and error code.
    last: BTreeMap<(&'static str, String, i16), usize>,
    minor_changes: usize,
    /// The rows beyond the limit, by error code.
    omitted: BTreeMap<i16, usize>,
}

/// The error codes in a response's rows, by what identifies a row.
pub(super) struct Codes<K>(BTreeMap<K, i16>);

impl<'a> Changes<'a> {
    pub(super) fn new(image: &'a Image, has_response: bool) -> Self {
        Self {
            image,
            has_response,
            changes: Vec::new(),
            last: BTreeMap::new(),
            minor_changes: 0,
            omitted: BTreeMap::new(),
        }
    }

    /// Adds a row. The texts in `detail` that come from the client must be shortened.
    pub(super) fn add(&mut self, resource_type: &'static str, resource: &str, code: i16, detail: impl Display) {
        let code = if self.has_response { code } else { ErrorCode::RequestTimedOut.code() };
        if is_denial(code) {
            return;
        }

        let key = (resource_type, AccessEvent::shortened(resource), code);
        let last = self.last.get(&key).map(|at| &mut self.changes[*at]);
        let is_minor = code != 0 || last.is_some();
        if let Some(change) = last.filter(|change| change.detail.len() < DETAIL_BYTES_MAX) {
            let separator = if change.detail.is_empty() { "" } else { ", " };
            change.detail += &format!("{separator}{detail}");
            return;
        }

        if is_minor && self.minor_changes == MINOR_CHANGES_MAX {
            *self.omitted.entry(code).or_default() += 1;
            return;
        }

        self.minor_changes += usize::from(is_minor);
        let change =
            Change { resource_type, resource: key.1.clone(), error: error_of(code), detail: detail.to_string() };
        self.last.insert(key, self.changes.len());
        self.changes.push(change);
    }

    /// Whether no row has been added.
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The name of a topic that a row gives by name or by id.
    pub(super) fn topic_name(&self, name: &str, id: Uuid) -> String {
        match self.image.topic_by_id(TopicId(id.0)) {
            Some(topic) => topic.name.to_string(),
            None if name.is_empty() => TopicId(id.0).to_string(),
            None => AccessEvent::shortened(name),
        }
    }

    /// Emits the event, unless there is nothing to report.
    pub(super) fn report(self, caller: &Caller, out: &mut Outbox) {
        let changes = self.finish();
        if !changes.is_empty() {
            out.events.push(Event::Access(AccessEvent::Changed { requester: caller.requester(), changes }));
        }
    }

    /// The changes, followed by the counts of the rows beyond the limit.
    pub(super) fn finish(mut self) -> Vec<Change> {
        for (code, rows) in self.omitted {
            let detail = format!("{rows} more rows of the request");
            self.changes.push(Change { resource_type: "*", resource: "*".to_owned(), error: error_of(code), detail });
        }
        self.changes
    }
}

impl<K: Ord> Codes<K> {
    /// Of a row that occurs twice, a success counts.
    pub(super) fn new(rows: impl Iterator<Item = (K, i16)>) -> Self {
        let mut codes = BTreeMap::new();
        for (key, code) in rows {
            let known = codes.entry(key).or_insert(code);
            if code == 0 {
                *known = 0;
            }
        }
        Self(codes)
    }

    /// The code of a row. One that the response lacks has an unknown outcome.
    pub(super) fn of(&self, key: K) -> i16 {
        self.of_or(key, ErrorCode::UnknownServerError.code())
    }

    /// The code of a row, or else that of the whole response.
    pub(super) fn of_or(&self, key: K, overall: i16) -> i16 {
        self.0.get(&key).copied().unwrap_or(overall)
    }
}

fn error_of(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

fn is_denial(code: i16) -> bool {
    matches!(
        error_of(code),
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed
    )
}
