//! Trusted certificates as PEM text, which can be copied to other machines.

use highwater_base::config::{Store, TlsConfig};
use highwater_tls::{TlsError, Trust};
use pem::{EncodeConfig, LineEnding, Pem};

/// The client key that holds such a text.
pub const KEY: &str = "ssl.truststore.certificates";

/// The default TLS settings of a client that trusts only these certificates.
pub fn only(certificates: &str) -> TlsConfig {
    let defaults = TlsConfig::of_jaas_options(&Default::default()).expect("the default settings are valid");
    TlsConfig { truststore: Some(Store::Inline { key: KEY, pem: certificates.into() }), ..defaults }
}

/// The certificates that a client with these settings trusts. Without a truststore they are the system's.
///
/// # Errors
/// The truststore cannot be read.
pub fn certificates_of(config: &TlsConfig) -> Result<String, TlsError> {
    Ok(Trust::of(config)?.certificates().iter().map(|der| to_pem(der)).collect())
}

/// Encodes one certificate.
pub fn to_pem(der: &[u8]) -> String {
    pem::encode_config(&Pem::new("CERTIFICATE", der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}
