//! Chooses the certificate that a client must trust to reach a listener with an operator's keystore.

use highwater_client::tls::{self, Trust};
use highwater_core::config::TlsConfig;
use pem::{EncodeConfig, LineEnding, Pem};
use rustls::Side;
use rustls::pki_types::{CertificateDer, UnixTime};

/// The certificate as PEM; `None` if the system's CAs suffice, or the listener has no valid keystore.
///
/// The choice is the one that outlasts the most renewals: a CA from the truststore, then the highest CA in the
/// keystore's chain, and last the listener's own certificate.
pub fn certificate_to_trust(config: &TlsConfig) -> Option<String> {
    let chain = tls::certified_key(config.keystore.as_ref()?).ok()?.cert;
    let accepts = |trust: Trust| trust.verify_chain(&chain, Side::Server, UnixTime::now()).is_ok();
    if Trust::of_system().is_ok_and(accepts) {
        return None;
    }
    let truststore = config.truststore.as_ref().and_then(|_| Trust::of(config).ok());
    let mut candidates = truststore.iter().flat_map(Trust::certificates).chain(chain.iter().rev());
    let suffices = |it: &&CertificateDer<'static>| Trust::of_certificates(vec![(*it).clone()]).is_some_and(accepts);
    let chosen = Pem::new("CERTIFICATE", candidates.find(suffices)?.to_vec());
    Some(pem::encode_config(&chosen, EncodeConfig::new().set_line_ending(LineEnding::LF)))
}
