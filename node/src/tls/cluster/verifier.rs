//! The TLS verifier for inter-node connections.
//!
//! A handshake succeeds for a node of the cluster, and for a peer whose certificate marks it as an applicant.
//! [`NodeVerifier::identify`] tells the two apart, and an applicant never reaches the core.

use std::sync::Arc;

use highwater_client::tls::{self, Current, Revocations, Summary, TlsError, TrustPolicy, VerifiedPeer, Verifier};
use highwater_core::config::TlsConfig;
use highwater_core::ids::BrokerId;
use highwater_core::metadata;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, Error, OtherError, ServerConfig};

use super::files::ROSTER;
use super::identity::{APPLICANT, Identity};
use super::roster::{Roster, UntrustedChain};
use super::{Files, Hash, ManagedCertError, hash};

/// A node's own key, and the roster of keys that it accepts.
#[derive(Debug)]
pub struct NodeVerifier {
    pub(super) identity: Identity,
    roster: Current<Roster>,
}

/// The peer of a completed handshake.
#[derive(Debug)]
pub enum Peer {
    /// A node of the cluster.
    Node,
    /// A node that wants to join, with the public key that it has proven.
    Applicant(Vec<u8>),
}

impl NodeVerifier {
    /// Reads the node's key and roster. A node without a key creates one, as the first node of its cluster.
    ///
    /// # Errors
    /// A file cannot be read or written, or is damaged.
    pub fn open(files: &Files, node: BrokerId) -> Result<Arc<Self>, ManagedCertError> {
        if !files.has_node() {
            files.write(ROSTER, &Roster::default().to_text())?;
            Identity::first(node)?.write(files)?;
        }
        let roster =
            Roster::parse(&files.require(ROSTER)?).ok_or_else(|| ManagedCertError::Lost(files.path(ROSTER)))?;
        Ok(Self::new(Identity::read(files)?, roster))
    }

    pub(super) fn new(identity: Identity, roster: Roster) -> Arc<Self> {
        Arc::new(Self { identity, roster: Current::new(roster) })
    }

    /// The TLS configuration of the inter-node listener.
    ///
    /// # Errors
    /// No cipher suite is enabled.
    pub fn server_config(self: &Arc<Self>, config: &TlsConfig) -> Result<ServerConfig, TlsError> {
        tls::server_config(&newest_only(config), self.identity.shown().clone(), Verifier::new(Arc::clone(self)))
    }

    /// The TLS configuration for connections to other nodes.
    ///
    /// # Errors
    /// No cipher suite is enabled.
    pub fn client_config(self: &Arc<Self>, config: &TlsConfig) -> Result<ClientConfig, TlsError> {
        let own = Some(self.identity.shown().clone());
        tls::client_config_with(&newest_only(config), own, Verifier::new(Arc::clone(self)))
    }

    /// Identifies the peer that presented this chain; `None` if its key has since left the roster.
    pub fn identify(&self, chain: &[CertificateDer<'static>]) -> Option<Peer> {
        if let Some(public_key) = applicant_key(chain.first()?) {
            return Some(Peer::Applicant(public_key));
        }
        self.check(chain).ok().map(|()| Peer::Node)
    }

    /// Adopts the roster from the metadata, unless it is older than the one that the node was admitted with.
    pub fn follow(&self, roster: &metadata::Roster) {
        let roster = Roster::new(roster.version, roster.nodes.iter().map(|node| &node.key_hash));
        if roster.version > self.roster.read().version {
            self.roster.replace(roster);
        }
    }

    /// Whether the cluster has this node's key.
    pub fn is_listed(&self) -> bool {
        self.roster.read().keys.contains(&self.identity.key_hash())
    }

    /// Saves the roster, so that an unregistered node is rejected from the very start of the next run.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, files: &Files) -> Result<(), ManagedCertError> {
        files.write(ROSTER, &self.roster.read().to_text())
    }

    /// The first node must reach itself before any roster has its key.
    fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), UntrustedChain> {
        let is_own = chain.first().and_then(|own| key_hash(own)) == Some(self.identity.key_hash());
        if is_own { Ok(()) } else { self.roster.read().check(chain) }
    }

    fn verify(&self, own: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> Result<(), Error> {
        let chain: Vec<_> = [own].into_iter().chain(issuers).map(|der| CertificateDer::from(der.as_ref())).collect();
        self.check(&chain).map_err(|untrusted| CertificateError::Other(OtherError(Arc::new(untrusted))).into())
    }
}

impl TrustPolicy for NodeVerifier {
    fn verify_server(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: UnixTime,
    ) -> Result<(), Error> {
        self.verify(own, issuers)
    }

    fn verify_client(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<(), Error> {
        if applicant_key(own).is_some() { Ok(()) } else { self.verify(own, issuers) }
    }
}

impl Revocations for NodeVerifier {
    fn version(&self) -> u64 {
        self.roster.read().version
    }

    fn is_revoked(&self, peer: &VerifiedPeer) -> bool {
        self.check(&peer.chain).is_err()
    }
}

/// Allows only TLS 1.3. A node's key also signs certificates, and in TLS 1.2 it would sign bytes whose prefix the peer
/// chooses.
fn newest_only(config: &TlsConfig) -> TlsConfig {
    TlsConfig { versions: vec!["TLSv1.3".to_owned()], cipher_suites: Vec::new(), ..config.clone() }
}

fn applicant_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let summary = Summary::of(certificate)?;
    (summary.subject.strip_prefix("CN=") == Some(APPLICANT)).then_some(summary.public_key)
}

fn key_hash(certificate: &CertificateDer<'_>) -> Option<Hash> {
    Summary::of(certificate).map(|summary| hash(&summary.public_key))
}
