//! Finds out a caller's permissions with requests that the brokers authorize and that change nothing.
//!
//! The brokers' own authorizer decides, whichever it is. A response that neither allows nor denies is an error.

use std::net::IpAddr;
use std::rc::Rc;

use highwater_client::{Session, SessionError};
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{CallError, Target, admin};
use highwater_connect_api::{Access, Error, Pending, Properties, Result};
use highwater_connect_net::kafka;
use highwater_connect_rest::{Permission, Permissions};
use highwater_http_access::{Caller, Callers, READ, WRITE};
use highwater_security::acl::{self, Operation};
use highwater_wire::ErrorCode;
use tokio::sync::Mutex;

/// The permissions of one request's caller.
pub(super) struct BrokerPermissions<'a> {
    callers: &'a Callers,
    caller: Rc<Caller>,
    origins: &'a [IpAddr],
    /// The worker's own client keys, with which all topics are listed.
    client_keys: &'a Properties,
    /// A session with the caller's credentials, opened by the first check that is not cached.
    session: Mutex<Option<Session>>,
}

impl<'a> BrokerPermissions<'a> {
    pub fn new(callers: &'a Callers, caller: Rc<Caller>, origins: &'a [IpAddr], client_keys: &'a Properties) -> Self {
        Self { callers, caller, origins, client_keys, session: Mutex::default() }
    }

    async fn check(&self, permission: &Permission) -> Result<bool> {
        let mut slot = self.session.lock().await;
        let session = match &mut *slot {
            Some(session) => session,
            None => {
                slot.insert(self.callers.session(&self.caller.login, self.origins).await.map_err(Error::unavailable)?)
            }
        };

        match permission {
            Permission::DescribeClusterConfigs => {
                may_on_cluster(session, Operation::DescribeConfigs, may_describe).await
            }
            Permission::AlterClusterConfigs => may_on_cluster(session, Operation::AlterConfigs, may_alter).await,
            Permission::ReadTopic(topic) => may_use(session, vec![topic.clone()], READ).await,
            Permission::WriteTopic(topic) => may_use(session, vec![topic.clone()], WRITE).await,
            Permission::ReadAllTopics => may_use(session, self.all_topics().await?, READ).await,
            Permission::WriteAllTopics => may_use(session, self.all_topics().await?, WRITE).await,
            Permission::ReadGroup(group) => may_join(session, group).await,
        }
    }

    /// The topics that the worker can list, and one that only a wildcard matches.
    async fn all_topics(&self) -> Result<Vec<String>> {
        let request = admin::topics::list();
        let keys = self.client_keys.clone();
        let client = tokio::task::spawn_blocking(move || kafka::client(&Access::OPERATOR, &keys));
        let (mut config, connector) = client.await.map_err(Error::failed)??;
        self.callers.bootstrap_order().sort(&mut config.bootstrap);

        let listed =
            Session::with_connector(&config, connector).call(Target::Any, request).await.map_err(Error::unavailable)?;
        let names = listed.topics.into_iter().filter_map(|topic| topic.name);

        // No wildcard covers the audit topic. No pattern selects it either, and the brokers take no records for it.
        Ok(names.filter(|name| name != acl::reserved::AUDIT_TOPIC).chain([random_name()?]).collect())
    }
}

impl Permissions for BrokerPermissions<'_> {
    fn allows<'a>(&'a self, permission: &'a Permission) -> Pending<'a, Result<bool>> {
        Box::pin(async move {
            let verdicts = &self.caller.verdicts;
            if let Some(is_allowed) = verdicts.find(&permission.to_string(), self.origins) {
                return Ok(is_allowed);
            }

            let is_allowed = self.check(permission).await?;
            if matches!(permission, Permission::DescribeClusterConfigs | Permission::AlterClusterConfigs) {
                verdicts.insert(permission.to_string(), self.origins, is_allowed);
            }
            Ok(is_allowed)
        })
    }
}

/// Uses `probe` only on a broker without CheckAccess. Its denial is audited, also if an ACL on a connector is enough.
async fn may_on_cluster(
    session: &mut Session,
    operation: Operation,
    probe: impl AsyncFnOnce(&mut Session) -> Result<bool>,
) -> Result<bool> {
    match session.call(Target::Any, admin::acls::check(None, [(operation, acl::Resource::CLUSTER)])).await {
        Ok(response) if response.error_code == 0 => Ok(response.allowed == [true]),
        Ok(response) => Err(unexpected(response.error_code)),
        Err(SessionError::Call(CallError::Unsupported(_))) => probe(session).await,
        Err(error) => Err(Error::unavailable(error)),
    }
}

async fn may_describe(session: &mut Session) -> Result<bool> {
    let request = admin::configs::describe([Resource::Broker(None)], None);
    let response = session.call(Target::Any, request).await;
    cluster_verdict(response.map_err(Error::unavailable)?.results.first().map(|result| result.error_code))
}

async fn may_alter(session: &mut Session) -> Result<bool> {
    let mut request = admin::configs::alter(vec![Resource::Broker(None).alteration([])]);
    request.validate_only = true;
    let response = session.call(Target::Any, request).await;
    cluster_verdict(response.map_err(Error::unavailable)?.responses.first().map(|result| result.error_code))
}

fn cluster_verdict(code: Option<i16>) -> Result<bool> {
    match code.ok_or_else(|| Error::failed("the broker's response is empty"))? {
        0 => Ok(true),
        code if code == ErrorCode::ClusterAuthorizationFailed.code() => Ok(false),
        code => Err(unexpected(code)),
    }
}

async fn may_use(session: &mut Session, names: Vec<String>, operation: i32) -> Result<bool> {
    highwater_http_access::may_use(session, names, operation).await.map_err(Error::unavailable)
}

/// Any broker authorizes a heartbeat before it looks for the group's coordinator or the member.
async fn may_join(session: &mut Session, group: &str) -> Result<bool> {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, UnknownMemberId};
    let request = admin::groups::heartbeat(group, &random_name()?, 0);
    let code = session.call(Target::Any, request).await.map_err(Error::unavailable)?.error_code;
    match ErrorCode::try_from(code) {
        Ok(UnknownMemberId | NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress) => Ok(true),
        Ok(ErrorCode::GroupAuthorizationFailed) => Ok(false),
        _ => Err(unexpected(code)),
    }
}

fn random_name() -> Result<String> {
    Ok(format!("{:032x}", u128::from_le_bytes(highwater_os::seed().map_err(Error::failed)?)))
}

fn unexpected(code: i16) -> Error {
    Error::unavailable(format_args!("the broker has responded with the error code {code}"))
}
