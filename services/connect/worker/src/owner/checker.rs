//! Asks the brokers what a user may do.
//!
//! It moves on to another broker if one is slow or lacks CheckAccess, so that a single broker pauses no connector.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_client_machine::{CallError, Target, admin};
use highwater_client_session::{RequestError, SharedSession};
use highwater_connect_api::{Error, ErrorKind, Need, Result};
use highwater_security::Principal;
use highwater_security::acl::{Operation, Permission, Resource, ResourceType, WILDCARD, reserved};
use highwater_wire::delete_acls::DeleteAclsFilter;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};
use tokio::sync::{OnceCell, Semaphore};

use super::{Denial, Ownership, Scope, name_of};
use crate::admin::error_of;
use crate::session::Session;
use crate::waiting::timeout;
use crate::{Host, Settings, node};

/// How long the first two brokers may take, each.
const BROKER_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(3)];
/// How long the last attempt may take, which goes to any broker.
const LAST_TIMEOUT: Duration = Duration::from_secs(10);
/// The most checks in one request.
const CHECKS_MAX: usize = 1000;
/// The most requests at a time.
const CALLS_MAX: usize = 16;
/// The code that matches any operation or pattern type in a filter of ACLs.
const ANY: i8 = 1;

/// A client that asks the brokers for a user's permissions.
pub(crate) struct Checker {
    host: Rc<dyn Host>,
    settings: Arc<Settings>,
    /// A part of its client id.
    purpose: &'static str,
    /// Opened by the first check, which a cluster without authentication never has.
    session: OnceCell<Session>,
    calls: Semaphore,
    brokers: RefCell<Vec<BrokerId>>,
    /// How often it has moved on to the next broker.
    failovers: Cell<usize>,
    /// The value of `failovers` when `brokers` was listed.
    listed_at: Cell<Option<usize>>,
}

impl Checker {
    pub fn new(host: &Rc<dyn Host>, settings: &Arc<Settings>, purpose: &'static str) -> Self {
        Self {
            host: Rc::clone(host),
            settings: Arc::clone(settings),
            purpose,
            session: OnceCell::new(),
            calls: Semaphore::new(CALLS_MAX),
            brokers: RefCell::default(),
            failovers: Cell::new(0),
            listed_at: Cell::new(None),
        }
    }

    /// What keeps the worker from checking other users, if anything. An error means that it is not known.
    pub async fn obstacle(&self) -> Result<Option<Error>> {
        match self.check(None, &[], &[(Operation::Describe, Resource::CLUSTER)]).await {
            Ok(allowed) => Ok((allowed != [true]).then(lacks_describe)),
            Err(error) if error.kind == ErrorKind::Config => Ok(Some(error)),
            Err(error) => Err(error),
        }
    }

    /// The scope that a connector with these users has now.
    pub async fn scope(&self, ownership: &Ownership) -> Result<Scope> {
        let allowed = self.check(Some(&ownership.owner), &[], &[(Operation::AlterConfigs, Resource::CLUSTER)]).await?;
        Ok(match ownership.editor {
            Some(_) => Scope::Nothing,
            None if allowed == [true] => Scope::Shared,
            None => Scope::Owner(name_of(&ownership.owner).to_owned()),
        })
    }

    /// The first of the needs that one of the users does not meet.
    pub async fn denial(&self, ownership: &Ownership, needs: &[Need]) -> Result<Option<Denial>> {
        for user in ownership.users() {
            let verdicts = self.verdicts(user, &[], needs).await?;
            if let Some(index) = verdicts.iter().position(|is_met| !is_met) {
                let is_deleted = self.call(admin::acls::check(Some(user), [])).await?.is_deleted;
                return Ok(Some(Denial { user: user.clone(), need: needs[index].clone(), is_deleted }));
            }
        }
        Ok(None)
    }

    /// Whether all the users meet each of the needs.
    pub async fn joint_verdicts(&self, ownership: &Ownership, needs: &[Need]) -> Result<Vec<bool>> {
        let mut joint = vec![true; needs.len()];
        for user in ownership.users() {
            for (all_meet, meets) in joint.iter_mut().zip(self.verdicts(user, &[], needs).await?) {
                *all_meet &= meets;
            }
        }
        Ok(joint)
    }

    /// Whether a user meets each of the needs. A denial of one of the `origins` of its request counts too.
    pub async fn verdicts(&self, user: &Principal, origins: &[IpAddr], needs: &[Need]) -> Result<Vec<bool>> {
        let checks: Vec<_> = needs.iter().flat_map(alternatives).collect();
        let mut allowed = Vec::new();
        for chunk in checks.chunks(CHECKS_MAX) {
            allowed.extend(self.check(Some(user), origins, chunk).await?);
        }

        let mut rest = allowed.as_slice();
        let mut verdicts = Vec::new();
        for need in needs {
            let own = rest.split_off(..alternatives(need).count()).expect("each check has a result");
            verdicts.push(own.contains(&true) || need.operation == Operation::Create && self.exists(need).await?);
        }
        Ok(verdicts)
    }

    /// The names and prefixes of connectors on which an ACL allows a user anything.
    pub async fn granted_connectors(&self, user: &Principal) -> Result<BTreeSet<String>> {
        let names = self.names_in_acls(user, Permission::Allow.code()).await?;
        Ok(names.iter().filter_map(|name| name.strip_prefix(reserved::CONNECTOR)).map(str::to_owned).collect())
    }

    /// The first need that a user meets at the worker's address, and not at its `origins`. The needs are these, and the
    /// operations `on_any_topic`, which a connector chooses only while it runs.
    pub async fn denied_by_address(
        &self,
        user: &Principal,
        origins: &[IpAddr],
        needs: &[Need],
        on_any_topic: &[Operation],
    ) -> Result<Option<Need>> {
        let mut needs = needs.to_vec();
        if !on_any_topic.is_empty() {
            // What an Allow and a Deny both cover has the name of one of them as its prefix.
            for name in self.names_in_acls(user, ANY).await? {
                needs.extend(on_any_topic.iter().map(|operation| Need::topic(*operation, &name)));
            }
        }

        let at_origins = self.verdicts(user, origins, &needs).await?;
        if !at_origins.contains(&false) {
            return Ok(None);
        }
        let at_worker = self.verdicts(user, &[], &needs).await?;
        let first = at_worker.iter().zip(at_origins).position(|(here, there)| *here && !there);
        Ok(first.map(|index| needs.swap_remove(index)))
    }

    /// The names in the ACLs on topics that apply to a user, and have this permission type.
    async fn names_in_acls(&self, user: &Principal, permission_type: i8) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for principal in [user, &Principal::user(WILDCARD)] {
            let filter = DeleteAclsFilter {
                resource_type_filter: ResourceType::Topic.code(),
                resource_name_filter: None,
                pattern_type_filter: ANY,
                principal_filter: Some(principal.to_string()),
                host_filter: None,
                operation: ANY,
                permission_type,
            };
            let response = self.call(admin::acls::describe(filter)).await?;
            check_code(response.error_code)?;
            names.extend(response.resources.into_iter().map(|resource| resource.resource_name));
        }
        Ok(names)
    }

    async fn exists(&self, need: &Need) -> Result<bool> {
        let response = self.call(admin::topics::describe(&need.names)).await?;
        Ok(response.topics.iter().any(|topic| !topic.partitions.is_empty()))
    }

    async fn check(
        &self,
        user: Option<&Principal>,
        origins: &[IpAddr],
        checks: &[(Operation, Resource<'_>)],
    ) -> Result<Vec<bool>> {
        let mut request = admin::acls::check(user, checks.iter().copied());
        request.forwarded_for = origins.iter().map(IpAddr::to_string).collect();
        let response = self.call(request).await?;
        check_code(response.error_code)?;
        if response.allowed.len() != checks.len() {
            return Err(Error::failed("a broker has not returned one verdict for each check"));
        }
        Ok(response.allowed)
    }

    async fn call<R: RequestMessage + Into<AnyRequest> + Clone>(&self, request: R) -> Result<R::Response> {
        let _call = self.calls.acquire().await;
        for patience in BROKER_TIMEOUTS {
            let failovers = self.failovers.get();
            if let Ok(response) = self.attempt(self.target(), request.clone(), patience).await {
                return Ok(response);
            }
            // Requests that fail together move on only once.
            self.failovers.set(self.failovers.get().max(failovers + 1));
        }
        self.attempt(Target::Any, request, LAST_TIMEOUT).await
    }

    async fn attempt<R>(&self, target: Target, request: R, patience: Duration) -> Result<R::Response>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        let open = async || node::open(&self.host, &self.settings, self.purpose);
        let session: &SharedSession = self.session.get_or_try_init(open).await?;
        let exchange = async {
            self.maybe_list_brokers(session, target.clone()).await?;
            session.call(target, request).await
        };

        match timeout(&*self.host, patience, exchange).await {
            Some(Ok(response)) => Ok(response),
            Some(Err(RequestError::Call(CallError::Unsupported(_)))) => {
                Err(Error::config("the brokers cannot tell what another user may do")
                    .with_remedy("Upgrade all of them to this version of Highwater."))
            }
            Some(Err(error)) => Err(Error::unavailable(error)),
            None => Err(Error::unavailable("the brokers do not respond")),
        }
    }

    async fn maybe_list_brokers(
        &self,
        session: &SharedSession,
        target: Target,
    ) -> std::result::Result<(), RequestError> {
        let failovers = Some(self.failovers.get());
        if self.listed_at.get() != failovers {
            let listed = session.call(target, admin::cluster::metadata()).await?.brokers;
            let sorted: BTreeSet<_> = listed.iter().map(|broker| BrokerId(broker.node_id)).collect();
            self.brokers.replace(sorted.into_iter().collect());
            self.listed_at.set(failovers);
        }
        Ok(())
    }

    fn target(&self) -> Target {
        let brokers = self.brokers.borrow();
        let index = self.failovers.get().checked_rem(brokers.len());
        index.map_or(Target::Any, |index| Target::Broker(brokers[index]))
    }
}

/// The checks of which one must succeed. A name that no request can carry has none, and so is denied.
fn alternatives(need: &Need) -> impl Iterator<Item = (Operation, Resource<'_>)> {
    let names = need.names.iter().filter(|name| i16::try_from(name.len()).is_ok());
    let named = names.map(|name| Resource { kind: need.kind, name });
    let cluster = (need.operation == Operation::Create).then_some(Resource::CLUSTER);
    named.chain(cluster).map(|resource| (need.operation, resource))
}

fn check_code(code: i16) -> Result<()> {
    match admin::error_of(code) {
        None => Ok(()),
        Some(ErrorCode::ClusterAuthorizationFailed) => Err(lacks_describe()),
        Some(code) => Err(Error::unavailable(error_of(code, None))),
    }
}

fn lacks_describe() -> Error {
    Error::config("the worker may not ask what another user may do")
        .with_remedy("Grant the worker's user Describe on the cluster.")
}
