//! The thread that checks the permissions of the queries' owners, and publishes its verdicts.
//!
//! It has its own runtime and connection, so that neither callers nor queries delay it. If it gets no response it
//! publishes nothing, and the last verdicts expire.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_audit::Outcome;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_http_access::Reporter;
use highwater_program::terminal::sanitize::one_line;
use highwater_sql_cluster::{Verdict, Verdicts};
use highwater_sql_engine::{Catalog, Error, Owner, PersistentQuery, Result};
use highwater_streams::internal::{Request, runtime};
use slog::{Logger, info, warn};
use tokio::sync::{mpsc, watch};

use super::Worker;
use crate::audit;
use crate::brokers::Identity;
use crate::permissions::{self, CheckError, Permissions};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long one broker may be silent. Others must get their turn before the verdicts expire.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A session outlives errors, since it knows which brokers to avoid. After this many in a row it is replaced.
const FAILURES_MAX: u64 = 10;
/// Each thread of queries waits for one inquiry at most.
const INQUIRIES_MAX: usize = 256;

/// The thread that checks the permissions of the queries' owners.
pub(super) struct Guard {
    pub identity: Identity,
    /// Whether callers authenticate, and so expect their queries to be checked.
    pub has_callers: bool,
    pub catalog: watch::Receiver<Option<Arc<Catalog>>>,
    pub rounds: watch::Sender<Round>,
    pub inquiries: mpsc::Receiver<Inquiry>,
    pub threads: Vec<mpsc::Sender<Request<Worker>>>,
    pub audit: Reporter,
    pub log: Logger,
}

/// The result of one check of all queries.
#[derive(Clone)]
pub(super) struct Round {
    pub asked_at: Instant,
    pub verdicts: Arc<Verdicts>,
    /// Why the owners were not checked.
    pub obstacle: Option<CheckError>,
}

/// Asks the guard about an owner, from a thread that cannot drive a connection while it waits.
#[derive(Clone)]
pub(crate) struct Inquirer(mpsc::Sender<Inquiry>);

pub(super) struct Inquiry {
    owner: Owner,
    wanted: Permissions,
    reply: std::sync::mpsc::Sender<Result<Permissions>>,
}

impl Guard {
    /// Starts the thread, which ends with those of the queries.
    pub fn start(self) -> std::io::Result<()> {
        let runtime = runtime().map_err(std::io::Error::other)?;
        std::thread::Builder::new().name("owners".to_owned()).spawn(move || runtime.block_on(self.run())).map(drop)
    }

    async fn run(mut self) {
        let mut session = None;
        let mut failures: u64 = 0;
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                changed = self.catalog.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                Some(Inquiry { owner, wanted, reply }) = self.inquiries.recv() => {
                    if let Some(session) = session.as_mut().filter(|_| failures == 0) {
                        _ = reply.send(permissions::granted_to(session, &owner, wanted).await);
                    }
                    continue;
                }
            }

            let outcome = self.renew(&mut session).await;
            if failures == 0
                && let Err(error) = &outcome
            {
                warn!(self.log, "{}; queries with owners are suspended if that lasts", one_line(&error.to_string()));
            }
            failures = if outcome.is_ok() { 0 } else { failures + 1 };
            if failures > 0 && failures.is_multiple_of(FAILURES_MAX) {
                session = None;
            }
        }
    }

    async fn renew(&self, kept: &mut Option<Session>) -> Result<(), CheckError> {
        let catalog = self.catalog.borrow().clone().unwrap_or_default();
        let mut round = Round::default();
        if !self.has_callers && owned_queries(&catalog).next().is_none() {
            self.publish(round);
            return Ok(());
        }

        let session = match kept {
            Some(session) => session,
            None => kept.insert(self.connect().await?),
        };
        let verdicts = match judge(session, &catalog).await {
            Ok(verdicts) => verdicts,
            Err(error @ (CheckError::Unavailable(_) | CheckError::Unauthenticated(_))) => return Err(error),
            Err(obstacle @ (CheckError::Unsupported | CheckError::NotPermitted(_))) => {
                self.unchecked_verdicts(&catalog, round.obstacle.insert(obstacle))
            }
        };

        round.verdicts = Arc::new(verdicts);
        self.publish(round);
        Ok(())
    }

    async fn connect(&self) -> Result<Session, CheckError> {
        let (mut config, connector) = self.identity.client().map_err(|error| CheckError::Unavailable(error.message))?;
        config.call_timeout = CALL_TIMEOUT;
        config.connect_timeout = BROKER_TIMEOUT;
        config.request_timeout = BROKER_TIMEOUT;

        // In looking for the controller, the session learns of the brokers that are no bootstrap servers.
        let mut session = Session::with_connector(&config, connector);
        _ = session.call(Target::Controller, admin::cluster::metadata()).await;
        Ok(session)
    }

    /// Denies every query if the server may not ask. Brokers that cannot tell leave the known denials.
    fn unchecked_verdicts(&self, catalog: &Catalog, obstacle: &CheckError) -> Verdicts {
        let refusal = matches!(obstacle, CheckError::NotPermitted(_)).then(|| obstacle.to_string());
        let last = self.rounds.borrow();
        let mut verdicts = Verdicts::new();
        for (query, _) in owned_queries(catalog) {
            let known = last.verdicts.get(&query.id).filter(|verdict| verdict.query.owner == query.owner);
            let denial = refusal.clone().or_else(|| known?.denial.clone());
            verdicts.insert(query.id.clone(), Verdict { query: Arc::clone(query), denial });
        }
        verdicts
    }

    fn publish(&self, round: Round) {
        let last = self.rounds.send_replace(round.clone());
        if round.obstacle != last.obstacle {
            match &round.obstacle {
                Some(why @ CheckError::NotPermitted(_)) => {
                    warn!(self.log, "queries with owners are suspended: {}", why)
                }
                Some(why) => warn!(self.log, "a query keeps running when its creator loses a permission: {}", why),
                None => info!(self.log, "the permissions of the queries' owners are checked again"),
            }
        }

        if round.verdicts != last.verdicts {
            self.record_changes(&last, &round);
            // A new query should not wait for its thread's next timeout.
            for thread in &self.threads {
                _ = thread.try_send(Box::new(|_| {}));
            }
        }
    }

    fn record_changes(&self, last: &Round, round: &Round) {
        for (id, Verdict { query, denial }) in round.verdicts.iter() {
            let Some(owner) = query.owner.as_ref().filter(|_| denial.as_deref() != last.denial(id)) else { continue };
            let record = match denial {
                Some(why) => audit::of_owner(owner, "RunQuery", Outcome::Denied).with_detail(why),
                None => audit::of_owner(owner, "RunQuery", Outcome::Succeeded),
            };
            self.audit.record(record.on("Query", id));
        }
    }
}

impl Round {
    /// Why a query must not run.
    pub fn denial(&self, query: &str) -> Option<&str> {
        self.verdicts.get(query)?.denial.as_deref()
    }
}

impl Default for Round {
    fn default() -> Self {
        Self { asked_at: Instant::now(), verdicts: Arc::default(), obstacle: None }
    }
}

impl Inquirer {
    pub(super) fn channel() -> (Self, mpsc::Receiver<Inquiry>) {
        let (sender, inquiries) = mpsc::channel(INQUIRIES_MAX);
        (Self(sender), inquiries)
    }

    /// As [`permissions::granted_to`].
    pub fn granted_to(&self, owner: &Owner, wanted: Permissions) -> Result<Permissions> {
        let (reply, response) = std::sync::mpsc::channel();
        _ = self.0.try_send(Inquiry { owner: owner.clone(), wanted, reply });
        response
            .recv_timeout(CALL_TIMEOUT)
            .map_err(|_| Error::new("cannot check the owner's permissions at present"))?
    }
}

/// Sends one request for each owner.
async fn judge(session: &mut Session, catalog: &Catalog) -> Result<Verdicts, CheckError> {
    permissions::require_privilege(session).await?;

    let mut by_owner = BTreeMap::<_, Vec<_>>::new();
    for (query, owner) in owned_queries(catalog) {
        by_owner.entry(owner).or_default().push(query);
    }

    let mut verdicts = Verdicts::new();
    for (owner, queries) in by_owner {
        let wanted = queries.iter().flat_map(|query| catalog.permissions_of(query)).collect();
        let granted = permissions::granted(session, Some(&owner.principal()), &wanted).await?;
        let is_deleted = granted.is_empty() && permissions::is_deleted(session, &owner.principal()).await?;

        for query in queries {
            let needed = catalog.permissions_of(query);
            let denial = needed.difference(&granted).next().map(|missing| match is_deleted {
                true => format!("its owner {owner} was deleted; transfer it with ALTER QUERY ... OWNER TO"),
                false => owner.lacks(missing).message,
            });
            verdicts.insert(query.id.clone(), Verdict { query: Arc::clone(query), denial });
        }
    }
    Ok(verdicts)
}

/// The queries that need a verdict, with their owners.
fn owned_queries(catalog: &Catalog) -> impl Iterator<Item = (&Arc<PersistentQuery>, &Owner)> {
    let wanted = catalog.queries.values().filter(|query| !query.is_paused);
    wanted.filter_map(|query| Some((query, query.owner.as_ref()?)))
}
