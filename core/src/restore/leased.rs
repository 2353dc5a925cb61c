//! The store of a restore in progress, whose lease keeps a running original from deleting what the restore reads.

use std::time::Duration;

use super::{RestoreError, Store, bucket};
use crate::config::RemoteConfig;
use crate::metadata::remote::PointId;
use crate::remote::framing::Framed as _;
use crate::remote::lease::Lease;
use crate::remote::names;
use crate::remote::store::{BlockingStore, Operation, StoreResult};
use crate::time::WallMs;

/// A store that renews a lease between its requests. Nobody else writes that lease before the generation is claimed.
pub(super) struct LeasedStore<'a, 'b> {
    store: &'a mut Store<'b>,
    config: RemoteConfig,
    generation: u64,
    point: PointId,
    lease: Option<Lease>,
}

impl<'a, 'b> LeasedStore<'a, 'b> {
    pub fn new(store: &'a mut Store<'b>, config: RemoteConfig, generation: u64, point: PointId) -> Self {
        Self { store, config, generation, point, lease: None }
    }

    /// Stores a lease, and keeps it valid.
    pub fn set_lease(&mut self, lease: Lease) -> Result<(), RestoreError> {
        let lease = Lease { point: Some(self.point), ..lease }.extended(self.now(), &self.config);
        bucket::put(self.store, names::lease(self.generation), self.lease.insert(lease).to_bytes())
    }
}

impl BlockingStore for LeasedStore<'_, '_> {
    fn execute_all(&mut self, operations: Vec<Operation>) -> Vec<StoreResult> {
        let now = self.now();
        if let Some(lease) = self.lease.take_if(|lease| now.0.abs_diff(lease.renewed_ms) >= lease.interval_ms)
            && let Err(RestoreError::Store { error, .. }) = self.set_lease(lease)
        {
            return vec![Err(error)];
        }
        self.store.execute_all(operations)
    }

    fn now(&self) -> WallMs {
        self.store.now()
    }

    fn sleep(&mut self, duration: Duration) {
        self.store.sleep(duration);
    }
}
