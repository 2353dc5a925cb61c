//! The cluster's claim on its bucket.
//!
//! One shard stores the claim of a new generation, unless another cluster has the prefix, and then commits it. Every
//! shard looks for that claim before it writes. A broker with another bucket would otherwise upload where nobody else can
//! read, and all replicas would delete their segments.

use std::time::Duration;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::{Backoff, Host};
use crate::config::REMOTE_URL;
use crate::metadata::Image;
use crate::remote::names;
use crate::remote::store::{Operation, StoreClient, StoreId, StoreResult, StoreUser};

/// The state of the cluster's claim on its bucket, as one shard knows it.
pub(super) struct Claim {
    pub store: StoreClient<Step>,
    /// The generation that this shard has chosen. Retries keep it, so they leave no further claims.
    chosen: Option<u64>,
    is_stored: bool,
    is_verified: bool,
    backoff: Backoff,
}

/// The purpose of a request.
pub(super) enum Step {
    /// List the claims, to find another cluster's.
    Survey,
    Store,
    /// List the claims, to find that of this generation.
    Verify(u64),
}

impl Claim {
    pub fn new(timeout: Duration) -> Self {
        let store = StoreClient::new(StoreUser::Claim, timeout);
        Self { store, chosen: None, is_stored: false, is_verified: false, backoff: Backoff::default() }
    }

    pub fn reset(&mut self) {
        self.store.cancel_all();
        self.chosen = None;
        self.is_stored = false;
        self.is_verified = false;
    }

    pub fn is_verified(&self) -> bool {
        self.is_verified
    }

    /// The generation to commit.
    pub fn proposal(&self, image: &Image) -> Option<u64> {
        self.chosen.filter(|_| self.is_stored && image.bucket().generation == 0)
    }

    pub fn advance(&mut self, host: &Host<'_>) {
        if self.is_verified || self.store.in_progress() > 0 || !self.backoff.is_over(host.now.mono) {
            return;
        }
        let step = match host.image.bucket().generation {
            0 if self.is_stored || !host.acts_for_cluster() => return,
            0 => Step::Survey,
            generation => Step::Verify(generation),
        };
        // A bucket with many generations has more names than one listing.
        let after = host.image.bucket().generation.checked_sub(1).map(names::lease);
        self.store.submit(host.now.mono, step, Operation::List { prefix: names::CLAIMS.to_owned(), after });
    }

    /// Takes the result of a request, and fails with what the operator must know.
    pub fn handle_stored(
        &mut self,
        host: &Host<'_>,
        id: StoreId,
        result: StoreResult,
        random: &mut ChaCha12Rng,
    ) -> Result<(), String> {
        let Some((step, result)) = self.store.complete(host.now.mono, id, result) else { return Ok(()) };
        let outcome = result.map_err(|error| error.to_string()).and_then(|response| {
            let claims: Vec<_> = response.names.iter().filter_map(|name| names::parse_claim(name)).collect();
            match step {
                Step::Survey => self.claim(host, &claims, random)?,
                Step::Store => self.is_stored = true,
                Step::Verify(generation) => self.verify(&claims, generation)?,
            }
            Ok(())
        });
        outcome.inspect_err(|_| self.backoff.note_failure(host.now.mono))
    }

    fn claim(&mut self, host: &Host<'_>, claims: &[(u64, u64)], random: &mut ChaCha12Rng) -> Result<(), String> {
        let founder = host.image.founder().map_or(0, |founder| founder.0);
        if !claims.is_empty() && claims.iter().all(|(_, owner)| *owner != founder) {
            return Err(format!(
                "another cluster has claimed it; give this cluster its own prefix in {REMOTE_URL}, or continue the other \
                 one with `highwater cluster restore`"
            ));
        }

        let newest = claims.iter().map(|(generation, _)| *generation).fold(host.image.bucket().given_up, u64::max);
        let generation = *self.chosen.get_or_insert(names::next_generation(newest, host.now.wall, random.next_u64()));
        self.store.submit(host.now.mono, Step::Store, put(host.image, generation));
        Ok(())
    }

    fn verify(&mut self, claims: &[(u64, u64)], generation: u64) -> Result<(), String> {
        self.is_verified = claims.iter().any(|(claimed, _)| *claimed == generation);
        self.is_verified.then_some(()).ok_or_else(|| missing(generation))
    }
}

/// The request that stores the cluster's claim of a generation.
pub(super) fn put(image: &Image, generation: u64) -> Operation {
    let name = names::claim(generation, image.founder().map_or(0, |founder| founder.0));
    Operation::Put { name, parts: vec![image.cluster_id().to_owned().into()] }
}

/// The error for a store without that claim.
pub(super) fn missing(generation: u64) -> String {
    format!(
        "it lacks this cluster's claim {}{generation:016x}-*; {REMOTE_URL} must name the same store on every broker, and \
         a folder must be shared",
        names::CLAIMS
    )
}
