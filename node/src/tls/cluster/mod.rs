//! Cluster-managed certificates, for listeners without a configured keystore.
//!
//! Clients trust the cluster's CA, whose key every node has: each node signs and renews its own listener certificates
//! with it. Nodes therefore do not use the CA to trust each other. Each has its own key, and the metadata holds the
//! *roster* of these keys.
//!
//! Invariants:
//! * A node's private key never leaves its machine.
//! * A key is trusted if it is on the roster, or if it was admitted after the roster version that this node has. Its
//!   certificate is then signed by the admitting node, and carries the roster version of that moment (`roster`). So a
//!   node that was offline accepts nodes that joined meanwhile, and a revoked key stays revoked, whatever its owner
//!   signs.
//! * A node gets on the roster only with the secret of a token, once. It sends the secret only to the node whose key
//!   the token names (`join`, `admission`).
//! * Trust between nodes does not depend on clocks, so no expiry can partition a cluster.
//! * Files are replaced atomically, and `node.pem` is written after everything that it depends on (`files`).
//!
//! Deliberately absent: revocation for clients, which do not check it. Anyone who has had a node's data directory has
//! the CA key, until an operator replaces the CA.

mod admission;
mod authority;
mod files;
mod identity;
mod join;
mod roster;
mod verifier;

use std::io;
use std::path::PathBuf;

use highwater_client::tls::{StoreError, TlsError};
pub use highwater_join_token::{MalformedToken, Token, TokenSecret};
use rcgen::KeyPair;

pub use self::admission::{JoinHandler, NotAdmitted};
pub use self::authority::Authority;
pub use self::files::Files;
pub use self::join::{JoinError, join};
pub use self::verifier::{NodeVerifier, Peer};

/// SHA-256 of a public key or a secret.
type Hash = [u8; 32];

/// Why the cluster-managed certificates cannot be loaded or created.
#[derive(Debug, thiserror::Error)]
pub enum ManagedCertError {
    /// A system call fails.
    #[error("cannot {action} {}: {error}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// A file is not what this version writes.
    #[error("{}: {error}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: StoreError,
    },
    /// A file that every node must have is missing.
    #[error("{} is missing or damaged: copy it from another node of the cluster", .0.display())]
    Lost(PathBuf),
    /// A key or certificate cannot be created.
    #[error("cannot create a certificate: {0}")]
    Signing(#[from] rcgen::Error),
    /// The listener's `ssl.*` keys are invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// Every client has P-256, and each handshake signs with the key: the library's own choice, P-384, takes many times as
/// long.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn hash(bytes: &[u8]) -> Hash {
    ring::digest::digest(&ring::digest::SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes")
}
