//! The cluster CA that clients trust, and the listener certificates that each node signs with it.

use std::time::Duration;

use highwater_client::tls::Contents;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;

use super::files::{AUTHORITY, AUTHORITY_KEY};
use super::{Files, ManagedCertError, hash, new_key};

/// The CA's lifetime. Its expiry would stop every client at once.
const LIFETIME: Duration = Duration::from_secs(50 * 365 * 24 * 3600);
/// How far certificates are backdated, in case a client's clock is behind.
const BACKDATING: Duration = Duration::from_secs(24 * 3600);

/// The cluster CA.
#[derive(Debug)]
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Creates a CA, unless one exists or the node belongs to a cluster that has one.
    ///
    /// # Errors
    /// Its files cannot be written.
    pub fn maybe_create(files: &Files) -> Result<(), ManagedCertError> {
        if files.has_node() || files.authority_certificate()?.is_some() {
            return Ok(());
        }
        let key = new_key()?;
        // A client that trusts several clusters finds an issuer by its name.
        let mark = u32::from_be_bytes(*hash(key.public_key_raw()).first_chunk().expect("a hash is longer"));
        let mut params = params(&format!("Highwater cluster {mark:08x}"), Vec::new(), LIFETIME)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        files.write(AUTHORITY_KEY, &key.serialize_pem())?;
        files.write(AUTHORITY, &params.self_signed(&key)?.pem())
    }

    /// Reads the CA.
    ///
    /// # Errors
    /// One of its files is missing or damaged, or the two do not belong together.
    pub fn read(files: &Files) -> Result<Self, ManagedCertError> {
        let (key, certificate) = (files.require(AUTHORITY_KEY)?, files.require(AUTHORITY)?);
        let both = Contents::of_pem(format!("{key}{certificate}").as_bytes()).and_then(Contents::certified_key);
        let both = both.map_err(|error| ManagedCertError::Damaged { path: files.path(AUTHORITY), error })?;
        Ok(Self(Issuer::from_ca_cert_der(&both.cert[0], KeyPair::from_pem(&key)?)?))
    }

    /// A new key, with a certificate for a listener at these hosts.
    ///
    /// # Errors
    /// A host is not a valid subject alternative name.
    pub fn issue(&self, name: &str, hosts: Vec<String>, lifetime: Duration) -> Result<CertifiedKey, ManagedCertError> {
        let key = new_key()?;
        let certificates = vec![self.certify(&key, name, hosts, lifetime)?.into()];
        let contents = Contents { certificates, keys: vec![key.into()] };
        Ok(contents.certified_key().expect("the certificate was just made for the key"))
    }

    /// A certificate for a listener that has its own key. It authenticates no client, and signs nothing.
    ///
    /// # Errors
    /// A host is not a valid subject alternative name.
    pub fn certify(
        &self,
        key: &impl PublicKeyData,
        name: &str,
        hosts: Vec<String>,
        lifetime: Duration,
    ) -> Result<Certificate, ManagedCertError> {
        let mut params = params(name, hosts, lifetime)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.0)?)
    }
}

fn params(name: &str, hosts: Vec<String>, lifetime: Duration) -> Result<CertificateParams, rcgen::Error> {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (now - BACKDATING, now + lifetime);
    Ok(params)
}
