//! The cluster's own certificates, for listeners to which the operator has given no keystore.
//!
//! Clients trust the cluster's *authority*, whose key every node has: each node signs its own certificates with it, and renews them
//! without asking anybody. Nodes therefore do not trust each other by it. Each has a key of its own, and the metadata have the *roster*
//! of these keys.
//!
//! Invariants:
//! * A node's private key never leaves its machine.
//! * A key counts as a node's if it is on the roster, or if it was admitted after the roster that this node has: its certificate is then
//!   signed by the node that has let it in, and carries the roster's version of that moment (`roster`). So a node that was away accepts
//!   those that have joined meanwhile, and a key that has left the roster does not come back, whatever its owner signs.
//! * A machine gets on the roster only by the secret of an invitation, once. It shows the secret only to the node whose key its token
//!   names (`join`, `admission`).
//! * No clock decides who is a node, so no expiry can part a cluster.
//! * A file is replaced whole, and `node.pem` is written after all that it needs (`files`).
//!
//! Deliberately absent: revocation towards clients, which check none. Whoever has had a node's directory has the authority's key,
//! until an operator replaces the authority.

mod admission;
mod authority;
mod door;
mod files;
mod identity;
mod join;
mod roster;

use std::io;
use std::path::PathBuf;

use highwater_client::tls::{StoreError, TlsError};
pub use highwater_environment::join_token::{MalformedToken, Token, TokenSecret};
use rcgen::KeyPair;

pub use self::admission::{Desk, NotAdmitted};
pub use self::authority::Authority;
pub use self::door::{Door, Pass, Visitor};
pub use self::files::Files;
pub use self::join::{JoinError, join};

/// SHA-256 of a public key or a secret.
type Hash = [u8; 32];

/// Why the cluster's own certificates cannot be had.
#[derive(Debug, thiserror::Error)]
pub enum OwnError {
    /// The operating system refuses.
    #[error("cannot {action} {}: {error}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// What the operating system said.
        error: io::Error,
    },
    /// A file is not what this version writes.
    #[error("{}: {error}", path.display())]
    Damaged {
        /// Which.
        path: PathBuf,
        /// What is wrong with it.
        error: StoreError,
    },
    /// A file is gone that every node has.
    #[error("{} is missing or damaged: copy it from another node of the cluster", .0.display())]
    Lost(PathBuf),
    /// A key or certificate cannot be made.
    #[error("cannot create a certificate: {0}")]
    Signing(#[from] rcgen::Error),
    /// The listener's keys leave nothing to speak.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// Every client has P-256, and each handshake signs with the key: the library's own choice, P-384, takes many times as long.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn hash(bytes: &[u8]) -> Hash {
    ring::digest::digest(&ring::digest::SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes")
}
