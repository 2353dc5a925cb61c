//! Turns TLS handshake errors into actionable messages.

use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::certificate::date;

/// The TLS error inside an I/O error, if any.
pub fn error_in(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Describes an error in terms of what the peer did.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            "the peer does not speak TLS: its security.protocol may be PLAINTEXT or SASL_PLAINTEXT".to_owned()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired,
        )
        | Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "no TLS version in common with the peer (ssl.enabled.protocols; none below TLSv1.2 is supported)".to_owned()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "no cipher suite in common with the peer (ssl.cipher.suites)".to_owned()
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a client certificate, and none is configured (ssl.keystore.location)".to_owned()
        }
        Error::AlertReceived(
            alert @ (AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate),
        ) => format!("the peer does not trust the certificate presented to it ({alert:?})"),
        Error::AlertReceived(alert) => format!("the peer aborted the handshake ({alert:?})"),
        other => other.to_string(),
    }
}

pub(super) fn explain_certificate(error: &CertificateError) -> String {
    let shown = |time: &UnixTime| date(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    match error {
        CertificateError::UnknownIssuer => {
            "the peer's certificate is not signed by a trusted CA (ssl.truststore.location)".to_owned()
        }
        CertificateError::Revoked => "the peer's certificate is revoked by a CRL in the truststore".to_owned(),
        CertificateError::BadSignature => "the peer's certificate has an invalid signature".to_owned(),
        CertificateError::Expired => "the peer's certificate has expired".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the peer's certificate expired on {}", shown(not_after))
        }
        CertificateError::NotValidYet => "the peer's certificate is not valid yet".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("the peer's certificate is not valid before {}: check both clocks", shown(not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "the peer's certificate is not valid for {}; its subject alternative names are [{}]",
            expected.to_str(),
            presented.join(", ")
        ),
        CertificateError::Other(other) => match other.to_string().as_str() {
            "UnsupportedCertVersion" => {
                "the peer's certificate is not X.509 version 3, which host names and intermediate CAs need".to_owned()
            }
            "CaUsedAsEndEntity" => {
                "the peer's certificate is a CA certificate that is not in the truststore".to_owned()
            }
            reason => reason.to_owned(),
        },
        other => format!("the peer's certificate was rejected: {other}"),
    }
}
