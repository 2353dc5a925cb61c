//! The trust policy of a truststore.
//!
//! Invariants:
//! * A certificate is trusted if it is itself in the truststore, or if a CA in the truststore has signed it. Java
//!   trusts the first kind too, which `keytool` and `openssl req -x509` create.
//! * Only a CA signs for others. Any other entry authenticates the holder of its key and nobody else.
//! * A certificate that a CRL in the truststore lists is rejected, and so is every chain that contains it.
//!
//! Source: RFC 5280, sections 4.2.1.3, 4.2.1.9 and 5.
//! Deliberately absent: checks of a CRL's signature and dates. It comes from the same file as the CAs, and a CRL that
//! is overdue must neither lock everyone out nor let a revoked peer back in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::config::{ClientAuth, Store, TlsConfig};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore, Side};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::certificate::Summary;
use super::explain::explain_certificate;
use super::store::{StoreError, Trusted};
use super::verifier::TrustPolicy;
use super::version_1::Version1;
use super::{TlsError, cryptography};

/// The contents of a truststore, and how they are applied.
#[derive(Debug)]
pub struct Trust {
    /// Every entry; at least one.
    listed: Vec<CertificateDer<'static>>,
    /// The entries that are CAs.
    anchors: Arc<RootCertStore>,
    /// Verifies client chains against the anchors, if there are any.
    client_chains: Option<Arc<dyn ClientCertVerifier>>,
    /// The revoked serial numbers, by the name of their issuer.
    revoked: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_names: bool,
    requires_client_certificate: bool,
}

/// Why a client was rejected, with its certificate's names: the log has nothing else to identify it by.
#[derive(Debug, thiserror::Error)]
#[error("{reason} (subject {subject:?}, issuer {issuer:?})")]
struct Named {
    reason: String,
    subject: String,
    issuer: String,
}

impl Trust {
    /// The policy of the configured truststore, or else of the system's CA certificates.
    ///
    /// # Errors
    /// The truststore is invalid, or the system has no CA certificates.
    pub fn of(config: &TlsConfig) -> Result<Self, TlsError> {
        let trust = config.truststore.as_ref().map_or_else(Self::of_system, Self::of_store)?;
        let requires_client_certificate = config.client_auth == ClientAuth::Required;
        Ok(Self { checks_names: config.checks_names, requires_client_certificate, ..trust })
    }

    /// The policy of the system's CA certificates, or of `SSL_CERT_FILE`.
    ///
    /// # Errors
    /// There are none.
    pub fn of_system() -> Result<Self, TlsError> {
        Self::of_certificates(rustls_native_certs::load_native_certs().certs).ok_or(TlsError::NoSystemTrust)
    }

    /// The policy of a truststore with these entries; `None` if none of them is usable.
    pub fn of_certificates(mut listed: Vec<CertificateDer<'static>>) -> Option<Self> {
        let (mut anchors, mut hints) = (RootCertStore::empty(), BTreeSet::new());
        listed.retain(|der| {
            let Some(certificate) = parse(der) else { return false };
            let is_anchor = is_authority(&certificate) && anchors.add(der.clone()).is_ok();
            // A client chooses its certificate by the issuer.
            let hint = if is_anchor { certificate.subject() } else { certificate.issuer() };
            hints.insert(hint.as_raw().to_vec());
            true
        });
        let (anchors, provider) = (Arc::new(anchors), Arc::new(cryptography()));
        (!listed.is_empty()).then(|| Self {
            listed,
            algorithms: provider.signature_verification_algorithms,
            client_chains: WebPkiClientVerifier::builder_with_provider(Arc::clone(&anchors), provider).build().ok(),
            anchors,
            revoked: BTreeMap::new(),
            hints: hints.into_iter().map(DistinguishedName::from).collect(),
            checks_names: true,
            requires_client_certificate: true,
        })
    }

    /// The entries of the truststore.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.listed
    }

    /// Checks the chain of a server or a client, whatever names it has.
    ///
    /// # Errors
    /// It is not trusted at the time `now`.
    pub fn verify_chain(&self, chain: &[CertificateDer<'_>], side: Side, now: UnixTime) -> Result<(), Error> {
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify(own, issuers, side, now)
    }

    /// Whether a CRL lists one of these certificates.
    pub fn revokes(&self, chain: &[CertificateDer<'_>]) -> bool {
        let is_listed = |certificate: X509Certificate<'_>| {
            let serials = self.revoked.get(certificate.issuer().as_raw());
            serials.is_some_and(|serials| serials.contains(certificate.raw_serial()))
        };
        !self.revoked.is_empty() && chain.iter().filter_map(|der| parse(der)).any(is_listed)
    }

    fn of_store(store: &Store) -> Result<Self, TlsError> {
        Self::of_trusted(Trusted::read(store)?).map_err(|error| error.of(store))
    }

    fn of_trusted(Trusted { certificates, crls }: Trusted) -> Result<Self, StoreError> {
        let error = if certificates.is_empty() { StoreError::NoCertificate } else { StoreError::UnusableCertificate };
        let mut trust = Self::of_certificates(certificates).ok_or(error)?;
        for der in &crls {
            let (_, crl) = x509_parser::parse_x509_crl(der).map_err(|_| StoreError::BrokenPem)?;
            let serials = crl.iter_revoked_certificates().map(|revoked| revoked.raw_serial().to_vec());
            trust.revoked.entry(crl.issuer().as_raw().to_vec()).or_default().extend(serials);
        }
        if trust.revokes(&trust.listed) {
            // A peer need not present an intermediate CA that is in the truststore, so a revoked one must go.
            let kept = trust.listed.iter().filter(|der| !trust.revokes(std::slice::from_ref(der))).cloned().collect();
            let rest = Self::of_certificates(kept).ok_or(StoreError::NoCertificate)?;
            trust = Self { revoked: trust.revoked, ..rest };
        }
        Ok(trust)
    }

    fn verify(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), Error> {
        // A certificate that cannot be parsed here would escape the CRLs.
        if !self.revoked.is_empty() && std::iter::once(own).chain(issuers).any(|der| parse(der).is_none()) {
            return Err(CertificateError::BadEncoding.into());
        }
        if self.revokes(std::slice::from_ref(own)) || self.revokes(issuers) {
            return Err(CertificateError::Revoked.into());
        }
        if self.listed.iter().any(|listed| listed == own) {
            return check_validity(own, now);
        }
        if let Some(old) = Version1::parse(own) {
            let mut authorities = self.listed.iter().filter_map(|der| parse(der)).filter(is_authority);
            let is_trusted = authorities.any(|authority| old.is_signed_by(&authority, &self.algorithms));
            return if is_trusted { check_validity(own, now) } else { Err(CertificateError::UnknownIssuer.into()) };
        }

        let parsed = ParsedCertificate::try_from(own)?;
        match (side, &self.client_chains) {
            (Side::Server, _) => {
                verify_server_cert_signed_by_trust_anchor(&parsed, &self.anchors, issuers, now, self.algorithms.all)
            }
            (Side::Client, Some(chains)) => chains.verify_client_cert(own, issuers, now).map(drop),
            (Side::Client, None) => Err(CertificateError::UnknownIssuer.into()),
        }
    }
}

impl TrustPolicy for Trust {
    fn verify_server(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify(own, issuers, Side::Server, now)?;
        if self.checks_names { verify_server_name(&ParsedCertificate::try_from(own)?, name) } else { Ok(()) }
    }

    fn verify_client(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify(own, issuers, Side::Client, now).map_err(|error| named(error, own))
    }

    fn issuer_hints(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn requires_client_certificate(&self) -> bool {
        self.requires_client_certificate
    }
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Whether a certificate may sign others. Version 1 has no extensions to say so, and old root CAs use it.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() == X509Version::V1 {
        return certificate.subject().as_raw() == certificate.issuer().as_raw();
    }
    let may_sign = certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    certificate.is_ca() && may_sign
}

fn check_validity(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let summary = Summary::of(certificate).ok_or(CertificateError::BadEncoding)?;
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < summary.not_before => Err(CertificateError::NotValidYet.into()),
        now if now > summary.not_after => Err(CertificateError::Expired.into()),
        _ => Ok(()),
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

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
        KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, date_time_ymd,
    };

    use super::*;

    type Holder = CertifiedIssuer<'static, KeyPair>;

    const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

    fn holder(serial: u64, is_ca: IsCa, usages: &[KeyUsagePurpose], issuer: Option<&Holder>) -> Holder {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, serial.to_string());
        (params.is_ca, params.key_usages, params.serial_number) = (is_ca, usages.to_vec(), Some(serial.into()));
        let key = KeyPair::generate().unwrap();
        match issuer {
            Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
            None => CertifiedIssuer::self_signed(params, key).unwrap(),
        }
    }

    fn crl(issuer: &Holder, serial: u64) -> Vec<u8> {
        let long_ago = date_time_ymd(2001, 2, 3);
        let revoked = RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: long_ago,
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: long_ago,
            next_update: date_time_ymd(2002, 2, 3),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(issuer).unwrap().der().to_vec()
    }

    fn chain(holders: &[&Holder]) -> Vec<CertificateDer<'static>> {
        holders.iter().map(|holder| holder.der().clone()).collect()
    }

    fn trust(listed: &[&Holder], crls: Vec<Vec<u8>>) -> Trust {
        Trust::of_trusted(Trusted { certificates: chain(listed), crls }).unwrap()
    }

    /// The verdict, which must be the same for a server and a client.
    fn accepts(trust: &Trust, presented: &[&Holder]) -> bool {
        let [server, client] =
            [Side::Server, Side::Client].map(|side| trust.verify_chain(&chain(presented), side, UnixTime::now()));
        assert_eq!(server.is_ok(), client.is_ok(), "{server:?} {client:?}");
        server.is_ok()
    }

    #[test]
    fn only_a_ca_in_the_truststore_signs_for_others() {
        use KeyUsagePurpose::{DigitalSignature, KeyCertSign};
        let other = holder(9, CA, &[], None);
        for (is_ca, usages, signs) in [
            (CA, &[][..], true),
            (CA, &[KeyCertSign], true),
            (CA, &[DigitalSignature], false),
            (IsCa::ExplicitNoCa, &[KeyCertSign], false),
            (IsCa::NoCa, &[], false),
        ] {
            for issuer in [None, Some(&other)] {
                let listed = holder(1, is_ca, usages, issuer);
                let (trust, signed) = (trust(&[&listed], Vec::new()), holder(2, IsCa::NoCa, &[], Some(&listed)));
                assert!(accepts(&trust, &[&listed]));
                let verdicts = [accepts(&trust, &[&signed]), accepts(&trust, &[&signed, &listed])];
                assert_eq!(verdicts, [signs; 2], "{is_ca:?} {usages:?}");
            }
        }
    }

    #[test]
    fn a_crl_revokes_a_certificate_and_everything_below_it() {
        let (root, other) = (holder(1, CA, &[], None), holder(9, CA, &[], None));
        let intermediate = holder(2, CA, &[], Some(&root));
        let [kept, revoked] = [3, 200].map(|serial| holder(serial, IsCa::NoCa, &[], Some(&intermediate)));
        let without_leaf = trust(&[&root, &revoked], vec![crl(&intermediate, 200), crl(&other, 3)]);
        assert!(accepts(&without_leaf, &[&kept, &intermediate]));
        assert!(!accepts(&without_leaf, &[&revoked, &intermediate]));
        let without_intermediate = trust(&[&root, &intermediate], vec![crl(&root, 2)]);
        assert!(!accepts(&without_intermediate, &[&kept, &intermediate]));
        assert!(!accepts(&without_intermediate, &[&kept]));
    }
}
