//! Keystores and truststores in PEM or PKCS#12. The format is detected from the contents.

use std::fs::File;
use std::io::{self, Read as _};

use highwater_base::config::{Keystore, Store};
use highwater_security::Secret;
use p12_keystore::Pkcs12Archive;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::sign::CertifiedKey;

use super::TlsError;
use super::certificate::Summary;

/// Maximum size of a store. A system CA bundle is about a quarter of a megabyte.
const STORE_BYTES_MAX: u64 = 8 * 1024 * 1024;

const PEM_BEGIN: &[u8] = b"-----BEGIN ";
/// Magic numbers of Java's legacy formats, JKS and JCEKS.
const JAVA_MARKS: [[u8; 4]; 2] = [[0xFE, 0xED, 0xFE, 0xED], [0xCE; 4]];
const DER_SEQUENCE: u8 = 0x30;

/// What is wrong with a store, as the end of a sentence that begins with its name.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be read, or is too large.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// It is in Java's old format.
    #[error(
        "is in the unsupported JKS format; convert it: keytool -importkeystore -srckeystore {0} -destkeystore \
         {0}.p12 -deststoretype PKCS12"
    )]
    Jks(String),
    /// The format is unknown.
    #[error("is neither PEM nor PKCS12")]
    Unknown,
    /// A PEM block is unterminated or is not base64.
    #[error("has a truncated or corrupt PEM block")]
    BrokenPem,
    /// The MAC check of a PKCS#12 file fails.
    #[error("cannot be opened with the configured password (ssl.keystore.password, ssl.truststore.password)")]
    WrongStorePassword,
    /// The file starts as PKCS#12 but is malformed.
    #[error("cannot be read as PKCS12: {0}")]
    BrokenPkcs12(String),
    /// The key is encrypted.
    #[error("has an encrypted key: set ssl.key.password")]
    NoKeyPassword,
    /// The key does not decrypt.
    #[error("has a key that cannot be decrypted with ssl.key.password")]
    WrongKeyPassword,
    /// The key is encrypted by a scheme from before PBES2.
    #[error(
        "has a key with an unsupported legacy encryption; convert it: openssl pkcs8 -topk8 -v2 aes-256-cbc -in \
         OLD -out NEW"
    )]
    OldEncryption,
    /// A keystore has no key.
    #[error("holds no private key")]
    NoKey,
    /// The key's type or size is not supported.
    #[error("has an unsupported key: use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519")]
    UnusableKey,
    /// It has no certificate.
    #[error("holds no certificate")]
    NoCertificate,
    /// A certificate is malformed or too old a kind.
    #[error("has an unusable certificate: it must be X.509 version 3")]
    UnusableCertificate,
    /// Key and certificate do not belong together.
    #[error("has no certificate for the private key")]
    KeyMismatch,
}

/// What a store holds, in its order.
#[derive(Debug, Default)]
pub struct Contents {
    /// The certificates.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The private keys.
    pub keys: Vec<PrivateKeyDer<'static>>,
}

/// The first key of a keystore, with its certificate and those of its issuers.
///
/// # Errors
/// It cannot be read, lacks one of them, or they do not belong together.
pub fn certified_key(keystore: &Keystore) -> Result<CertifiedKey, TlsError> {
    let password = keystore.key_password.as_ref();
    let mut contents = Contents::read(&keystore.chain, password)?;
    if let Some(key) = &keystore.key {
        contents.keys = Contents::read(key, password)?.keys;
    }
    contents.certified_key().map_err(|error| {
        let is_about_key = matches!(error, StoreError::NoKey | StoreError::UnusableKey);
        error.of(keystore.key.as_ref().filter(|_| is_about_key).unwrap_or(&keystore.chain))
    })
}

impl Contents {
    /// Reads PEM whose keys are not encrypted.
    ///
    /// # Errors
    /// It is damaged.
    pub fn of_pem(pem: &[u8]) -> Result<Self, StoreError> {
        parse_pem(pem, None)
    }

    /// The first key, with its certificate in front of the others.
    ///
    /// # Errors
    /// One of them is missing or cannot be used, or they do not belong together.
    pub fn certified_key(self) -> Result<CertifiedKey, StoreError> {
        let key = self.keys.first().ok_or(StoreError::NoKey)?;
        let key = rustls::crypto::ring::sign::any_supported_type(key).map_err(|_| StoreError::UnusableKey)?;
        let public_key = key.public_key().ok_or(StoreError::UnusableKey)?;
        let mut chain = self.certificates;
        let is_own = |it: &CertificateDer<'_>| Summary::of(it).is_some_and(|it| it.public_key == *public_key);
        let missing = if chain.is_empty() { StoreError::NoCertificate } else { StoreError::KeyMismatch };
        let own = chain.iter().position(is_own).ok_or(missing)?;
        chain[..=own].rotate_right(1);
        Ok(CertifiedKey::new(chain, key))
    }

    pub(super) fn read(store: &Store, key_password: Option<&Secret>) -> Result<Self, TlsError> {
        let contents = match store {
            Store::File { path, password } => read_file(path, password.as_ref(), key_password),
            // Environment variables often contain a literal `\n` in place of a newline.
            Store::Inline { pem, .. } => parse_pem(pem.expose().replace("\\n", "\n").as_bytes(), key_password),
        };
        contents.map_err(|error| error.of(store))
    }
}

impl StoreError {
    pub(super) fn of(self, store: &Store) -> TlsError {
        TlsError::Store { store: store.name().to_owned(), error: self }
    }
}

fn read_file(path: &str, password: Option<&Secret>, key_password: Option<&Secret>) -> Result<Contents, StoreError> {
    let mut bytes = Vec::new();
    File::open(path)?.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > STORE_BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {STORE_BYTES_MAX} bytes")).into());
    }
    if JAVA_MARKS.iter().any(|mark| bytes.starts_with(mark)) {
        return Err(StoreError::Jks(path.to_owned()));
    }
    if pem_blocks(&bytes) == 0 && bytes.first() == Some(&DER_SEQUENCE) {
        return parse_pkcs12(&bytes, password.map_or("", Secret::expose));
    }
    parse_pem(&bytes, key_password)
}

fn pem_blocks(bytes: &[u8]) -> usize {
    bytes.windows(PEM_BEGIN.len()).filter(|window| *window == PEM_BEGIN).count()
}

fn parse_pem(bytes: &[u8], key_password: Option<&Secret>) -> Result<Contents, StoreError> {
    let begun = pem_blocks(bytes);
    if begun == 0 {
        return Err(StoreError::Unknown);
    }
    // The library skips an unterminated block, and its errors quote the input, which may be a key.
    let blocks = pem::parse_many(bytes).ok().filter(|blocks| blocks.len() == begun).ok_or(StoreError::BrokenPem)?;
    let mut contents = Contents::default();
    for block in blocks {
        if block.headers().get("DEK-Info").is_some() {
            return Err(StoreError::OldEncryption);
        }
        let der = block.contents().to_vec();
        match block.tag() {
            "CERTIFICATE" => contents.certificates.push(der.into()),
            "PRIVATE KEY" => contents.keys.push(PrivatePkcs8KeyDer::from(der).into()),
            "RSA PRIVATE KEY" => contents.keys.push(PrivatePkcs1KeyDer::from(der).into()),
            "EC PRIVATE KEY" => contents.keys.push(PrivateSec1KeyDer::from(der).into()),
            "ENCRYPTED PRIVATE KEY" => contents.keys.push(decrypt(&der, key_password)?),
            _ => {}
        }
    }
    Ok(contents)
}

fn decrypt(der: &[u8], password: Option<&Secret>) -> Result<PrivateKeyDer<'static>, StoreError> {
    let password = password.ok_or(StoreError::NoKeyPassword)?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| StoreError::OldEncryption)?;
    if encrypted.encryption_algorithm.pbes2().is_none() {
        return Err(StoreError::OldEncryption);
    }
    let key = encrypted.decrypt(password.expose()).map_err(|_| StoreError::WrongKeyPassword)?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

fn parse_pkcs12(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => StoreError::WrongStorePassword,
        other => StoreError::BrokenPkcs12(other.to_string()),
    })?;
    Ok(Contents {
        certificates: archive.certs.iter().map(|bag| bag.cert.as_der().to_vec().into()).collect(),
        keys: archive.keys.iter().map(|bag| PrivatePkcs8KeyDer::from(bag.key.as_der().to_vec()).into()).collect(),
    })
}
