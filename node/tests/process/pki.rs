//! An operator's authority and the certificates that it signs, made anew for each test.

use std::fs;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa, KeyIdMethod,
    KeyPair, RevokedCertParams, date_time_ymd,
};

/// An authority with a directory for its files.
pub struct Pki {
    authority: CertifiedIssuer<'static, KeyPair>,
    directory: tempfile::TempDir,
}

/// A key and its certificate, as PEM.
pub struct Pair {
    pub key: String,
    pub certificate: String,
}

impl Pki {
    pub fn new(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let pki = Self { authority, directory: tempfile::tempdir().unwrap() };
        pki.write("authority.pem", pki.authority.pem());
        pki
    }

    /// The path of a file with its own certificate.
    pub fn truststore(&self) -> String {
        self.path("authority.pem").display().to_string()
    }

    /// A certificate for this machine.
    pub fn issue(&self, name: &str) -> Pair {
        self.sign(&params(name, &["localhost", "127.0.0.1"]))
    }

    /// One that was for this machine, long ago.
    pub fn issue_expired(&self, name: &str) -> Pair {
        let mut params = params(name, &["localhost", "127.0.0.1"]);
        params.not_after = date_time_ymd(2001, 2, 3);
        self.sign(&params)
    }

    pub fn sign(&self, params: &CertificateParams) -> Pair {
        let key = KeyPair::generate().unwrap();
        Pair { certificate: params.signed_by(&key, &self.authority).unwrap().pem(), key: key.serialize_pem() }
    }

    /// A certificate for this machine that [`revoke`](Self::revoke) can name.
    pub fn issue_numbered(&self, name: &str, serial: u64) -> Pair {
        let mut params = params(name, &["localhost", "127.0.0.1"]);
        params.serial_number = Some(serial.into());
        self.sign(&params)
    }

    /// Adds a CRL for one certificate to its truststore.
    pub fn revoke(&self, serial: u64) {
        let (serial_number, revocation_time) = (serial.into(), date_time_ymd(2001, 2, 3));
        let revoked = RevokedCertParams { serial_number, revocation_time, reason_code: None, invalidity_date: None };
        let crl = CertificateRevocationListParams {
            this_update: revocation_time,
            next_update: date_time_ymd(2002, 2, 3),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("authority.pem", self.authority.pem() + &crl.signed_by(&self.authority).unwrap().pem().unwrap());
    }

    /// Writes a file of its directory and returns the path.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        fs::write(self.path(name), contents).unwrap();
        self.path(name).to_str().unwrap().to_owned()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Pair {
    /// Both, as a keystore has them.
    pub fn pem(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }
}

pub fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(|&host| host.to_owned()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
