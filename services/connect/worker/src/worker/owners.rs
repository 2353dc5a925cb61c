//! The requests that concern users: their permissions, and configurations that are checked and stored for them.

use std::net::IpAddr;
use std::sync::{Arc, Weak};

use highwater_connect_api::{AclOperation, Error, Need, Problem, Properties};
use highwater_security::Principal;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{CONNECTORS_MAX, Worker, creation};
use crate::owner::share;
use crate::recipe::Order;
use crate::store::{self, Entry, Store, Stores};
use crate::waiting::isolate;
use crate::{Host, Level, Ownership, Rejection, Scope, Target};

/// The part of [`CONNECTORS_MAX`] that only administrators can use.
const CONNECTORS_RESERVED: usize = CONNECTORS_MAX / 8;

/// A configuration that has been resolved and validated for its users.
pub struct Review {
    /// What is wrong with it.
    pub problems: Vec<Problem>,
    /// Whether a problem is a file or a secret that is not its owner's.
    pub exceeds_scope: bool,
    /// The permissions for the topics and the group that it names.
    pub needs: Vec<Need>,
    config: Properties,
    ownership: Option<Ownership>,
    scope: Scope,
}

/// The state on which a change was decided.
#[derive(Clone, Copy, Debug)]
pub enum Basis {
    /// The connector does not exist. It is to start in this state.
    Absent(Target),
    /// The connector has this [version](crate::ConnectorInfo::version).
    Version(i64),
}

impl Worker {
    /// What keeps connectors from getting owners, if anything. A new obstacle is logged.
    pub async fn obstacle_to_owners(&self) -> Result<Option<Error>, Error> {
        let obstacle = self.0.request_checker.obstacle().await?;
        let previous = self.0.obstacle_to_owners.replace(obstacle.clone());
        if let Some(why) = obstacle.as_ref().filter(|_| obstacle != previous) {
            let effect = "new connectors get no owner, only administrators manage them, and no revocation stops them";
            self.0.log(Level::Warn, None, format_args!("{effect}: {why}"));
        }
        Ok(obstacle)
    }

    /// Whether a user who calls from these addresses meets each of the needs.
    pub async fn verdicts(&self, user: &Principal, origins: &[IpAddr], needs: &[Need]) -> Result<Vec<bool>, Error> {
        self.0.request_checker.verdicts(user, origins, needs).await
    }

    /// What a user may do at the worker's address and not at its own: one of the needs, or an operation on some topic.
    pub async fn denied_by_address(
        &self,
        user: &Principal,
        origins: &[IpAddr],
        needs: &[Need],
        on_any_topic: &[AclOperation],
    ) -> Result<Option<Need>, Error> {
        self.0.request_checker.denied_by_address(user, origins, needs, on_any_topic).await
    }

    /// Whether there is a name for which a user may perform an operation on a connector.
    pub async fn allows_on_any_connector(
        &self,
        user: &Principal,
        origins: &[IpAddr],
        operation: AclOperation,
    ) -> Result<bool, Error> {
        let names = self.0.request_checker.granted_connectors(user).await?;
        let needs: Vec<_> = names.iter().map(|name| Need::connector(operation, name)).collect();
        Ok(self.verdicts(user, origins, &needs).await?.contains(&true))
    }

    /// Fails unless these users meet all the needs.
    pub async fn authorize(&self, ownership: &Ownership, needs: &[Need]) -> Result<(), Rejection> {
        let denial = self.0.request_checker.denial(ownership, needs).await.map_err(unverified)?;
        denial.map_or(Ok(()), |denial| Err(Rejection::Denied(ownership.explain(&denial))))
    }

    /// Waits until the user's earlier turns have ended, so that one user's many changes do not queue before another's.
    pub async fn take_turn(&self, user: &Principal) -> Result<OwnedMutexGuard<()>, Rejection> {
        let queue = {
            let mut turns = self.0.turns.borrow_mut();
            turns.retain(|_, queue| queue.strong_count() > 0);
            let queue = turns.get(user).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(user.clone(), Arc::downgrade(&queue));
            queue
        };
        Ok(self.in_time(async { Ok(Mutex::lock_owned(queue).await) }).await?)
    }

    /// Waits until this worker has read all configurations that other workers have stored.
    pub async fn catch_up(&self) -> Result<(), Rejection> {
        Ok(self.in_time(store::catch_up(&self.0, &[Store::Configs])).await?)
    }

    /// Resolves and validates a configuration as it would run for these users.
    pub async fn review(&self, config: Properties, ownership: Option<Ownership>) -> Result<Review, Rejection> {
        let order = self.scoped(self.0.order(&config, None), ownership.as_ref()).await?;
        let is_confined = order.scope.is_confined();
        let review = move |host: &dyn Host| {
            let needs = order.recipe(host).map(|recipe| recipe.needs()).unwrap_or_default();
            let secrets = order.secrets(host);
            let needs = needs.into_iter().map(|need| secrets.conceal(need)).collect();

            let problems = order.problems(host);
            let exceeds_scope = order.exceeds_scope(host, &problems);
            Review { problems, exceeds_scope, needs, config, ownership, scope: order.scope }
        };
        if !is_confined {
            return Ok(review(&*self.0.host));
        }

        // Compiling a user's patterns can take long, and this thread renews everybody's verdicts.
        Ok(self.in_time(isolate(&*self.0.host, "validation", async move |host| Ok(review(&*host)))).await?)
    }

    /// Stores a configuration with its ownership. Returns false, and changes nothing, if `basis` no longer holds.
    pub async fn store(&self, name: &str, review: &Review, basis: Basis) -> Result<bool, Rejection> {
        let Review { problems, config, ownership, scope, .. } = review;
        if !problems.is_empty() {
            return Err(Rejection::Invalid(problems.clone()));
        }

        let reserved = if scope.is_confined() { CONNECTORS_RESERVED } else { 0 };
        let decide = |stores: &Stores| {
            let entry = Entry::connector(name, config, ownership.as_ref());
            let entries = match (basis, stores.configs.connector(name)) {
                (Basis::Absent(initial), None) => {
                    vec![creation(stores, name, initial, CONNECTORS_MAX - reserved)?, entry]
                }
                (Basis::Version(version), Some(stored)) if stored.version == version => {
                    let is_same = stored.config == *config && stored.ownership == *ownership;
                    if is_same { Vec::new() } else { vec![entry] }
                }
                (Basis::Absent(_) | Basis::Version(_), _) => return Ok((Vec::new(), false)),
            };

            if let Some(Ownership { owner, .. }) = ownership.as_ref().filter(|_| scope.is_confined()) {
                share::check_tasks(&stores.configs, owner, name, config, self.0.settings.owner_tasks_max)
                    .map_err(Rejection::OverShare)?;
            }
            Ok((entries, true))
        };
        store::update(&self.0, decide).await
    }

    /// The order, limited to the scope that these users have now.
    pub(super) async fn scoped(&self, order: Order, ownership: Option<&Ownership>) -> Result<Order, Error> {
        let Some(ownership) = ownership else { return Ok(order) };
        Ok(order.within(&self.0.request_checker.scope(ownership).await.map_err(unverified)?, ownership))
    }
}

fn unverified(error: Error) -> Error {
    Error::unavailable(format_args!("The owner's permissions could not be checked: {error}"))
}
