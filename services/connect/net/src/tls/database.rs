//! Accepts the server certificates that `psql` accepts.
//!
//! Beyond the Web PKI's rules these are certificates of X.509 version 1, and a host's name as the common name: the
//! commands in PostgreSQL's manual create both. Neither is accepted from a CA that has name constraints.

use std::net::IpAddr;

use highwater_client::tls::{Trust, cryptography};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, Side, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::x509::X509Version;

/// The most CAs above a certificate of version 1.
const ISSUERS_MAX: u32 = 8;

/// Verifies a database server. The server must always prove that it has its certificate's key.
#[derive(Debug)]
pub struct DatabaseVerifier {
    /// `None` accepts any certificate.
    trust: Option<Trust>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl DatabaseVerifier {
    pub fn new(trust: Option<Trust>, checks_name: bool) -> Self {
        Self { trust, checks_name, algorithms: cryptography().signature_verification_algorithms }
    }
}

impl ServerCertVerifier for DatabaseVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trust) = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(own)?;
        let chain: Vec<_> = std::iter::once(own).chain(issuers).cloned().collect();
        if certificate.version() == X509Version::V1 {
            verify_plain_chain(trust, &chain, now)?;
        } else {
            trust.verify_chain(&chain, Side::Server, now)?;
        }

        // The Web PKI does not apply name constraints to a common name, so that needs a chain without any.
        let is_named = || has_common_name(&certificate, name) && verify_plain_chain(trust, &chain, now).is_ok();
        if self.checks_name && !is_named() {
            let parsed = ParsedCertificate::try_from(own).map_err(|_| CertificateError::NotValidForName)?;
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
        let certificate = parse(certificate)?;
        let key = &certificate.public_key().subject_public_key.data;

        // In TLS 1.2 a scheme does not name the curve, so it has several algorithms.
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if !algorithms.any(|algorithm| algorithm.verify_signature(key, message, signature.signature()).is_ok()) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(certificate)?;
        verify_tls13_signature_with_raw_key(message, &certificate.public_key().raw.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate)
}

/// Follows the signatures from the first certificate to a trusted one, through CAs without name constraints.
fn verify_plain_chain(trust: &Trust, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
    if trust.revokes(chain) {
        return Err(CertificateError::Revoked.into());
    }

    let is_trusted = |der: &CertificateDer<'_>| trust.certificates().iter().any(|trusted| **trusted == **der);
    let mut current = chain.first().ok_or(Error::NoCertificatesPresented)?;
    for depth in 0..=ISSUERS_MAX {
        let certificate = parse(current)?;
        check_validity(&certificate, now)?;
        if is_trusted(current) {
            return Ok(());
        }

        let is_issuer = |der: &&CertificateDer<'_>| {
            parse(der)
                .is_ok_and(|issuer| may_sign(&issuer, is_trusted(der), depth) && has_signed(&issuer, &certificate))
        };
        current = trust.certificates().iter().chain(chain).find(is_issuer).ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer.into())
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let validity = certificate.validity();
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > validity.not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// Whether a certificate may sign for any server, with `depth` CAs below it.
fn may_sign(issuer: &X509Certificate<'_>, is_trusted: bool, depth: u32) -> bool {
    if issuer.version() == X509Version::V1 {
        return is_trusted && issuer.subject().as_raw() == issuer.issuer().as_raw();
    }
    issuer.is_ca()
        && issuer.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(limits) => limits.path_len_constraint.is_none_or(|max| depth <= max),
            ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
            ParsedExtension::ExtendedKeyUsage(usage) => usage.server_auth,
            ParsedExtension::NameConstraints(_) | ParsedExtension::ParseError { .. } => false,
            _ => !extension.critical,
        })
}

fn has_signed(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && ![OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&certificate.signature_algorithm.algorithm)
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// Whether the common name matches the host. It counts only if there is no alternative name of the host's kind.
fn has_common_name(certificate: &X509Certificate<'_>, name: &ServerName<'_>) -> bool {
    let host = name.to_str();
    let is_address = host.parse::<IpAddr>().is_ok();
    let is_same_kind = |alternative: &GeneralName<'_>| match alternative {
        GeneralName::DNSName(_) => !is_address,
        GeneralName::IPAddress(_) => is_address,
        _ => false,
    };
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    if alternatives.is_some_and(|names| names.value.general_names.iter().any(is_same_kind)) {
        return false;
    }

    let common = certificate.subject().iter_common_name().next().and_then(|common| common.as_str().ok());
    common.is_some_and(|common| match (common.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => !is_address && domain.eq_ignore_ascii_case(parent),
        _ => common.eq_ignore_ascii_case(&host),
    })
}
