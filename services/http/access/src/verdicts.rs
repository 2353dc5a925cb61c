//! The permissions of one caller that the brokers have lately decided.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most verdicts of one caller. The brokers are asked for any further one each time.
const VERDICTS_MAX: usize = 1024;

/// By the service's name for a permission, and the addresses of the request.
type Verdicts = BTreeMap<(String, Vec<IpAddr>), bool>;

/// One caller's verdicts. Its clones are the same cache.
#[derive(Clone, Default)]
pub struct VerdictCache(Arc<Mutex<Verdicts>>);

impl VerdictCache {
    /// Whether the caller has a permission at these addresses, if that is known.
    pub fn find(&self, permission: &str, origins: &[IpAddr]) -> Option<bool> {
        self.lock().get(&(permission.to_owned(), origins.to_vec())).copied()
    }

    /// Keeps a verdict.
    pub fn insert(&self, permission: String, origins: &[IpAddr], is_allowed: bool) {
        let mut verdicts = self.lock();
        if verdicts.len() < VERDICTS_MAX {
            verdicts.insert((permission, origins.to_vec()), is_allowed);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Verdicts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
