//! A super user that keeps changing users, ACLs and quotas, through any broker and one change at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::metadata::quota::{Entity, QuotaKind};
use highwater_security::acl::{Acl, Operation, PatternType, Permission, Resource, ResourceType};
use highwater_security::sasl::{Credential, Hash};
use highwater_wire::alter_client_quotas::{OpData, QuotaChange};
use highwater_wire::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_acls::DeleteAclsFilter;
use highwater_wire::describe_client_quotas::EntityData;
use highwater_wire::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, AnyResponse, CreateAclsRequest, DeleteAclsRequest,
};

use super::TENANTS;
use crate::client::link::Link;
use crate::client::links::Links;
use crate::client::{Client, ClientEvent, Context};
use crate::options::{AccessOptions, Options};
use crate::oracle::access::{ADMINISTRATOR, AccessChange, Password, Window};
use crate::rng::{Concern, Stream};

/// A super user that keeps changing users, ACLs and quotas.
#[derive(Debug)]
pub(super) struct Officer {
    rng: Stream,
    options: AccessOptions,
    brokers: usize,
    topics: Vec<String>,
    links: Links<Window>,
    /// The changes that let the tenants begin, the next one last.
    setup: Vec<AccessChange>,
    /// The ACLs that it has asked to create, and not to delete.
    acls: Vec<Acl>,
    password: Password,
    healed: bool,
}

/// Its request timeout.
const PATIENCE: Duration = Duration::from_millis(700);

/// The users with quotas. Each has one client, which the oracle's bound relies on.
const LIMITED: [&str; 3] = ["alice", "carol", "dave"];

const BYTE_RATES: [QuotaKind; 2] = [QuotaKind::ProducedBytes, QuotaKind::FetchedBytes];

impl Officer {
    pub(super) fn new(seed: u64, options: &Options, access: AccessOptions) -> Self {
        let mut rng = Stream::new(seed, Concern::Access, 2);
        let mut setup: Vec<_> =
            BYTE_RATES.map(|kind| AccessChange::Quota("carol", kind, Some(draw_rate(&mut rng)))).into();
        setup.push(AccessChange::CreateAcl(Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            name: "topic-".into(),
            principal: "User:carol".into(),
            host: "*".into(),
            operation: Operation::All,
            permission: Permission::Allow,
        }));
        Self {
            rng,
            options: access,
            brokers: options.brokers.len(),
            topics: options.topics.iter().map(|topic| topic.name.clone()).collect(),
            links: Links::new("officer".to_owned()),
            setup,
            acls: Vec::new(),
            password: Password::FIRST,
            healed: false,
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        context.wake_after(self.options.officer_think.pick(&mut self.rng));
        self.links.lose_patience(PATIENCE, None, context);
        if self.links.in_flight() > 0 {
            return;
        }
        let broker = self.rng.index(self.brokers);
        if !self.links.to(broker).is_connected() {
            return self.links.to(broker).dial(broker, context);
        }
        let change = self.setup.pop().unwrap_or_else(|| self.draw_change());
        context.trace.log(context.now, self.links.name(), || format!("asks for {change:?}"));
        let window = context.oracle.access_change_asked(context.now, broker, &change);
        ask(self.links.to(broker), change, window, context);
    }

    fn draw_change(&mut self) -> AccessChange {
        let rng = &mut self.rng;
        if rng.chance(self.options.quota_per_mille) {
            let rate = rng.chance(700).then(|| draw_rate(rng));
            return AccessChange::Quota(LIMITED[rng.index(LIMITED.len())], *rng.pick(&BYTE_RATES), rate);
        }
        match rng.below(20) {
            0 => AccessChange::DeleteCredential("alice", *rng.pick(&Hash::ALL)),
            1..=5 => {
                self.password.0 += 1;
                let hashes = *rng.pick::<&[Hash]>(&[&[Hash::Sha256], &[Hash::Sha512], &Hash::ALL]);
                let user = if rng.chance(800) { "alice" } else { ADMINISTRATOR };
                AccessChange::SetPassword { user, hashes, password: self.password }
            }
            6..=11 if !self.acls.is_empty() => {
                AccessChange::DeleteAcl(self.acls.swap_remove(rng.index(self.acls.len())))
            }
            _ => {
                let acl = self.draw_acl();
                self.acls.push(acl.clone());
                AccessChange::CreateAcl(acl)
            }
        }
    }

    fn draw_acl(&mut self) -> Acl {
        use Operation::{All, Describe, DescribeConfigs, Read, Write};
        let rng = &mut self.rng;
        let (resource, pattern_type) = match rng.below(8) {
            0 => (Resource::CLUSTER, PatternType::Literal),
            1 => (Resource::topic("*"), PatternType::Literal),
            2 => (Resource::topic("topic-"), PatternType::Prefixed),
            // As a literal this names no topic.
            3 => (Resource::topic("topic"), *rng.pick(&[PatternType::Literal, PatternType::Prefixed])),
            _ => (Resource::topic(rng.pick(&self.topics).as_str()), PatternType::Literal),
        };
        let user = if rng.chance(200) { "*" } else { rng.pick(&TENANTS).name() };
        Acl {
            resource_type: resource.kind,
            pattern_type,
            name: resource.name.into(),
            principal: format!("User:{user}").into(),
            host: (*rng.pick(&["*", "*", "127.0.0.1", "10.0.0.1"])).into(),
            operation: *rng.pick(&[Read, Read, Write, Write, Describe, DescribeConfigs, All]),
            permission: if rng.chance(250) { Permission::Deny } else { Permission::Allow },
        }
    }
}

impl Client for Officer {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.healed => self.woken(context),
            ClientEvent::Connected(id) => _ = self.links.connected(id),
            ClientEvent::Frame(id, frame) => {
                if let Some((_, window, response)) = self.links.answer(id, &frame, context)
                    && is_success(&response)
                {
                    context.oracle.access_change_acked(window);
                }
            }
            ClientEvent::Closed(id) => drop(self.links.closed(id)),
            ClientEvent::Healed => {
                self.healed = true;
                self.links.hang_up(context);
            }
            ClientEvent::Woken | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.healed
    }

    fn describe(&self) -> String {
        format!("{} waits for nothing", self.links.name())
    }
}

/// Bytes per second: a few small batches.
fn draw_rate(rng: &mut Stream) -> f64 {
    rng.skewed(100, 3000) as f64
}

fn ask(link: &mut Link<Window>, change: AccessChange, window: Window, context: &mut Context<'_>) {
    match change {
        AccessChange::CreateAcl(acl) => {
            let creation = AclCreation {
                resource_type: acl.resource_type.code(),
                resource_name: acl.name.to_string(),
                resource_pattern_type: acl.pattern_type.code(),
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            };
            link.ask(CreateAclsRequest { creations: vec![creation] }, 3, window, context);
        }
        AccessChange::DeleteAcl(acl) => {
            let filter = DeleteAclsFilter {
                resource_type_filter: acl.resource_type.code(),
                resource_name_filter: Some(acl.name.to_string()),
                pattern_type_filter: acl.pattern_type.code(),
                principal_filter: Some(acl.principal.to_string()),
                host_filter: Some(acl.host.to_string()),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            };
            link.ask(DeleteAclsRequest { filters: vec![filter] }, 3, window, context);
        }
        AccessChange::SetPassword { user, hashes, password } => {
            let iterations = *Credential::ITERATIONS.start();
            let upsertions = hashes.iter().map(|hash| ScramCredentialUpsertion {
                name: user.to_owned(),
                mechanism: hash.code(),
                iterations: iterations as i32,
                salt: password.salt().into(),
                salted_password: salted(password, *hash, iterations),
            });
            let request = AlterUserScramCredentialsRequest { upsertions: upsertions.collect(), ..Default::default() };
            link.ask(request, 0, window, context);
        }
        AccessChange::DeleteCredential(user, hash) => {
            let deletions = vec![ScramCredentialDeletion { name: user.to_owned(), mechanism: hash.code() }];
            link.ask(AlterUserScramCredentialsRequest { deletions, ..Default::default() }, 0, window, context);
        }
        AccessChange::Quota(user, kind, rate) => {
            let entity = vec![EntityData { entity_type: Entity::USER.to_owned(), entity_name: Some(user.to_owned()) }];
            let ops = vec![OpData { key: kind.name().to_owned(), value: rate.unwrap_or(0.0), remove: rate.is_none() }];
            let request = AlterClientQuotasRequest { entries: vec![QuotaChange { entity, ops }], validate_only: false };
            link.ask(request, 1, window, context);
        }
    }
}

fn is_success(response: &AnyResponse) -> bool {
    let code = match response {
        AnyResponse::CreateAcls(response) => response.results.first().map(|it| it.error_code),
        AnyResponse::DeleteAcls(response) => response.filter_results.first().map(|it| it.error_code),
        AnyResponse::AlterUserScramCredentials(response) => response.results.first().map(|it| it.error_code),
        AnyResponse::AlterClientQuotas(response) => response.entries.first().map(|it| it.error_code),
        _ => None,
    };
    code == Some(0)
}

/// A salted password. Deriving one takes milliseconds, and all runs count through the same few passwords.
fn salted(password: Password, hash: Hash, iterations: u32) -> Bytes {
    thread_local! {
        static DERIVED: RefCell<BTreeMap<(u32, i8, u32), Bytes>> = RefCell::default();
    }
    let derive = || hash.salted(password.secret().expose().as_bytes(), &password.salt(), iterations).into();
    DERIVED
        .with_borrow_mut(|derived| derived.entry((password.0, hash.code(), iterations)).or_insert_with(derive).clone())
}
