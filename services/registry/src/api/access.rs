//! Who may do what. A subject `T-key` or `T-value` has the ACLs of the topic T; everything else those of `_schemas`.
//!
//! A denial depends only on names that the caller has sent, so it does not reveal what exists.

use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_security::acl::{Operation, Resource};

use super::{Failure, Handler};
use crate::state::{ContextName, Subject};

impl Handler<'_> {
    /// Checks the permission on what the path names. Lists and look-ups by id filter their results instead.
    pub(super) fn authorize_named_subject(self) -> Result<(), Failure> {
        self.call.operation.permission().map_or(Ok(()), |operation| self.authorize(operation, &self.named_subject()))
    }

    /// The subject that the call acts on: the named one, or the one that it is an alias of, which needs the same ACL.
    pub(super) fn subject(self) -> Result<Subject, Failure> {
        let named = self.named_subject();
        let Some(target) = self.state.alias_target(&named) else { return Ok(named) };
        let operation = self.call.operation.permission().expect("an operation on a subject needs a permission");
        if !self.may(operation, &target) {
            return Err(Failure::denied(format_args!("{operation} on the subject that '{named}' is an alias of")));
        }
        Ok(target)
    }

    pub(super) fn authorize(self, operation: Operation, subject: &Subject) -> Result<(), Failure> {
        if self.may(operation, subject) {
            return Ok(());
        }
        let what = if subject.is_global() { "the registry".to_owned() } else { format!("Subject: {subject}") };
        let who = &self.call.caller.principal;
        let topic = topic(subject);
        Err(Failure::denied(format_args!("{operation} on {what} ({who} needs that ACL on the topic {topic})")))
    }

    pub(super) fn may_see(self, subject: &Subject) -> bool {
        self.may(Operation::Describe, subject)
    }

    pub(super) fn may_see_context(self, context: &ContextName) -> bool {
        let scope = context.scope();
        context.is_default()
            || self.may_see(&scope)
            || self.state.subjects_in(&scope).any(|(subject, _)| self.may_see(subject))
    }

    fn may(self, operation: Operation, subject: &Subject) -> bool {
        let caller = &self.call.caller;
        self.context.authorizer.is_none_or(|authorizer| {
            let resource = Resource::topic(topic(subject));
            authorizer.decide(&caller.principal, caller.address, operation, resource).is_allowed()
        })
    }
}

fn topic(subject: &Subject) -> &str {
    subject.topic().unwrap_or(SCHEMAS_TOPIC)
}
