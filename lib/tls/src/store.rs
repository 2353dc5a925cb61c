//! Keystores and truststores in PEM, PKCS#12 or JKS. The format is detected from the contents.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::Arc;

use highwater_base::config::{Keystore, Store};
use highwater_security::Secret;
use p12_keystore::Pkcs12Archive;
use pem::Pem;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::Summary;
use super::jks::{self, Jks};
use super::{TlsError, ec_key};

/// Maximum size of a store. A system CA bundle is about a quarter of a megabyte.
const STORE_BYTES_MAX: u64 = 8 * 1024 * 1024;

const PEM_BEGIN: &[u8] = b"-----BEGIN ";
const JCEKS_MAGIC: [u8; 4] = [0xCE; 4];
const DER_SEQUENCE: u8 = 0x30;

/// What is wrong with a store, as the end of a sentence that begins with its name.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be read, or is too large.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// It is in Java's JCEKS format.
    #[error(
        "is in the unsupported JCEKS format; convert it: keytool -importkeystore -srckeystore {0} -destkeystore \
         {0}.p12 -deststoretype PKCS12"
    )]
    Jks(String),
    /// The format is unknown.
    #[error("is neither PEM nor PKCS12 nor JKS")]
    Unknown,
    /// A PEM block is unterminated or is not base64.
    #[error("has a truncated or corrupt PEM block")]
    BrokenPem,
    /// The integrity check of a PKCS#12 or JKS file fails.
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

/// What a truststore holds. Its private keys are ignored.
pub(super) struct Trusted {
    pub certificates: Vec<CertificateDer<'static>>,
    /// Certificate revocation lists, in DER.
    pub crls: Vec<Vec<u8>>,
}

/// A store in its own format.
enum Parsed {
    Pem(Vec<Pem>),
    Pkcs12(Contents),
    Jks(Jks),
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
        Self::of_blocks(&parse_pem(pem)?, None)
    }

    /// The first key, with its certificate in front of the others.
    ///
    /// # Errors
    /// One of them is missing or cannot be used, or they do not belong together.
    pub fn certified_key(self) -> Result<CertifiedKey, StoreError> {
        let key = self.keys.first().ok_or(StoreError::NoKey)?;
        let key = signing_key(key, &self.certificates).ok_or(StoreError::UnusableKey)?;
        let public_key = key.public_key().ok_or(StoreError::UnusableKey)?;
        let mut chain = self.certificates;
        let is_own = |it: &CertificateDer<'_>| Summary::of(it).is_some_and(|it| it.public_key == *public_key);
        let missing = if chain.is_empty() { StoreError::NoCertificate } else { StoreError::KeyMismatch };
        let own = chain.iter().position(is_own).ok_or(missing)?;
        chain[..=own].rotate_right(1);
        Ok(CertifiedKey::new(chain, key))
    }

    fn read(store: &Store, key_password: Option<&Secret>) -> Result<Self, TlsError> {
        let contents = Parsed::read(store).and_then(|parsed| match parsed {
            Parsed::Pem(blocks) => Self::of_blocks(&blocks, key_password),
            Parsed::Pkcs12(contents) => Ok(contents),
            Parsed::Jks(jks) => Self::of_jks(jks, key_password.or(password_of(store))),
        });
        contents.map_err(|error| error.of(store))
    }

    fn of_blocks(blocks: &[Pem], key_password: Option<&Secret>) -> Result<Self, StoreError> {
        let mut contents = Self::default();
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

    fn of_jks(jks: Jks, key_password: Option<&Secret>) -> Result<Self, StoreError> {
        let entry = jks.keys.into_iter().next().ok_or(StoreError::NoKey)?;
        let key = entry.decrypt(key_password.ok_or(StoreError::NoKeyPassword)?)?;
        Ok(Self { certificates: entry.chain, keys: vec![key.into()] })
    }
}

impl Trusted {
    pub fn read(store: &Store) -> Result<Self, TlsError> {
        Ok(match Parsed::read(store).map_err(|error| error.of(store))? {
            Parsed::Pem(blocks) => {
                let tagged = |tag| blocks.iter().filter(move |it| it.tag() == tag).map(|it| it.contents().to_vec());
                Self {
                    certificates: tagged("CERTIFICATE").map(Into::into).collect(),
                    crls: tagged("X509 CRL").collect(),
                }
            }
            Parsed::Pkcs12(contents) => Self { certificates: contents.certificates, crls: Vec::new() },
            Parsed::Jks(Jks { mut trusted, keys }) => {
                // Java trusts the certificate of a key entry, but not its issuers.
                trusted.extend(keys.into_iter().filter_map(|entry| entry.chain.into_iter().next()));
                Self { certificates: trusted, crls: Vec::new() }
            }
        })
    }
}

impl Parsed {
    fn read(store: &Store) -> Result<Self, StoreError> {
        let (path, password) = match store {
            Store::File { path, password } => (path, password.as_ref()),
            // Environment variables often contain a literal `\n` in place of a newline.
            Store::Inline { pem, .. } => return parse_pem(pem.expose().replace("\\n", "\n").as_bytes()).map(Self::Pem),
        };
        let bytes = read_file(path)?;
        if bytes.starts_with(&jks::MAGIC) {
            Jks::parse(&bytes, password).map(Self::Jks)
        } else if bytes.starts_with(&JCEKS_MAGIC) {
            Err(StoreError::Jks(path.clone()))
        } else if pem_blocks(&bytes) == 0 && bytes.first() == Some(&DER_SEQUENCE) {
            parse_pkcs12(&bytes, password.map_or("", Secret::expose)).map(Self::Pkcs12)
        } else {
            parse_pem(&bytes).map(Self::Pem)
        }
    }
}

impl StoreError {
    pub(super) fn of(self, store: &Store) -> TlsError {
        TlsError::Store { store: store.name().to_owned(), error: self }
    }
}

fn signing_key(key: &PrivateKeyDer<'_>, certificates: &[CertificateDer<'_>]) -> Option<Arc<dyn SigningKey>> {
    let load = |key: &PrivateKeyDer<'_>| rustls::crypto::ring::sign::any_supported_type(key).ok();
    load(key).or_else(|| certificates.iter().find_map(|certificate| load(&ec_key::with_point_of(key, certificate)?)))
}

fn password_of(store: &Store) -> Option<&Secret> {
    match store {
        Store::File { password, .. } => password.as_ref(),
        Store::Inline { .. } => None,
    }
}

fn read_file(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > STORE_BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {STORE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

fn pem_blocks(bytes: &[u8]) -> usize {
    bytes.windows(PEM_BEGIN.len()).filter(|window| *window == PEM_BEGIN).count()
}

fn parse_pem(bytes: &[u8]) -> Result<Vec<Pem>, StoreError> {
    let begun = pem_blocks(bytes);
    if begun == 0 {
        return Err(StoreError::Unknown);
    }
    // The library skips an unterminated block, and its errors quote the input, which may be a key.
    pem::parse_many(bytes).ok().filter(|blocks| blocks.len() == begun).ok_or(StoreError::BrokenPem)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn store(name: &str, password: Option<&str>) -> Store {
        let path = format!("{}/tests/keytool/{name}", env!("CARGO_MANIFEST_DIR"));
        Store::File { path, password: password.map(Secret::from) }
    }

    fn subjects(certificates: &[CertificateDer<'_>]) -> Vec<String> {
        certificates.iter().map(|der| Summary::of(der).unwrap().subject).collect()
    }

    fn open(name: &str, password: &str, key_password: Option<&str>) -> Result<Vec<String>, String> {
        let key_password = key_password.map(Secret::from);
        let keystore = Keystore { chain: store(name, Some(password)), key: None, key_password };
        certified_key(&keystore).map(|key| subjects(&key.cert)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_ec_keys_of_keytool_load_from_pkcs12_and_jks() {
        assert_eq!(open("p384.p12", "secret12", None).unwrap(), ["CN=p384"]);
        assert_eq!(open("p256.jks", "secret12", Some("other123")).unwrap(), ["CN=p256"]);
        assert!(open("p256.jks", "secret12", None).unwrap_err().ends_with("decrypted with ssl.key.password"));
        assert!(open("p256.jks", "wrong", Some("other123")).unwrap_err().contains("with the configured password"));
    }

    #[test]
    fn a_jks_truststore_needs_no_password() {
        let trusted = Trusted::read(&store("p256.jks", None)).unwrap();
        assert_eq!(subjects(&trusted.certificates), ["CN=p384", "CN=p256"]);
    }

    #[test]
    fn a_damaged_jks_file_is_rejected_without_a_panic() {
        let (whole, password) = (read_file(store("p256.jks", None).name()).unwrap(), Secret::from("secret12"));
        for at in 0..whole.len() {
            assert!(Jks::parse(&whole[..at], None).is_err());
            let mut flipped = whole.clone();
            flipped[at] ^= 0x80;
            assert!(Jks::parse(&flipped, Some(&password)).is_err());
            let _ = Jks::parse(&flipped, None).and_then(|jks| Contents::of_jks(jks, Some(&password)));
        }
    }
}
