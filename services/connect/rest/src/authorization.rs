//! Decides who may see and manage a connector.
//!
//! An *administrator* has `AlterConfigs` on the cluster, and a *viewer* has `DescribeConfigs`. Any other user needs an
//! ACL on the connector's name, which counts only while the worker can keep connectors within their owners' permissions.
//!
//! Invariant: a user without an ACL on a name gets the same response whether or not the connector exists.

use highwater_connect_api::{AclOperation, Need, Properties, ResourceType};
use highwater_connect_worker::{Ownership, Rejection};
use highwater_security::Principal;
use highwater_security::acl::reserved::AUDIT_TOPIC;

use crate::Permission;
use crate::call::Call;
use crate::failure::Failure;
use crate::permissions::needed_for;

/// What a route does to connectors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    View,
    Manage,
}

/// What a route acts on.
#[derive(Clone, Copy)]
pub(crate) enum Subject {
    /// The connector in its path.
    Named,
    /// No particular connector, so that an ACL on any name is enough.
    Any,
    /// The worker, or something else that no ACL on a name permits.
    Worker,
}

impl Action {
    fn on_cluster(self) -> Permission {
        match self {
            Self::View => Permission::DescribeClusterConfigs,
            Self::Manage => Permission::AlterClusterConfigs,
        }
    }

    fn on_name(self) -> AclOperation {
        match self {
            Self::View => AclOperation::Describe,
            Self::Manage => AclOperation::Alter,
        }
    }
}

impl Call<'_> {
    pub async fn admit(&self, action: Action, subject: Subject) -> Result<(), Failure> {
        match subject {
            Subject::Named => self.admit_to(action, self.connector()).await,
            Subject::Worker => self.require([&action.on_cluster()]).await,
            Subject::Any => {
                let Some(user) = self.user_in_need_of_acl(action).await? else { return Ok(()) };
                let is_allowed = self.worker.allows_on_any_connector(user, self.caller.origins, action.on_name()).await;
                if is_allowed.map_err(Failure::unchecked)? {
                    return Ok(());
                }
                Err(Failure::lacks(format_args!("{} on a connector, or {}", action.on_name(), action.on_cluster())))
            }
        }
    }

    /// Fails unless the caller may view or manage the connector of this name, which need not exist.
    pub async fn admit_to(&self, action: Action, name: &str) -> Result<(), Failure> {
        let Some(user) = self.user_in_need_of_acl(action).await? else { return Ok(()) };
        let need = [Need::connector(action.on_name(), name)];
        if self.worker.verdicts(user, self.caller.origins, &need).await.map_err(Failure::unchecked)? != [true] {
            return Err(Failure::lacks(format_args!("{}, or {}", need[0], action.on_cluster())));
        }
        Ok(())
    }

    /// Fails if the connector in the path has no owner, and the caller is no administrator.
    pub async fn protect_ownerless(&self) -> Result<(), Failure> {
        if self.is_administrator().await? {
            return Ok(());
        }
        if self.worker.info(self.connector()).is_err() {
            self.worker.catch_up().await?;
        }
        self.worker.info(self.connector())?.ownership.map(drop).ok_or_else(ownerless)
    }

    /// The connectors that the caller may view.
    pub async fn visible_connectors(&self) -> Result<Vec<String>, Failure> {
        let Some(user) = self.user_in_need_of_acl(Action::View).await? else { return Ok(self.worker.connectors()) };
        let names = self.worker.connectors();
        let needs: Vec<_> = names.iter().map(|name| Need::connector(AclOperation::Describe, name)).collect();
        let verdicts = self.worker.verdicts(user, self.caller.origins, &needs).await.map_err(Failure::unchecked)?;
        Ok(names.into_iter().zip(verdicts).filter(|(_, is_visible)| *is_visible).map(|(name, _)| name).collect())
    }

    /// Fails unless the caller and the connector's users may use what a configuration can use. `needs` are for the
    /// topics and the group that it names once it is resolved.
    pub async fn authorize_use(
        &self,
        config: &Properties,
        ownership: Option<&Ownership>,
        needs: &[Need],
    ) -> Result<(), Failure> {
        if !ownership.is_some_and(|ownership| self.is_owner(ownership)) {
            if self.is_administrator().await? {
                self.authorize_in_advance(config, needs).await?;
            } else {
                self.worker.authorize(&Ownership::of(self.caller.principal.clone()), needs).await?;
            }
        }

        if let Some(ownership) = ownership {
            self.worker.authorize(ownership, needs).await?;
            self.authorize_address(config, needs).await?;
        }
        Ok(())
    }

    /// A connector runs at the worker's address, so it must not do for the caller what an ACL denies at the caller's.
    async fn authorize_address(&self, config: &Properties, needs: &[Need]) -> Result<(), Failure> {
        let possible = needed_for(self.worker.plugins(), config);
        let mut on_any_topic = Vec::new();
        on_any_topic.extend(possible.contains(&Permission::ReadAllTopics).then_some(AclOperation::Read));
        on_any_topic.extend(possible.contains(&Permission::WriteAllTopics).then_some(AclOperation::Write));

        let denied = self.worker.denied_by_address(self.caller.principal, self.caller.origins, needs, &on_any_topic);
        match denied.await.map_err(Failure::unchecked)? {
            Some(need) => Err(Failure::lacks(format_args!("{need} from this address, which the connector could use"))),
            None => Ok(()),
        }
    }

    /// The ownership of a connector that the caller creates.
    pub async fn new_ownership(&self) -> Result<Option<Ownership>, Failure> {
        if self.obstacle_to_owning().await?.is_none() {
            return Ok(Some(Ownership::of(self.caller.principal.clone())));
        }
        self.require([&Permission::AlterClusterConfigs]).await?;
        Ok(None)
    }

    pub fn is_owner(&self, ownership: &Ownership) -> bool {
        self.caller.is_identified && ownership.owner == *self.caller.principal
    }

    pub async fn is_administrator(&self) -> Result<bool, Failure> {
        self.allows(&Permission::AlterClusterConfigs).await
    }

    /// Checks a caller whose permissions do not apply while the connector runs, for all that it could ever use.
    async fn authorize_in_advance(&self, config: &Properties, needs: &[Need]) -> Result<(), Failure> {
        self.require(&needed_for(self.worker.plugins(), config)).await?;

        // A provider may supply a group, or the one topic that "all topics" leaves out.
        for need in needs {
            for name in &need.names {
                let permission = match need.kind {
                    ResourceType::Group => Permission::ReadGroup(name.clone()),
                    _ if name == AUDIT_TOPIC => Permission::ReadTopic(name.clone()),
                    _ => continue,
                };
                if !self.allows(&permission).await? {
                    return Err(Failure::lacks(need));
                }
            }
        }
        Ok(())
    }

    /// `None` if the caller's permissions on the cluster are enough. It fails if ACLs on names do not count.
    async fn user_in_need_of_acl(&self, action: Action) -> Result<Option<&Principal>, Failure> {
        let permission = action.on_cluster();
        if self.allows(&permission).await? {
            return Ok(None);
        }
        match self.obstacle_to_owning().await? {
            None => Ok(Some(self.caller.principal)),
            Some(why) => Err(Failure::lacks(format_args!("{permission}. ACLs on connectors do not count: {why}"))),
        }
    }

    async fn obstacle_to_owning(&self) -> Result<Option<String>, Failure> {
        if !self.caller.is_identified {
            return Ok(Some("the brokers do not identify callers".to_owned()));
        }
        Ok(self.worker.obstacle_to_owners().await.map_err(Rejection::Failed)?.map(|why| why.to_string()))
    }

    async fn require(&self, needed: impl IntoIterator<Item = &Permission>) -> Result<(), Failure> {
        for permission in needed {
            if !self.allows(permission).await? {
                return Err(Failure::lacks(permission));
            }
        }
        Ok(())
    }

    async fn allows(&self, permission: &Permission) -> Result<bool, Failure> {
        self.caller.permissions.allows(permission).await.map_err(Failure::unchecked)
    }
}

/// The failure for a user who is no administrator. Nothing limits a connector without an owner.
pub(crate) fn ownerless() -> Failure {
    Failure::lacks(format_args!("{}, because the connector has no owner", Permission::AlterClusterConfigs))
}
