//! Revocation of the peers of open connections. A handshake checks a peer only once, and a connection may stay open for
//! months.

use std::cell::Cell;
use std::fmt::Debug;
use std::sync::Arc;

use rustls::Side;
use rustls::pki_types::{CertificateDer, UnixTime};

/// Decides whether a peer that passed a handshake has been revoked since.
pub trait Revocations: Debug + Send + Sync {
    /// Changes whenever the result of [`is_revoked`](Self::is_revoked) may change.
    fn version(&self) -> u64;

    /// Whether the peer's connections must be closed.
    fn is_revoked(&self, peer: &VerifiedPeer) -> bool;
}

/// What a peer presented in its handshake.
#[derive(Debug)]
#[non_exhaustive]
pub struct VerifiedPeer {
    /// Its certificate, followed by those of the issuers.
    pub chain: Vec<CertificateDer<'static>>,
    /// Its role in the handshake.
    pub side: Side,
    /// The time of the handshake. A certificate that has expired since is not revoked.
    pub verified_at: UnixTime,
}

/// Checks the peer of one connection again after each change of the revocations.
#[derive(Debug)]
pub struct RevocationCheck {
    revocations: Arc<dyn Revocations>,
    peer: VerifiedPeer,
    /// The last version that the peer passed. `None` at first, since the handshake may have used an older one.
    passed: Cell<Option<u64>>,
}

impl RevocationCheck {
    /// The check for a peer that has just completed its handshake.
    pub fn new(revocations: Arc<dyn Revocations>, chain: &[CertificateDer<'static>], side: Side) -> Self {
        let peer = VerifiedPeer { chain: chain.to_vec(), side, verified_at: UnixTime::now() };
        Self { revocations, peer, passed: Cell::new(None) }
    }

    /// Whether the connection must be closed. Cheap unless the revocations have changed.
    pub fn is_revoked(&self) -> bool {
        let version = Some(self.revocations.version());
        if self.passed.get() != version && self.revocations.is_revoked(&self.peer) {
            return true;
        }
        self.passed.set(version);
        false
    }
}
