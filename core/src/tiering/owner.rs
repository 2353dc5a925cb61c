//! Proves that this cluster owns its generation, by renewing its [lease](crate::remote::lease). One shard does that.
//!
//! A renewal has these steps:
//! 1. Read the lease. If it or a restore point is ahead of the metadata, this cluster is a stale copy of another, and
//!    gives the generation up.
//! 2. Commit the next sequence number with a random token.
//! 3. Read the other leases, and store the claim again if it is lost.
//! 4. Swap the lease. Of two copies of a cluster, only one succeeds. If another copy of this data directory has written
//!    it, give the generation up instead, but keep the role.
//! 5. Commit that garbage from before step 2 may be deleted, unless another cluster reads this generation.

use std::time::Duration;

use bytes::Bytes;
use highwater_wire::describe_log_dirs::RemoteStatus;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::neighbours::Neighbours;
use super::{Host, TICK, claim};
use crate::event::{Event, TieringEvent};
use crate::metadata::record::Id;
use crate::metadata::remote::{Bucket, Ownership, OwnershipChange, PointId, Role};
use crate::planted::{self, Bug};
use crate::remote::framing::Framed as _;
use crate::remote::lease::{DataDirectory, Lease, Leases};
use crate::remote::names;
use crate::remote::store::{
    NAMES_MAX, Operation, StoreClient, StoreError, StoreId, StoreResponse, StoreResult, StoreUser,
};
use crate::time::Instant;

/// The longest pause after a failed renewal.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The renewals of the lease.
pub(super) struct Owner {
    pub store: StoreClient<(Step, Renewal)>,
    pub neighbours: Neighbours,
    pub proof: Proof,
    /// When this shard began to act for the cluster, if it does.
    since: Option<Instant>,
    due: Instant,
    /// The change that the image does not show yet, and the renewal that waits for it.
    committing: Option<(OwnershipChange, Option<Renewal>)>,
    is_unconditional: bool,
}

/// The outcome of this shard's last renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    Pending,
    Given,
    Failed(String),
}

/// The purpose of a request.
#[derive(Clone, Copy)]
pub(super) enum Step {
    ReadOwn,
    FindLaterPoints,
    ListLeases,
    /// Look for any object of the generation, which shows that a bucket without the claim is the right one.
    FindObjects,
    StoreClaim,
    ReadOther(u64),
    Swap,
}

/// A renewal in progress.
#[derive(Default)]
pub(super) struct Renewal {
    began: Instant,
    /// The object that it replaces, and the lease in it unless it is corrupt.
    object: Option<Bytes>,
    stored: Option<Lease>,
    ownership: Ownership,
    /// Whether it has drawn its token. One that it has found in the metadata may be known to a copy too.
    is_unique: bool,
    has_claim: bool,
    unread: Vec<u64>,
    others: Leases,
}

/// Inputs.
impl Owner {
    pub fn new(timeout: Duration) -> Self {
        Self {
            store: StoreClient::new(StoreUser::Lease, timeout),
            neighbours: Neighbours::default(),
            proof: Proof::Pending,
            since: None,
            due: Instant::default(),
            committing: None,
            is_unconditional: false,
        }
    }

    pub fn reset(&mut self) {
        self.store.cancel_all();
        self.neighbours = Neighbours::default();
        self.proof = Proof::Pending;
        self.since = None;
        self.due = Instant::default();
        self.committing = None;
        self.is_unconditional = false;
    }

    pub fn proposal(&self) -> Option<OwnershipChange> {
        self.committing.as_ref().map(|(change, _)| *change)
    }

    pub fn advance(&mut self, host: &Host<'_>) {
        let bucket = host.image.bucket();
        if !host.acts_for_cluster() || bucket.generation == 0 {
            return self.reset();
        }
        let now = host.now.mono;
        self.since.get_or_insert(now);

        let decided = self.committing.take_if(|(change, _)| change.applied_to(bucket).is_none());
        if let Some((_, Some(renewal))) = decided.filter(|(change, _)| change.after == Some(bucket.ownership)) {
            self.list_leases(host, renewal, None);
        }

        if self.due <= now && self.committing.is_none() && self.store.in_progress() == 0 {
            self.due = now + Lease::interval(&host.config.remote);
            let read = Operation::Get { name: names::lease(bucket.generation), range: None };
            self.store.submit(now, (Step::ReadOwn, Renewal { began: now, ..Renewal::default() }), read);
        }
    }

    /// Takes the result of a request, and fails with what the operator must know.
    pub fn handle_stored(
        &mut self,
        host: &mut Host<'_>,
        id: StoreId,
        result: StoreResult,
        random: &mut ChaCha12Rng,
    ) -> Result<(), String> {
        let Some(((step, renewal), result)) = self.store.complete(host.now.mono, id, result) else { return Ok(()) };
        let outcome = match (step, result) {
            (Step::ReadOwn, Err(StoreError::NotFound)) => {
                self.find_later_points(host, renewal);
                Ok(())
            }
            // The next read shows who has written: a copy, an operator, or an earlier attempt of this request.
            (Step::Swap, Err(StoreError::Conflict)) => {
                self.proof = Proof::Pending;
                self.due = host.now.mono + TICK;
                Ok(())
            }
            (_, Ok(response)) => self.handle_response(host, step, renewal, response, random),
            (_, Err(error)) => Err(error.to_string()),
        };

        if let Err(reason) = &outcome {
            self.proof = Proof::Failed(reason.clone());
            self.due = self.due.min(host.now.mono + RETRY_PAUSE_MAX);
        }
        outcome
    }

    pub fn add_status(&self, bucket: Bucket, status: &mut RemoteStatus) {
        if self.since.is_some() {
            self.neighbours.add_status(bucket, status);
        }
        if self.is_unconditional {
            let warning = "the store has no conditional writes, so a copy of this cluster is noticed only at the next \
                 renewal of its lease";
            status.warnings.push(warning.to_owned());
        }
    }
}

/// The steps of a renewal.
impl Owner {
    fn handle_response(
        &mut self,
        host: &mut Host<'_>,
        step: Step,
        mut renewal: Renewal,
        response: StoreResponse,
        random: &mut ChaCha12Rng,
    ) -> Result<(), String> {
        let generation = host.image.bucket().generation;
        match step {
            Step::ReadOwn => {
                renewal.stored = Lease::from_bytes(&response.body).ok();
                renewal.object = Some(response.body);
                match self.proof {
                    Proof::Given => self.judge(host, renewal, &[], random),
                    Proof::Pending | Proof::Failed(_) => self.find_later_points(host, renewal),
                }
            }
            Step::FindLaterPoints => self.judge(host, renewal, &response.names, random),
            Step::ListLeases => self.handle_listed(host, renewal, response.names),
            Step::FindObjects if response.names.is_empty() && renewal.object.is_none() => {
                return Err(claim::missing(generation));
            }
            Step::FindObjects => {
                self.store.submit(host.now.mono, (Step::StoreClaim, renewal), claim::put(host.image, generation));
            }
            Step::StoreClaim => {
                host.out.events.push(Event::Tiering(TieringEvent::ClaimLost));
                self.read_next(host, renewal);
            }
            Step::ReadOther(other) => {
                let lease = match Lease::from_bytes(&response.body) {
                    Ok(lease) => lease,
                    // The rank of a new lease depends on all others.
                    Err(error) if renewal.stored.is_none() => {
                        return Err(format!("{}: {error}; delete it if that persists", names::lease(other)));
                    }
                    Err(_) => self.neighbours.instead_of_corrupt(other),
                };
                renewal.others.0.insert(other, lease);
                self.read_next(host, renewal);
            }
            Step::Swap => {
                self.is_unconditional = response.is_unconditional;
                self.finish(host, &renewal);
            }
        }
        Ok(())
    }

    fn find_later_points(&mut self, host: &Host<'_>, renewal: Renewal) {
        let bucket = host.image.bucket();
        let after = Some(names::point(PointId { generation: bucket.generation, number: bucket.attempt }));
        let list = Operation::List { prefix: names::cuts_prefix(bucket.generation), after };
        self.store.submit(host.now.mono, (Step::FindLaterPoints, renewal), list);
    }

    /// Compares the lease and the names of `points` with the metadata.
    fn judge(&mut self, host: &Host<'_>, mut renewal: Renewal, points: &[String], random: &mut ChaCha12Rng) {
        let before = host.image.bucket();
        let known = before.ownership;
        let (sequence, token) = renewal.stored.as_ref().map_or((0, 0), |lease| (lease.sequence, lease.token));
        let is_current = sequence == known.sequence && token == known.token;

        let has_later_point =
            points.iter().any(|name| names::point_number(before.generation, name) > Some(before.attempt));
        let is_stale = has_later_point || sequence >= known.sequence && !is_current;
        // A promoted drill has had the key before, and keeps its generation.
        let had_key = renewal.stored.as_ref().is_some_and(|lease| lease.is_declared_drill);
        let is_declared_copy =
            host.config.remote.is_drill && !had_key && matches!(known.role(), Role::Candidate | Role::Production);
        if is_declared_copy || is_stale && !planted::is(Bug::BucketStaleCopyOwns) {
            self.proof = Proof::Pending;
            self.committing = Some((OwnershipChange::give_up(before, Role::Displaced), None));
            return;
        }

        // If this is the copy of a running cluster, the original must get to renew first.
        let interval = Lease::interval(&host.config.remote);
        let first_turn = self.since.unwrap_or(host.now.mono) + interval * 3 / 2 + TICK;
        if known.sequence > 0 && self.neighbours.leases.0.is_empty() && host.now.mono < first_turn {
            self.due = first_turn;
            return;
        }

        // An unfinished renewal is repeated. With new numbers, a copy whose writes fail would get ahead of the original.
        if !is_current {
            return self.list_leases(host, Renewal { ownership: known, ..renewal }, None);
        }
        renewal.ownership = Ownership { sequence: known.sequence + 1, token: random.next_u64(), ..known };
        renewal.is_unique = true;
        self.committing = Some((OwnershipChange::update(before, renewal.ownership), Some(renewal)));
    }

    fn list_leases(&mut self, host: &Host<'_>, renewal: Renewal, after: Option<String>) {
        let list = Operation::List { prefix: names::CLAIMS.to_owned(), after };
        self.store.submit(host.now.mono, (Step::ListLeases, renewal), list);
    }

    fn handle_listed(&mut self, host: &Host<'_>, mut renewal: Renewal, mut listed: Vec<String>) {
        let own = host.image.bucket().generation;
        renewal.has_claim |=
            listed.iter().filter_map(|name| names::parse_claim(name)).any(|(claimed, _)| claimed == own);
        for other in listed.iter().filter_map(|name| names::parse_lease(name)).filter(|other| *other != own) {
            match self.neighbours.leases.0.get(&other).filter(|lease| lease.role() == Role::Pruned) {
                Some(unchanging) => drop(renewal.others.0.insert(other, unchanging.clone())),
                None => renewal.unread.push(other),
            }
        }

        if listed.len() >= NAMES_MAX {
            self.list_leases(host, renewal, listed.pop());
        } else if renewal.has_claim {
            self.read_next(host, renewal);
        } else {
            let list = Operation::List { prefix: names::generation_prefix(own), after: None };
            self.store.submit(host.now.mono, (Step::FindObjects, renewal), list);
        }
    }

    fn read_next(&mut self, host: &Host<'_>, mut renewal: Renewal) {
        let Some(other) = renewal.unread.pop() else { return self.swap(host, renewal) };
        let read = Operation::Get { name: names::lease(other), range: None };
        self.store.submit(host.now.mono, (Step::ReadOther(other), renewal), read);
    }

    fn swap(&mut self, host: &Host<'_>, mut renewal: Renewal) {
        let own = host.image.bucket().generation;
        let mut leases = std::mem::take(&mut renewal.others);
        let first_role = if host.config.remote.is_drill { Role::Drill } else { renewal.ownership.role() };
        let previous = renewal.stored.take().unwrap_or_else(|| leases.newcomer(first_role));

        // A move cannot be told from a copy whose original will start again, and then needs its objects.
        let directory = data_directory(host);
        if directory.is_some_and(|directory| previous.is_from_copy_of(directory)) {
            leases.0.insert(own, previous);
            let role = leases.next_role(own, |_| true);
            self.proof = Proof::Pending;
            self.committing = Some((OwnershipChange::give_up(host.image.bucket(), role), None));
            return;
        }

        let Ownership { sequence, token, .. } = renewal.ownership;
        let renewed = Lease { sequence, token, directory, ..previous };
        leases.0.insert(own, renewed.extended(host.now.wall, &host.config.remote));
        self.neighbours.observe(renewal.began, host.now, leases);

        let role = self.neighbours.leases.next_role(own, |other| self.neighbours.is_running(other));
        let lease = self.neighbours.leases.0.get_mut(&own).expect("it was just inserted");
        lease.set_role(role);
        let swap = Operation::Swap { name: names::lease(own), expected: renewal.object.take(), body: lease.to_bytes() };
        self.store.submit(host.now.mono, (Step::Swap, renewal), swap);
    }

    fn finish(&mut self, host: &mut Host<'_>, renewal: &Renewal) {
        let before = host.image.bucket();
        if !renewal.is_unique || before.ownership != renewal.ownership {
            self.due = host.now.mono;
            return;
        }
        self.proof = Proof::Given;

        let generation = before.generation;
        let mut after = Ownership { role: self.neighbours.leases.0[&generation].role, ..before.ownership };
        if after.role != before.ownership.role {
            let is_production = self.neighbours.leases.production() == Some(generation);
            let event = if is_production { TieringEvent::IsProduction } else { TieringEvent::IsDrill };
            host.out.events.push(Event::Tiering(event(generation)));
        }
        if self.neighbours.readers(generation).next().is_none() {
            after.cleared = after.sequence;
        }
        if after != before.ownership {
            self.committing = Some((OwnershipChange::update(before, after), None));
        }
    }
}

fn data_directory(host: &Host<'_>) -> Option<DataDirectory> {
    let config = host.image.broker_config();
    let id = Id::new(host.image.broker(config.node_id)?.directory_id);
    Some(DataDirectory { id, created_ns: config.directory_created_ns? })
}
