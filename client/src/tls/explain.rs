//! What went wrong in a handshake, in words. "It" is the other end.

use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::certificate::date;

/// The error of TLS that a stream has failed with, if it was one.
pub fn error_in(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// What an error says about the other end.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::NoCertificatesPresented => "it has shown no certificate".to_owned(),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => {
            "it does not speak TLS: its security.protocol may be PLAINTEXT or SASL_PLAINTEXT".to_owned()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired,
        )
        | Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            "it has no version of TLS that is enabled here (ssl.enabled.protocols; none below TLSv1.2)".to_owned()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "it has no cipher suite that is enabled here (ssl.cipher.suites)".to_owned()
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it asks for a certificate, and was shown none (ssl.keystore.location)".to_owned()
        }
        Error::AlertReceived(
            alert @ (AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate),
        ) => format!("it does not trust the certificate that it was shown ({alert:?})"),
        Error::AlertReceived(alert) => format!("it has ended the handshake ({alert:?})"),
        other => other.to_string(),
    }
}

pub(super) fn explain_certificate(error: &CertificateError) -> String {
    let shown = |time: &UnixTime| date(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    match error {
        CertificateError::UnknownIssuer => {
            "its certificate is signed by nobody who is trusted here (ssl.truststore.location)".to_owned()
        }
        CertificateError::BadSignature => "its certificate has a signature that is not its issuer's".to_owned(),
        CertificateError::Expired => "its certificate has expired".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("its certificate has expired on {}", shown(not_after))
        }
        CertificateError::NotValidYet => "its certificate is not valid yet".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("its certificate is not valid before {}: are both clocks right?", shown(not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "its certificate is not for {}, but has the alternative names [{}]",
            expected.to_str(),
            presented.join(", ")
        ),
        CertificateError::Other(other) => match other.to_string().as_str() {
            "UnsupportedCertVersion" => "its certificate is not X.509 of version 3".to_owned(),
            "CaUsedAsEndEntity" => "its certificate is an authority's, and not in the truststore".to_owned(),
            reason => reason.to_owned(),
        },
        other => format!("its certificate is refused: {other}"),
    }
}
