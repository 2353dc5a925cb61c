//! Authorization of a request's caller. Each API checks its permissions here, part by part, before anything else, so an
//! unauthorized user cannot learn whether a topic exists.
//!
//! Source: KIP-430 (authorized operations). A test calls every API and version as a user without ACLs.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::acl::{FORWARDED_FOR_MAX, Operation, Resource, ResourceType};
use highwater_wire::ErrorCode;

use super::call::{Caller, Context};
use crate::event::{AccessEvent, Event};
use crate::limits::REPORTED_DENIALS_MAX;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::planted::{self, Bug};

/// The codes of the kinds of resources that have a configuration.
pub(super) const TOPIC_CONFIGS: i8 = 2;
pub(super) const BROKER_CONFIGS: i8 = 4;
pub(super) const GROUP_CONFIGS: i8 = 32;

/// The addresses that a service has named as its caller's. Most connections have none.
#[derive(Clone, Debug, Default)]
pub(super) struct ForwardedFor(Option<Arc<[IpAddr]>>);

impl ForwardedFor {
    /// Takes a request's addresses, unless an earlier one has named some.
    pub(super) fn declare(&mut self, addresses: &[String]) {
        if self.0.is_none() && !addresses.is_empty() {
            let valid = addresses.iter().filter_map(|address| address.parse::<IpAddr>().ok());
            self.0 = Some(valid.map(|address| address.to_canonical()).take(FORWARDED_FOR_MAX).collect());
        }
    }

    pub(super) fn addresses(&self) -> &[IpAddr] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl Context<'_> {
    /// Whether an operation is allowed. A denial is not reported: it only filters a list, or another permission may
    /// suffice.
    pub(super) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(authorizer) = self.image.authorizer() else { return true };
        let who = self.caller.principal();
        let allows = |operation| {
            authorizer.decide(who, self.caller.peer, operation, resource).is_allowed()
                && !authorizer.denies_at(who, self.caller.forwarded_for.addresses(), operation, resource)
        };
        allows(operation)
            || cfg!(planted)
                && operation == Operation::Read
                && allows(Operation::Describe)
                && planted::is(Bug::DescribeAllowsRead)
            || cfg!(planted)
                && who.name().map(|name| &**name) == authorizer.administrator
                && planted::is(Bug::AdministratorByName)
    }

    /// Whether a permission on the cluster allows an operation on a resource.
    pub(super) fn may_by_cluster(&self, operation: Operation, resource: Resource<'_>) -> bool {
        resource.cluster_alternative(operation).is_some_and(|operation| self.may(operation, Resource::CLUSTER))
    }

    /// Whether the caller may write to any topic at all.
    pub(super) fn may_write_somewhere(&self) -> bool {
        let Some(authorizer) = self.image.authorizer() else { return true };
        authorizer.allows_some(self.caller.principal(), self.caller.peer, Operation::Write, ResourceType::Topic)
    }

    /// Requires a permission, and reports a denial as an event.
    ///
    /// # Errors
    /// Kafka's code for that kind of resource.
    pub(super) fn require(&mut self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        if self.may(operation, resource) {
            return Ok(());
        }
        self.note_denial(operation, resource);
        Err(match resource.kind {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => ErrorCode::DelegationTokenAuthorizationFailed,
        })
    }

    /// As [`Self::require`], for a configuration resource. Any that is neither a topic nor a group belongs to the
    /// cluster.
    pub(super) fn require_for_configs(&mut self, operation: Operation, kind: i8, name: &str) -> Result<(), ErrorCode> {
        let resource = match kind {
            TOPIC_CONFIGS => Resource::topic(name),
            GROUP_CONFIGS => Resource::group(name),
            _ => Resource::CLUSTER,
        };
        self.require(operation, resource)
    }

    /// Records a denial, which is reported when the handler returns.
    pub(super) fn note_denial(&mut self, operation: Operation, resource: Resource<'_>) {
        self.denials.add(self.caller, operation, resource);
    }

    /// Keeps all clients, super users too, from creating or writing the audit topic. The same holds for names that
    /// differ from it only in `.` and `_`, which would block its creation.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`.
    pub(super) fn protect_audit_topic(&mut self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        if self.caller.is_node() || name.replace('.', "_") != AUDIT_TOPIC {
            return Ok(());
        }
        self.note_denial(operation, Resource::topic(name));
        Err(ErrorCode::TopicAuthorizationFailed)
    }

    /// All that the caller may do to a resource, as bits by the codes of the operations.
    pub(super) fn operations(&self, resource: Resource<'_>) -> i32 {
        let allowed = resource.kind.operations().iter().filter(|operation| self.may(**operation, resource));
        allowed.map(|operation| 1 << operation.code()).sum()
    }
}

/// The denials of a request that are not reported yet.
#[derive(Default)]
pub(super) struct Denials {
    listed: Vec<AccessEvent>,
    /// The number of those that did not fit into `listed`.
    unlisted: u32,
}

impl Denials {
    /// Reports them as events.
    pub(super) fn report(self, caller: &Caller, out: &mut Outbox) {
        out.events.extend(self.listed.into_iter().map(Event::Access));
        if self.unlisted > 0 {
            let more = AccessEvent::RefusedMore { requester: caller.requester(), count: self.unlisted };
            out.events.push(Event::Access(more));
        }
    }

    fn add(&mut self, caller: &Caller, operation: Operation, resource: Resource<'_>) {
        if self.listed.len() == REPORTED_DENIALS_MAX {
            self.unlisted = self.unlisted.saturating_add(1);
            return;
        }

        let denial = AccessEvent::Refused {
            requester: caller.requester(),
            operation,
            resource_type: resource.kind,
            resource: AccessEvent::shortened(resource.name),
        };
        if !self.listed.contains(&denial) {
            self.listed.push(denial);
        }
    }
}

/// Whether this node serves clients without an authorizer, although the cluster has ACLs, or users that cannot even
/// authenticate here.
pub(super) fn is_unenforced(image: &Image) -> bool {
    let config = image.broker_config();
    let access = image.access();
    let for_clients = || config.listeners.iter().enumerate().filter(|(index, _)| !config.is_internal(*index));
    let ignores_users = access.credentials().len() > 0 && for_clients().all(|(_, it)| !it.protocol.has_sasl());
    image.authorizer().is_none() && for_clients().next().is_some() && (access.acls().count() > 0 || ignores_users)
}
