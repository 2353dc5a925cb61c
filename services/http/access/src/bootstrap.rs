//! The order in which short-lived sessions try the bootstrap servers.
//!
//! A new session knows nothing of earlier failures, so each would wait for a first server whose machine is off.

use std::sync::{Arc, Mutex, PoisonError};

use highwater_base::Address;

/// The bootstrap servers, with the one that has failed most recently at the end. Its clones share the order.
#[derive(Clone, Debug)]
pub struct BootstrapOrder(Arc<Mutex<Vec<Address>>>);

impl BootstrapOrder {
    pub(crate) fn new(servers: Vec<Address>) -> Self {
        Self(Arc::new(Mutex::new(servers)))
    }

    /// Puts a client's servers in this order. Unknown ones come first.
    pub fn sort(&self, servers: &mut [Address]) {
        let order = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        servers.sort_by_key(|server| order.iter().position(|known| known == server));
    }

    pub(crate) fn first(&self) -> Option<Address> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).first().cloned()
    }

    /// Moves a server to the end.
    pub(crate) fn demote(&self, failed: &Address) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).sort_by_key(|server| server == failed);
    }
}
