//! The members of the cluster, as its ACLs list them.
//!
//! A member's *entry* is an ACL of its user on the name `service:KIND:ID:PORT:HOST,...`, which no topic can have. It
//! permits that user to serve at that address: to get a certificate for it, and to be sent callers' credentials.

use std::sync::{Arc, Mutex, PoisonError};

use highwater_core::ids::Offset;
use highwater_core::metadata::Image;
use highwater_platform::Kind;
use highwater_platform::messages::Member;
use highwater_security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use highwater_wire::create_acls::AclCreation;

use super::{invitation, permissions};
use crate::shard::Images;

const PREFIX: &str = highwater_security::acl::reserved::SERVICE;

/// The directory of a cluster's services, read from its ACLs. Clones share their cache.
#[derive(Clone)]
pub(in crate::services) struct Directory {
    images: Images,
    cache: Arc<Mutex<Cache>>,
}

/// The members in one version of the metadata. Finding them scans all ACLs.
#[derive(Default)]
struct Cache {
    image: Option<Offset>,
    members: Arc<[Member]>,
}

impl Directory {
    pub fn new(images: Images) -> Self {
        Self { images, cache: Arc::default() }
    }

    /// Whether the broker has metadata yet.
    pub fn is_ready(&self) -> bool {
        self.images.borrow().is_some()
    }

    /// The entries whose user exists.
    pub fn members(&self) -> Arc<[Member]> {
        let Some(image) = self.images.borrow().clone() else { return Arc::default() };
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);

        if cache.image != Some(image.offset()) {
            let has_user = |member: &Member| invitation::credentials(&image, &member.user).next().is_some();
            *cache = Cache { image: Some(image.offset()), members: entries(&image).filter(has_user).collect() };
        }
        Arc::clone(&cache.members)
    }

    pub fn member(&self, user: &str) -> Option<Member> {
        self.members().iter().find(|member| member.user == user).cloned()
    }
}

pub(super) fn entry(Member { user, kind, id, hosts, port }: &Member) -> AclCreation {
    let port = port.map(|port| port.to_string()).unwrap_or_default();
    let name = format!("{PREFIX}{}:{id}:{port}:{}", kind.name(), hosts.join(","));
    permissions::acl(user, Permission::Allow, Operation::Describe, (ResourceType::Topic, PatternType::Literal, &name))
}

/// Whether a user has an entry, even if the user was deleted.
pub(super) fn has_entry(image: &Image, user: &str) -> bool {
    entries(image).any(|member| member.user == user)
}

fn entries(image: &Image) -> impl Iterator<Item = Member> {
    let is_candidate = |acl: &&Acl| acl.resource_type == ResourceType::Topic && acl.permission == Permission::Allow;
    image.access().acls().iter().filter(is_candidate).filter_map(parse)
}

fn parse(acl: &Acl) -> Option<Member> {
    let fields: Vec<_> = acl.name.strip_prefix(PREFIX)?.splitn(4, ':').collect();
    let [kind, id, port, hosts] = fields[..] else { return None };
    Some(Member {
        user: acl.principal.strip_prefix("User:")?.to_owned(),
        kind: [Kind::Connect, Kind::Sql].into_iter().find(|known| known.name() == kind)?,
        id: id.to_owned(),
        hosts: hosts.split(',').map(str::to_owned).collect(),
        port: port.parse().ok(),
    })
}
