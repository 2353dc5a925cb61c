//! The user whose permissions a share group's dead letters need.

use std::fmt;
use std::net::IpAddr;

use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource};

use super::Configs;
use crate::Image;

/// The user who last set one of a group's keys for dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configurer {
    /// The user.
    pub principal: Principal,
    /// Its address at that time, for ACLs with a host.
    pub host: IpAddr,
}

impl Configurer {
    /// The entry of a group's configuration that holds it. Only brokers set it, and it is never described.
    pub const KEY: &str = "errors.deadletterqueue.configurer";

    /// That of a group. Versions before 0.1.6 and brokers without an authorizer record none.
    pub fn of(group: &Configs) -> Option<Self> {
        let mut words = group.get(Self::KEY)?.splitn(3, ' ');
        let host = words.next()?.parse().ok()?;
        let principal = match words.next()? {
            "node" => Principal::Node,
            kind => Principal::named(words.next()?, kind == "administrator"),
        };
        Some(Self { principal, host })
    }

    /// Requires a permission on a topic.
    ///
    /// # Errors
    /// What is missing, and the remedy.
    pub fn require(&self, image: &Image, operation: Operation, topic: &str) -> Result<(), String> {
        let Some(authorizer) = image.authorizer() else { return Ok(()) };
        let allows = |resource| authorizer.decide(&self.principal, self.host, operation, resource).is_allowed();
        if allows(Resource::topic(topic)) || operation == Operation::Create && allows(Resource::CLUSTER) {
            return Ok(());
        }
        Err(format!(
            "{} has configured them, and lacks {operation:?} on {topic}; grant it, or set the dead-letter topic as \
             another user",
            self.principal
        ))
    }
}

impl fmt::Display for Configurer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.principal.is_first_administrator() { "administrator" } else { "user" };
        match self.principal.name() {
            Some(name) => write!(formatter, "{} {kind} {name}", self.host),
            None => write!(formatter, "{} node", self.host),
        }
    }
}
