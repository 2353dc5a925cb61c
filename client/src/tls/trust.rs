//! Certificate verifiers. A certificate is trusted if a CA in the truststore signed it, or if it is itself in the
//! truststore.
//!
//! Java trusts the second kind, which `keytool` and `openssl req -x509` create. rustls alone would reject such a
//! certificate if it is marked as a CA.

use std::sync::Arc;

use highwater_base::config::Store;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::certificate::Summary;
use super::explain::explain_certificate;
use super::store::{Contents, StoreError};
use super::{TlsError, cryptography};

/// The certificates of a truststore; at least one.
#[derive(Debug)]
pub(super) struct Trust {
    roots: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
}

/// Verifies server certificates.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    trust: Trust,
    checks_names: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Verifies client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    is_required: bool,
    chains: Arc<dyn ClientCertVerifier>,
}

/// Why a client was rejected, with its certificate's names: the log has nothing else to identify it by.
#[derive(Debug, thiserror::Error)]
#[error("{reason} (subject {subject:?}, issuer {issuer:?})")]
pub(super) struct Named {
    reason: String,
    subject: String,
    issuer: String,
}

impl Trust {
    pub fn of_store(store: &Store) -> Result<Self, TlsError> {
        let certificates = Contents::read(store, None)?.certificates;
        let error = if certificates.is_empty() { StoreError::NoCertificate } else { StoreError::UnusableCertificate };
        Self::new(certificates).ok_or_else(|| error.of(store))
    }

    pub fn of_system() -> Result<Self, TlsError> {
        Self::new(rustls_native_certs::load_native_certs().certs).ok_or(TlsError::NoSystemTrust)
    }

    pub fn servers(self, checks_names: bool) -> ServerVerifier {
        let algorithms = cryptography().signature_verification_algorithms;
        ServerVerifier { trust: self, checks_names, algorithms }
    }

    pub fn clients(self, is_required: bool) -> ClientVerifier {
        let provider = Arc::new(cryptography());
        let chains = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider).build();
        ClientVerifier {
            trust: self,
            is_required,
            chains: chains.expect("there is a root, and no list of revocations"),
        }
    }

    fn new(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        (!roots.is_empty()).then(|| Self { roots: Arc::new(roots), certificates })
    }

    /// The verdict on a certificate that is in the store itself; none on any other.
    fn verify_listed(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Option<Result<(), Error>> {
        let summary = Summary::of(self.certificates.iter().find(|listed| *listed == certificate)?)?;
        Some(match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
            now if now < summary.not_before => Err(CertificateError::NotValidYet.into()),
            now if now > summary.not_after => Err(CertificateError::Expired.into()),
            _ => Ok(()),
        })
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        self.trust.verify_listed(own, now).unwrap_or_else(|| {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.trust.roots, issuers, now, self.algorithms.all)
        })?;
        if self.checks_names {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let listed = self.trust.verify_listed(own, now);
        let verdict = listed.unwrap_or_else(|| self.chains.verify_client_cert(own, issuers, now).map(drop));
        verdict.map(|()| ClientCertVerified::assertion()).map_err(|error| named(error, own))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Adds the certificate's names to an error, for the log. The client gets one generic alert for all such errors.
fn named(error: Error, certificate: &CertificateDer<'_>) -> Error {
    let (Error::InvalidCertificate(wrong), Some(Summary { subject, issuer, .. })) = (&error, Summary::of(certificate))
    else {
        return error;
    };
    let named = Named { reason: explain_certificate(wrong), subject, issuer };
    CertificateError::Other(OtherError(Arc::new(named))).into()
}
