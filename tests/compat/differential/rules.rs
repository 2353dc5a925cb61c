//! Rules for a run in which both brokers have an authorizer.
//!
//! Everybody is `User:ANONYMOUS`, so the rules go by addresses. This program may do everything from its usual one; the steps of a
//! sequence come from [`STRANGER`], which may do what rules drawn for that sequence say.

use std::io;
use std::net::Ipv4Addr;

use highwater_security::acl::{
    AclFilter, NameMatch, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD,
};
use highwater_wire::alter_client_quotas::{OpData, QuotaChange};
use highwater_wire::alter_user_scram_credentials::ScramCredentialDeletion;
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_acls::DeleteAclsFilter;
use highwater_wire::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
    DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};

use crate::dice::Dice;
use crate::side::Side;
use crate::world::expect_none;

/// Where steps come from.
pub const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Each kind of resource with the name for all of them, and names that steps use. One that ends in `…` is a prefix.
const RESOURCES: [(ResourceType, &str, &[&str]); 4] = [
    (ResourceType::Topic, WILDCARD, &["a", "b", "c", "ledger", "missing", "x…", "l…"]),
    (ResourceType::Group, WILDCARD, &["g", "h", "copiers", "long…"]),
    (ResourceType::TransactionalId, WILDCARD, &["keeps", "b…"]),
    (ResourceType::Cluster, Resource::CLUSTER.name, &[]),
];

/// Allows this program everything. Until then the brokers are open, since no rule is about anything.
pub fn take_over(side: &mut Side) -> io::Result<()> {
    let rules = RESOURCES.map(|(kind, all, _)| rule(Ipv4Addr::LOCALHOST, Permission::Allow, Operation::All, kind, all));
    create(side, rules.into())
}

/// The rules of a sequence: none, or most things allowed and some denied.
pub fn draw(dice: &mut Dice) -> Vec<AclCreation> {
    let mut rules = Vec::new();
    if dice.once_in(6) {
        return rules;
    }
    for (kind, all, names) in RESOURCES {
        for operation in kind.operations() {
            rules.extend((!dice.once_in(4)).then(|| rule(STRANGER, Permission::Allow, *operation, kind, all)));
        }
        for name in names.iter().chain(names) {
            let permission = dice.pick(&[Permission::Allow, Permission::Deny]);
            let operation = if dice.once_in(6) { Operation::All } else { dice.pick(kind.operations()) };
            rules.push(rule(STRANGER, permission, operation, kind, name));
        }
    }
    rules
}

/// The rules that allow steps everything.
pub fn allow_all() -> Vec<AclCreation> {
    RESOURCES.map(|(kind, all, _)| rule(STRANGER, Permission::Allow, Operation::All, kind, all)).into()
}

/// A rule that denies steps one operation.
pub fn denial(operation: Operation, kind: ResourceType, name: &str) -> AclCreation {
    rule(STRANGER, Permission::Deny, operation, kind, name)
}

/// Takes away the rules, users and quotas that a sequence has left, and makes these rules.
pub fn reset(side: &mut Side, rules: &[AclCreation]) -> io::Result<()> {
    let filters = [STRANGER.to_string(), WILDCARD.to_owned()].map(|host| DeleteAclsFilter {
        resource_type_filter: AclFilter::ANY,
        resource_name_filter: None,
        pattern_type_filter: NameMatch::Equal.code(),
        principal_filter: None,
        host_filter: Some(host),
        operation: AclFilter::ANY,
        permission_type: AclFilter::ANY,
    });
    let deleted = side.ask(&DeleteAclsRequest { filters: filters.into() }, 3)?.filter_results;
    deleted.iter().try_for_each(|row| expect_none(row.error_code, "deleting rules"))?;
    for user in side.ask(&DescribeUserScramCredentialsRequest { users: None }, 0)?.results {
        for credential in user.credential_infos {
            let deletions = vec![ScramCredentialDeletion { name: user.user.clone(), mechanism: credential.mechanism }];
            side.ask(&AlterUserScramCredentialsRequest { deletions, ..Default::default() }, 0)?;
        }
    }
    let entries =
        side.ask(&DescribeClientQuotasRequest::default(), 1)?.entries.into_iter().flatten().map(|entry| QuotaChange {
            entity: entry.entity,
            ops: entry.values.into_iter().map(|quota| OpData { key: quota.key, value: 0.0, remove: true }).collect(),
        });
    side.ask(&AlterClientQuotasRequest { entries: entries.collect(), validate_only: false }, 1)?;
    create(side, rules.to_vec())
}

fn create(side: &mut Side, creations: Vec<AclCreation>) -> io::Result<()> {
    let results = side.ask(&CreateAclsRequest { creations }, 3)?.results;
    results.iter().try_for_each(|row| expect_none(row.error_code, "creating a rule"))
}

fn rule(host: Ipv4Addr, permission: Permission, operation: Operation, kind: ResourceType, name: &str) -> AclCreation {
    AclCreation {
        resource_type: kind.code(),
        resource_name: name.trim_end_matches('…').to_owned(),
        resource_pattern_type: if name.ends_with('…') { PatternType::Prefixed } else { PatternType::Literal }.code(),
        principal: "User:ANONYMOUS".to_owned(),
        host: host.to_string(),
        operation: operation.code(),
        permission_type: permission.code(),
    }
}
