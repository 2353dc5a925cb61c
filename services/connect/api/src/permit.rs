//! What the owner of a connector must be permitted before the worker's credentials are used for it.

use std::fmt;
use std::sync::Arc;

use highwater_security::acl::{Operation, Resource, ResourceType, reserved};

use crate::{Pending, Result};

/// The permissions of a connector's owner. A plug-in asks it before it acts with the worker's credentials. The default
/// allows everything, as for a connector without an owner.
#[derive(Clone, Debug, Default)]
pub struct Permit(Option<Arc<dyn Authority>>);

/// The worker's side of a [`Permit`].
pub trait Authority: fmt::Debug + Send + Sync {
    /// See [`Permit::is_confined`].
    fn is_confined(&self) -> bool;

    /// See [`Permit::require`].
    fn authorize(&self, need: Need) -> Pending<'_, Result<()>>;
}

/// An operation of Kafka's ACLs on a resource, which need not exist. `Create` on a topic is also met by `Create` on the
/// cluster, and by the topic's existence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Need {
    /// The operation.
    pub operation: Operation,
    /// The type of the resource.
    pub kind: ResourceType,
    /// The names of resources, of which one is enough.
    pub names: Vec<String>,
    /// What messages call the resource. It differs from a name that must not be revealed.
    pub label: String,
}

impl Permit {
    /// A permit for what `authority` allows.
    pub fn new(authority: Arc<dyn Authority>) -> Self {
        Self(Some(authority))
    }

    /// Whether the connector runs for a user who is no administrator. Otherwise only writing can be denied.
    pub fn is_confined(&self) -> bool {
        self.0.as_ref().is_some_and(|authority| authority.is_confined())
    }

    /// Succeeds if the owner has a permission. The worker keeps checking `Read`, `Write` and `Describe` from then on.
    ///
    /// # Errors
    /// The owner lacks it. The worker pauses the task, and starts it again once the permission is granted.
    pub async fn require(&self, need: Need) -> Result<()> {
        match &self.0 {
            Some(authority) => authority.authorize(need).await,
            None => Ok(()),
        }
    }
}

impl Need {
    /// An operation on a topic.
    pub fn topic(operation: Operation, name: &str) -> Self {
        Self::on(operation, Resource::topic(name))
    }

    /// An operation on any one of some topics.
    pub fn any_topic(operation: Operation, names: Vec<String>, label: String) -> Self {
        Self { operation, kind: ResourceType::Topic, names, label }
    }

    /// An operation on a consumer group.
    pub fn group(operation: Operation, name: &str) -> Self {
        Self::on(operation, Resource::group(name))
    }

    /// An operation on a connector, by its reserved name.
    pub fn connector(operation: Operation, name: &str) -> Self {
        Self::topic(operation, &format!("{}{name}", reserved::CONNECTOR))
    }

    /// An operation on the cluster.
    pub fn cluster(operation: Operation) -> Self {
        Self::on(operation, Resource::CLUSTER)
    }

    fn on(operation: Operation, Resource { kind, name }: Resource<'_>) -> Self {
        Self { operation, kind, names: vec![name.to_owned()], label: name.to_owned() }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operation, label, .. } = self;
        match (self.kind, label.strip_prefix(reserved::CONNECTOR)) {
            (ResourceType::Cluster, _) => write!(f, "{operation} on the cluster"),
            (ResourceType::Topic, Some(connector)) => write!(f, "{operation} on the connector {connector}"),
            (kind, _) => write!(f, "{operation} on the {} {label}", kind.to_string().to_lowercase()),
        }
    }
}
