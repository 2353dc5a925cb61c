//! Tells a service whether one of its responses has reached the client.

#![allow(clippy::disallowed_types, reason = "the cell belongs to one response, and is no global")]

use std::fmt;
use std::sync::{Arc, OnceLock};

/// What the server knows about a response. The *client* is the peer of the connection, which may be a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The client's host has not acknowledged all of it yet.
    Pending,
    /// The client's host has acknowledged all of it, and nothing shows that the client has not read it.
    Received,
    /// The client has reset the connection, which it does if it closes without reading all. A few clients always do.
    Reset,
    /// A part of it has not reached the client, and never will.
    Lost,
}

/// A service puts a clone into a [`Response`](crate::Response), and asks for its [`Delivery`] later.
#[derive(Clone, Default)]
pub struct Receipt(Arc<OnceLock<Probe>>);

type Probe = Box<dyn Fn() -> Delivery + Send + Sync>;

impl Receipt {
    /// The state of the response now. It stays pending if the server never gets the response.
    pub fn delivery(&self) -> Delivery {
        self.0.get().map_or(Delivery::Pending, |probe| probe())
    }

    /// Sets the server's source of that state, unless there is one.
    pub fn attach(&self, probe: impl Fn() -> Delivery + Send + Sync + 'static) {
        self.0.get_or_init(|| Box::new(probe));
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").finish_non_exhaustive()
    }
}

impl PartialEq for Receipt {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Receipt {}
