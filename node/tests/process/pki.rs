//! An operator's authority and the certificates that it signs, made anew for each test.

use std::fs;
use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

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
