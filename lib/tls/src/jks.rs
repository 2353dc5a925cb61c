//! Reads Java's JKS keystores and truststores.
//!
//! A file is a header, its entries, and a SHA-1 digest that is keyed with the store password. An entry is a trusted
//! certificate, or a private key with its chain. A key is XORed with a SHA-1 key stream from the key password.

use std::io;

use highwater_security::Secret;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _};

use super::store::StoreError;

/// The first bytes of a JKS file.
pub(super) const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];

const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
/// The format's constant between the password and the contents in the store's digest.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

/// The entries of a JKS file.
#[derive(Debug, Default)]
pub(super) struct Jks {
    pub trusted: Vec<CertificateDer<'static>>,
    pub keys: Vec<KeyEntry>,
}

/// A private key with its certificates, its own first.
#[derive(Debug)]
pub(super) struct KeyEntry {
    encrypted: Vec<u8>,
    pub chain: Vec<CertificateDer<'static>>,
}

/// The unread part of a file.
struct Reader<'a>(&'a [u8]);

impl Jks {
    /// Without a password the digest is not checked, as in Java.
    pub fn parse(bytes: &[u8], password: Option<&Secret>) -> Result<Self, StoreError> {
        let (body, digest) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(malformed)?;
        let jks = Reader(body).entries().ok_or_else(malformed)?;
        if password.is_some_and(|password| sha1(&[&utf16(password), DIGEST_SALT, body]) != *digest) {
            return Err(StoreError::WrongStorePassword);
        }
        Ok(jks)
    }
}

impl KeyEntry {
    pub fn decrypt(&self, password: &Secret) -> Result<PrivatePkcs8KeyDer<'static>, StoreError> {
        let (salt, rest) = self.ciphertext().and_then(<[u8]>::split_first_chunk).ok_or_else(malformed)?;
        let (masked, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(malformed)?;
        let password = utf16(password);
        let blocks = std::iter::successors(Some(*salt), |block| Some(sha1(&[&password, block.as_slice()]))).skip(1);
        let key: Vec<u8> = masked.iter().zip(blocks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
        if sha1(&[&password, &key]) == *checksum { Ok(key.into()) } else { Err(StoreError::WrongKeyPassword) }
    }

    /// The second field of the `EncryptedPrivateKeyInfo`. The first names the only algorithm that JKS has.
    fn ciphertext(&self) -> Option<&[u8]> {
        let (_, info) = Any::from_der(&self.encrypted).ok()?;
        let (rest, _algorithm) = Any::from_der(info.data).ok()?;
        Any::from_der(rest).ok().map(|(_, octets)| octets.data)
    }
}

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Jks> {
        let (_magic, version, count) = (self.u32()?, self.u32()?, self.u32()?);
        if !(1..=2).contains(&version) {
            return None;
        }
        let mut jks = Jks::default();
        for _ in 0..count {
            let (kind, _alias, _created) = (self.u32()?, self.text()?, self.take(8)?);
            match kind {
                KEY_ENTRY => {
                    let encrypted = self.sized()?.to_vec();
                    let chain = (0..self.u32()?).map(|_| self.certificate(version)).collect::<Option<_>>()?;
                    jks.keys.push(KeyEntry { encrypted, chain });
                }
                CERTIFICATE_ENTRY => jks.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        self.0.is_empty().then_some(jks)
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version == 2 {
            let _type = self.text()?;
        }
        Some(self.sized()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(len.into())
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.u32()?).ok()?;
        self.take(len)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }
}

fn utf16(password: &Secret) -> Vec<u8> {
    password.expose().encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn sha1(parts: &[&[u8]]) -> [u8; SHA1_OUTPUT_LEN] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("that is the length of SHA-1")
}

fn malformed() -> StoreError {
    io::Error::other("the JKS file is truncated or corrupt").into()
}
