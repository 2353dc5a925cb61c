//! The single place that authorizes requests, from a socket, an HTTP caller or a node alike.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::host::Host;
use super::{Acl, AclSet, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD, reserved};
use crate::Principal;
use crate::principal::user_name;

/// The broker settings that apply in addition to the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// `super.users`.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open_without_rules: bool,
}

/// The ACLs and the policy together.
#[derive(Clone, Copy, Debug)]
pub struct Authorizer<'a> {
    /// The broker's settings.
    pub policy: &'a Policy,
    /// The user that the cluster was bootstrapped with, who is a super user as a [`Principal::Administrator`].
    pub administrator: Option<&'a str>,
    /// The ACLs.
    pub acls: &'a AclSet,
}

/// An authorization decision and its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// Allowed: ACLs do not apply to this principal.
    SuperUser,
    /// Allowed or denied by this ACL.
    Rule(&'a Acl),
    /// Allowed: the resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    Open,
    /// Denied: no ACL allows it.
    NotAllowed,
}

impl<'a> Authorizer<'a> {
    /// Decides whether a principal at an address may perform an operation. A Deny ACL takes precedence over any Allow.
    pub fn decide(&self, who: &Principal, host: IpAddr, operation: Operation, resource: Resource<'_>) -> Verdict<'a> {
        let Some(user) = self.bound_user(who) else { return Verdict::SuperUser };
        let reserved = reserved::prefix_of(resource);
        let is_open = self.policy.is_open_without_rules && reserved.is_none();

        let mut verdict = if is_open { Verdict::Open } else { Verdict::NotAllowed };
        for acl in self.acls.covering(resource) {
            let applies = match acl.permission {
                Permission::Deny => acl.names(operation),
                Permission::Allow if reserved.is_some_and(|prefix| !acl.name.starts_with(prefix)) => false,
                Permission::Allow => acl.names(operation) || acl.operation.implies(operation),
            };
            match (applies && acl.is_about(user, host), acl.permission, verdict) {
                (true, Permission::Deny, _) => return Verdict::Rule(acl),
                (_, _, Verdict::Rule(_)) => {}
                (true, Permission::Allow, _) => verdict = Verdict::Rule(acl),
                (false, ..) => verdict = Verdict::NotAllowed,
            }
        }
        verdict
    }

    /// Whether an ACL denies an operation at one of the addresses for which a service has forwarded a request. None needs
    /// to allow it there, since the work runs at the service's address.
    pub fn denies_at(&self, who: &Principal, hosts: &[IpAddr], operation: Operation, resource: Resource<'_>) -> bool {
        let mut verdicts = hosts.iter().map(|host| self.decide(who, *host, operation, resource));
        verdicts.any(|verdict| matches!(verdict, Verdict::Rule(acl) if acl.permission == Permission::Deny))
    }

    /// Whether a principal may read at `host` all that it may read at `other`.
    pub fn reads_as_much_at(&self, who: &Principal, host: IpAddr, other: IpAddr) -> bool {
        let Some(user) = self.bound_user(who).filter(|_| host != other) else { return true };
        let mut telling = self.acls.iter().filter(|acl| acl.is_about(user, host) != acl.is_about(user, other));
        telling.all(|acl| match acl.permission {
            Permission::Deny => !acl.is_about(user, host) || !acl.names(Operation::Read),
            Permission::Allow => {
                let resource = Resource { kind: acl.resource_type, name: &acl.name };
                !acl.names(Operation::Read) || self.decide(who, host, Operation::Read, resource).is_allowed()
            }
        })
    }

    /// Whether a principal may perform an operation on at least one resource of a type (KIP-679).
    pub fn allows_some(&self, who: &Principal, host: IpAddr, operation: Operation, kind: ResourceType) -> bool {
        let Some(user) = self.bound_user(who) else { return true };
        // No topic can have this name, so only the wildcard and the policy apply to it.
        if self.decide(who, host, operation, Resource { kind, name: "" }).is_allowed() {
            return true;
        }
        let says =
            |acl: &Acl, permission| acl.permission == permission && acl.names(operation) && acl.is_about(user, host);
        let is_in_vain = |allowing: &Acl| {
            let mut denying = self.acls.covering(Resource { kind, name: &allowing.name });
            // A single name that is denied leaves the rest of a prefix allowed.
            let covers_all = |acl: &Acl| {
                allowing.pattern_type == PatternType::Literal
                    || acl.pattern_type == PatternType::Prefixed
                    || *acl.name == *WILDCARD
            };
            denying.any(|acl| says(acl, Permission::Deny) && covers_all(acl))
        };
        self.acls.of_type(kind).any(|acl| says(acl, Permission::Allow) && !is_in_vain(acl))
    }

    /// Whether a principal may change users and ACLs, from some host.
    pub fn may_administer(&self, who: &Principal) -> bool {
        let named = self.acls.covering(Resource::CLUSTER).filter_map(|acl| Host::parse(&acl.host)?.example());
        let mut hosts = named.chain([Ipv4Addr::BROADCAST.into()]);
        hosts.any(|host| self.decide(who, host, Operation::Alter, Resource::CLUSTER).is_allowed())
    }

    /// The names in `super.users` and in the cluster's ACLs.
    pub fn users_named_for_cluster(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let super_users = self.policy.super_users.iter().filter_map(|user| user.name().map(|name| &**name));
        super_users.chain(self.acls.covering(Resource::CLUSTER).filter_map(|acl| user_name(&acl.principal)))
    }

    /// Whether a principal is exempt from ACLs.
    pub fn is_super_user(&self, who: &Principal) -> bool {
        self.bound_user(who).is_none()
    }

    fn bound_user<'b>(&self, who: &'b Principal) -> Option<&'b str> {
        let name = who.name()?;
        let is_administrator = who.is_first_administrator() && self.administrator == Some(&**name);
        let is_listed = self.policy.super_users.contains(&Principal::User(Arc::clone(name)));
        (!is_administrator && !is_listed).then_some(name)
    }
}

impl Verdict<'_> {
    /// Whether the operation is allowed.
    pub fn is_allowed(self) -> bool {
        match self {
            Self::SuperUser | Self::Open => true,
            Self::Rule(acl) => acl.permission == Permission::Allow,
            Self::NotAllowed => false,
        }
    }
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("the principal is a super user"),
            Self::Rule(acl) => write!(f, "the ACL: {acl}"),
            Self::Open => f.write_str("the resource has no ACL, and allow.everyone.if.no.acl.found is true"),
            Self::NotAllowed => f.write_str("no ACL allows it"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses topic ACLs such as `Allow alice Read orders`, `Deny * All pre…` or `Allow alice@::1 Read *`.
    fn acls(lines: &[&str]) -> AclSet {
        let mut set = AclSet::default();
        for line in lines {
            let [permission, who, operation, name] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let (user, host) = who.split_once('@').unwrap_or((who, WILDCARD));
            let acl = Acl {
                resource_type: ResourceType::Topic,
                pattern_type: if name.ends_with('…') { PatternType::Prefixed } else { PatternType::Literal },
                name: name.trim_end_matches('…').into(),
                principal: format!("User:{user}").into(),
                host: host.into(),
                operation: operation.parse().unwrap(),
                permission: permission.parse().unwrap(),
            };
            set.set(&acl, true);
        }
        set
    }

    const HERE: IpAddr = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);

    /// Whether alice may do something to the topic `orders`.
    fn may(policy: &Policy, lines: &[&str], operation: Operation) -> bool {
        let authorizer = Authorizer { policy, administrator: Some("admin"), acls: &acls(lines) };
        authorizer.decide(&Principal::user("alice"), HERE, operation, Resource::topic("orders")).is_allowed()
    }

    #[test]
    fn only_an_acl_that_matches_user_host_operation_and_resource_allows() {
        let reads = |line| may(&Policy::default(), &[line], Operation::Read);
        for line in
            ["Allow alice Read orders", "Allow * All *", "Allow alice Read ord…", "Allow alice@0:0:0:0:0:0:0:1 Read *"]
        {
            assert!(reads(line), "{line}");
        }
        for line in [
            "Allow bob Read orders",
            "Allow alice Write orders",
            "Allow alice Read ord",
            "Allow alice@::2 Read *",
            "Allow alice Read *…",
        ] {
            assert!(!reads(line), "{line}");
        }
    }

    #[test]
    fn a_deny_acl_takes_precedence() {
        for denying in ["Deny alice Read orders", "Deny * All *", "Deny alice Read o…"] {
            for allowing in ["Allow alice Read orders", "Allow alice All *", "Allow * Read order…"] {
                assert!(!may(&Policy::default(), &[allowing, denying], Operation::Read), "{allowing}, {denying}");
            }
        }
    }

    #[test]
    fn allowing_implies_describing_but_denying_does_not() {
        let policy = Policy::default();
        assert!(may(&policy, &["Allow alice Write orders", "Deny alice Read orders"], Operation::Describe));
        assert!(may(&policy, &["Allow alice AlterConfigs orders"], Operation::DescribeConfigs));
        assert!(!may(&policy, &["Allow alice AlterConfigs orders"], Operation::Describe));
        assert!(!may(&policy, &["Allow alice Read orders", "Deny alice Describe orders"], Operation::Describe));
    }

    #[test]
    fn an_open_policy_opens_only_resources_without_acls() {
        let policy = Policy { is_open_without_rules: true, ..Policy::default() };
        assert!(may(&policy, &["Allow bob Read other"], Operation::Read));
        assert!(!may(&policy, &["Allow bob Write ord…"], Operation::Read));
    }

    #[test]
    fn only_an_acl_with_the_reserved_prefix_allows_managing_a_connector() {
        let policy = Policy { is_open_without_rules: true, ..Policy::default() };
        let check = |lines: &[&str], expected| {
            let authorizer = Authorizer { policy: &policy, administrator: None, acls: &acls(lines) };
            let connector = Resource::topic("connector:shop-export");
            let verdict = authorizer.decide(&Principal::user("alice"), HERE, Operation::Alter, connector);
            assert_eq!(verdict.is_allowed(), expected, "{lines:?}");
        };
        check(&[], false);
        check(&["Allow alice All *", "Allow alice All conn…"], false);
        check(&["Allow alice Alter connector:…"], true);
        check(&["Allow alice All *", "Allow alice Alter connector:shop-…"], true);
        check(&["Allow alice Alter connector:shop-export", "Deny alice All *"], false);
    }

    #[test]
    fn super_users_the_administrator_and_nodes_are_exempt_from_acls() {
        let policy = Policy { super_users: [Principal::user("root")].into(), ..Policy::default() };
        let authorizer = Authorizer { policy: &policy, administrator: Some("admin"), acls: &acls(&["Deny * All *"]) };
        for who in [Principal::user("root"), Principal::Administrator("admin".into()), Principal::Node] {
            assert_eq!(authorizer.decide(&who, HERE, Operation::Read, Resource::topic("t")), Verdict::SuperUser);
        }
        assert!(!authorizer.is_super_user(&Principal::user("admin")), "the name alone is no privilege");
        let after_its_deletion = Authorizer { administrator: None, ..authorizer };
        assert!(!after_its_deletion.is_super_user(&Principal::Administrator("admin".into())));
    }

    #[test]
    fn some_topic_is_allowed_unless_all_that_is_allowed_is_denied_too() {
        let check = |lines: &[&str], expected| {
            let authorizer = Authorizer { policy: &Policy::default(), administrator: None, acls: &acls(lines) };
            let allowed =
                authorizer.allows_some(&Principal::user("alice"), HERE, Operation::Write, ResourceType::Topic);
            assert_eq!(allowed, expected, "{lines:?}");
        };
        check(&["Allow alice Read a"], false);
        check(&["Allow alice Write a"], true);
        check(&["Allow alice Write *", "Deny alice Write a…"], true);
        check(&["Allow alice Write ab", "Deny alice Write a…"], false);
        check(&["Allow alice Write a…", "Deny alice Write a"], true);
        check(&["Allow alice Write a…", "Deny * All *"], false);
    }
}
