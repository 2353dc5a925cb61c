//! X.509 version 1 certificates, which Java accepts and rustls does not parse. Before OpenSSL 3.2, `openssl x509 -req`
//! creates them.
//!
//! They have no extensions, so only their issuer's signature and their dates are checked.
//! Deliberately absent: intermediate CAs that are not in the truststore, and CAs with name constraints.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

/// A certificate of that version.
pub(crate) struct Version1<'a>(X509Certificate<'a>);

impl<'a> Version1<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let (rest, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let is_version_1 = certificate.version() == X509Version::V1 && certificate.extensions().is_empty();
        (is_version_1 && rest.is_empty()).then_some(Self(certificate))
    }

    pub fn is_signed_by(&self, authority: &X509Certificate<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        authority.subject().as_raw() == self.0.issuer().as_raw()
            && matches!(authority.name_constraints(), Ok(None))
            && has_signed(authority, algorithms.all, self.0.tbs_certificate.as_ref(), &self.0.signature_value.data)
    }

    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mut of_scheme = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        match of_scheme.any(|(_, candidates)| has_signed(&self.0, candidates, message, signed.signature())) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &self.0.public_key().raw.into(), signed, algorithms)
    }
}

fn has_signed(
    signer: &X509Certificate<'_>,
    candidates: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    let Ok(key) = RawPublicKeyEntity::try_from(&key) else { return false };
    candidates.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}
