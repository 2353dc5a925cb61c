//! A node's key, and the certificate chain that shows which nodes admitted it.
//!
//! Only nodes read these certificates, by the rules of `roster`. Their names and dates are ignored.

use highwater_client::tls::{Contents, StoreError};
use highwater_core::ids::BrokerId;
use pem::Pem;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, PublicKeyData as _, SubjectPublicKeyInfo};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::files::NODE;
use super::{Files, Hash, ManagedCertError, hash, new_key};

/// The common name in the certificate of a node that asks to join.
pub(super) const APPLICANT: &str = "applicant";

/// Maximum length of a node's chain. A node that was offline while this many joined, each admitted by the previous one,
/// does not recognise the last of them.
pub(super) const VOUCHERS_MAX: usize = 16;

/// A key with its certificate, followed by the signer's certificate, that signer's, and so on.
#[derive(Debug)]
pub(super) struct Identity {
    key: KeyPair,
    shown: CertifiedKey,
}

impl Identity {
    /// The identity of a cluster's first node.
    pub fn first(node: BrokerId) -> Result<Self, ManagedCertError> {
        Self::self_signed(&format!("node {node}"), new_key()?)
    }

    /// The identity of a node that asks to join with this key.
    pub fn applicant(key: KeyPair) -> Result<Self, ManagedCertError> {
        Self::self_signed(APPLICANT, key)
    }

    pub fn read(files: &Files) -> Result<Self, ManagedCertError> {
        let text = files.require(NODE)?;
        Self::of_pem(&text).map_err(|error| ManagedCertError::Damaged { path: files.path(NODE), error })
    }

    pub fn write(&self, files: &Files) -> Result<(), ManagedCertError> {
        files.write(NODE, &(self.key.serialize_pem() + &to_pem(&self.shown.cert)))
    }

    /// The same key with what [`vouch`](Self::vouch) has returned for it.
    pub fn with_vouchers(&self, vouchers: &str) -> Result<Self, StoreError> {
        Self::of_pem(&(self.key.serialize_pem() + vouchers))
    }

    /// The key and chain that TLS presents.
    pub fn shown(&self) -> &CertifiedKey {
        &self.shown
    }

    pub fn key_hash(&self) -> Hash {
        hash(&self.key.subject_public_key_info())
    }

    /// Whether this is the cluster's first node, which no other node admitted.
    pub fn is_first(&self) -> bool {
        self.shown.cert.len() == 1
    }

    /// The certificates, as PEM, of a node whose key is on the roster of this version.
    pub fn vouch(&self, node: BrokerId, public_key: &[u8], version: u64) -> Result<String, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_der(&self.shown.cert[0], &self.key)?;
        let mut params = params(&format!("node {node}"));
        params.serial_number = Some(version.into());
        let voucher = params.signed_by(&SubjectPublicKeyInfo::from_der(public_key)?, &issuer)?;
        Ok(voucher.pem() + &to_pem(&self.shown.cert[..self.shown.cert.len().min(VOUCHERS_MAX - 1)]))
    }

    fn self_signed(name: &str, key: KeyPair) -> Result<Self, ManagedCertError> {
        let certificate = params(name).self_signed(&key)?.pem();
        Ok(Self::of_pem(&(key.serialize_pem() + &certificate)).expect("the certificate was just made for the key"))
    }

    fn of_pem(text: &str) -> Result<Self, StoreError> {
        let contents = Contents::of_pem(text.as_bytes())?;
        let key = KeyPair::try_from(contents.keys.first().ok_or(StoreError::NoKey)?);
        Ok(Self { key: key.map_err(|_| StoreError::UnusableKey)?, shown: contents.certified_key()? })
    }
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn to_pem(certificates: &[CertificateDer<'_>]) -> String {
    certificates.iter().map(|der| pem::encode(&Pem::new("CERTIFICATE", der.to_vec()))).collect()
}
