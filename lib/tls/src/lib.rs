//! Builds rustls configurations from Kafka's `ssl.*` keys, for clients and for a broker's listeners.
//!
//! Invariants:
//! * Only TLS 1.2 and 1.3 are supported, with forward secrecy and authenticated ciphers: rustls has nothing else.
//! * No error contains a password or key material.
//!
//! Deliberately absent: session resumption (every connection is verified against the current truststore), OCSP, and
//! downloading CRLs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod certificate;
mod ec_key;
mod explain;
mod jks;
mod revocation;
mod store;
mod trust;
mod verifier;
mod version_1;

use std::sync::{Arc, PoisonError, RwLock};

use highwater_base::config::{ClientAuth, TlsConfig};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CipherSuite, ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

pub use self::certificate::Summary;
pub use self::explain::{error_in, explain};
pub use self::revocation::{RevocationCheck, Revocations, VerifiedPeer};
pub use self::store::{Contents, StoreError, certified_key};
pub use self::trust::Trust;
pub use self::verifier::{TrustPolicy, Verifier};

/// Why the `ssl.*` keys do not give a valid configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A keystore or truststore is invalid.
    #[error("{store}: {error}")]
    Store {
        /// The file, or the key whose value it is.
        store: String,
        /// What is wrong with it.
        error: StoreError,
    },
    /// Client certificates are requested, but no truststore is configured.
    #[error("no truststore is configured to verify client certificates: set ssl.truststore.location")]
    NoTruststore,
    /// No truststore is configured, and the system has no CA certificates.
    #[error("no system CA certificates were found: set ssl.truststore.location")]
    NoSystemTrust,
    /// No cipher suite is enabled.
    #[error("ssl.cipher.suites names no suite that is supported with ssl.enabled.protocols; supported suites: {0}")]
    NoSuite(String),
}

/// A value that many threads read and one occasionally replaces, such as a certificate. Readers keep the version that
/// they read.
#[derive(Debug)]
pub struct Current<T>(Arc<RwLock<Arc<T>>>);

impl<T> Current<T> {
    /// The first value.
    pub fn new(value: T) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(value))))
    }

    /// The newest value.
    pub fn read(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Makes `value` the newest, for every clone.
    pub fn replace(&self, value: T) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(value);
    }
}

impl<T> Clone for Current<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// The TLS configuration of a client. Without a truststore it trusts the system's CA certificates.
///
/// # Errors
/// A store is invalid, or no cipher suite is enabled.
pub fn client_config(config: &TlsConfig) -> Result<ClientConfig, TlsError> {
    let own = config.keystore.as_ref().map(certified_key).transpose()?;
    client_config_with(config, own, server_verifier(config)?)
}

/// Like [`client_config`], with the given certificate and server verifier.
///
/// # Errors
/// No cipher suite is enabled.
pub fn client_config_with(
    config: &TlsConfig,
    own: Option<CertifiedKey>,
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider(config)).with_protocol_versions(&versions(config));
    let builder = builder.map_err(|_| no_suite())?.dangerous().with_custom_certificate_verifier(verifier);
    let mut client = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    client.resumption = Resumption::disabled();
    Ok(client)
}

/// The TLS configuration of a listener.
///
/// # Errors
/// No cipher suite is enabled.
pub fn server_config(
    config: &TlsConfig,
    own: CertifiedKey,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider(config)).with_protocol_versions(&versions(config));
    let builder = builder.map_err(|_| no_suite())?.with_client_cert_verifier(verifier);
    let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    server.ignore_client_order = true;
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

/// The server certificate verifier for `config`.
///
/// # Errors
/// The truststore is invalid.
pub fn server_verifier(config: &TlsConfig) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
    Ok(Verifier::new(Arc::new(Trust::of(config)?)))
}

/// The client certificate verifier for `config`.
///
/// # Errors
/// The truststore is missing or invalid.
pub fn client_verifier(config: &TlsConfig) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    Ok(client_verifier_with(client_trust(config)?))
}

/// The verifier for the result of [`client_trust`].
pub fn client_verifier_with(trust: Option<Arc<Trust>>) -> Arc<dyn ClientCertVerifier> {
    match trust {
        Some(trust) => Verifier::new(trust),
        None => Arc::new(rustls::server::NoClientAuth),
    }
}

/// The policy for client certificates; `None` if `config` requests none.
///
/// # Errors
/// The truststore is missing or invalid.
pub fn client_trust(config: &TlsConfig) -> Result<Option<Arc<Trust>>, TlsError> {
    match (config.client_auth, &config.truststore) {
        (ClientAuth::None, _) => Ok(None),
        // Java would fall back to the public CAs, which issue certificates to anyone.
        (_, None) => Err(TlsError::NoTruststore),
        (_, Some(_)) => Ok(Some(Arc::new(Trust::of(config)?))),
    }
}

/// The cryptography provider: `ring`.
#[allow(deprecated, reason = "ring has no post-quantum key exchange; aws-lc, which has, takes minutes to build")]
pub fn cryptography() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn provider(config: &TlsConfig) -> Arc<CryptoProvider> {
    let mut provider = cryptography();
    let place = |suite: &SupportedCipherSuite| config.cipher_suites.iter().position(|name| *name == name_of(suite));
    if config.cipher_suites.is_empty() {
        // AES-128 takes the least time for each byte.
        provider.cipher_suites.sort_by_key(|suite| !name_of(suite).contains("AES_128"));
    } else {
        provider.cipher_suites.retain(|suite| place(suite).is_some());
        provider.cipher_suites.sort_by_key(place);
    }
    Arc::new(provider)
}

fn versions(config: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let all = [("TLSv1.3", &rustls::version::TLS13), ("TLSv1.2", &rustls::version::TLS12)];
    all.into_iter().filter(|(name, _)| config.versions.iter().any(|it| it == name)).map(|(_, it)| it).collect()
}

/// A suite's IANA name, which Java uses.
fn name_of(suite: &SupportedCipherSuite) -> String {
    CipherSuite::as_str(&suite.suite()).unwrap_or_default().replace("TLS13_", "TLS_")
}

fn no_suite() -> TlsError {
    let names: Vec<String> = rustls::crypto::ring::ALL_CIPHER_SUITES.iter().map(name_of).collect();
    TlsError::NoSuite(names.join(", "))
}
