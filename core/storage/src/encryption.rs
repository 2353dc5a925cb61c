//! The on-disk format of an encrypted topic's batches.
//!
//! An encrypted batch is still a record batch, with a header and a checksum over the stored bytes. Recovery, indexes,
//! truncation and retention therefore need no key, and treat a torn batch like any other.
//!
//! ```text
//! header      61   as the producer's, but for length, checksum, and the codec, which is 7
//! records      n   encrypted, except for a marker's, which recovery reads and which hold no user data
//! checksum     4   the producer's, encrypted
//! codec        1   the producer's, encrypted: some producers compress only what gets shorter by it
//! tag         16   of AES-256-GCM, over all else but the header's checksum
//! serial      15   the upper 13 bytes choose the cipher, with partition and data key; the lower 12 are the nonce
//! version      4   of the topic's data key
//! layout       1   0x82
//! count        4   batches in the segment up to here, so that two reads tell how long a run of them is once decrypted
//! ```
//!
//! Batches in the first layout (`first_layout`) are read, but not written.
//!
//! Invariants:
//! * Nothing that is computed from the bytes of keys, values or headers is stored unencrypted, except for their length.
//! * No serial is used twice: each [`Encryptor`] counts up from 120 random bits. Offsets would not do, because
//!   truncation and compaction put different bytes at the same offset.
//! * A batch decrypts only at the offset and in the partition for which it was encrypted.
//!
//! Deliberately absent: proof that no batch is missing. An attacker with write access to the disk can remove batches or
//! restore older ones.

mod first_layout;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use highwater_base::ids::{KeyVersion, PartitionIndex};
use highwater_security::encryption::{Cipher, DataKey, TAG_LEN};
use highwater_wire::records::{BatchHeader, Marker, crc32c};

/// The bytes that encryption adds to a batch.
pub const OVERHEAD: usize = HIDDEN_LEN + TAG_LEN + Trailer::LEN;

/// Bytes of the producer's checksum and codec.
const HIDDEN_LEN: usize = 4 + 1;

/// Marks this layout. The first one has the codec in its place, which is less than 7.
const LAYOUT: u8 = 0x82;

/// Bytes of the count at the end of an encrypted batch.
pub(crate) const COUNT_LEN: usize = 4;

/// The bits of a batch's attributes that name its codec. No codec has all of them, so no producer's batch does.
const ENCRYPTED: i16 = 0x07;

/// A topic's data keys. The newest one encrypts.
pub type DataKeys = Arc<BTreeMap<KeyVersion, DataKey>>;

/// The keys that encrypt and decrypt one partition's batches.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionKeys {
    /// The topic's data keys.
    pub keys: DataKeys,
    /// The partition's index.
    pub index: PartitionIndex,
}

/// The reason why a batch cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    /// The batch is plaintext: it was inserted into an encrypted log, or is corrupt.
    #[error("a batch of an encrypted topic is not encrypted")]
    NotEncrypted,
    /// The metadata have no such key, or the batch is damaged.
    #[error("the batch at offset {0} is encrypted with data key version {1}, which its topic does not have")]
    UnknownKey(i64, KeyVersion),
    /// The authentication tag does not match.
    #[error("the encrypted batch at offset {0} failed its integrity check")]
    Changed(i64),
}

impl From<DecryptError> for io::Error {
    fn from(error: DecryptError) -> Self {
        Self::new(
            io::ErrorKind::InvalidData,
            format!("{error}; run `highwater log verify` with the master key to locate it"),
        )
    }
}

/// Encrypts the batches of one log.
#[derive(Debug)]
pub struct Encryptor {
    ciphers: Ciphers,
    serial: u128,
}

impl Encryptor {
    /// `random` must be fresh for every instance.
    pub fn new(keys: PartitionKeys, random: u128) -> Self {
        Self { ciphers: Ciphers::new(keys), serial: random }
    }

    /// Its keys.
    pub fn keys(&self) -> &PartitionKeys {
        &self.ciphers.keys
    }

    /// Encrypts a batch into `out` as the `count`th of its segment. Returns its stored header.
    pub fn encrypt(&mut self, header: &BatchHeader, records: &[u8], count: u32, out: &mut Vec<u8>) -> BatchHeader {
        let (&version, _) = self.keys().keys.last_key_value().expect("an encrypted topic has a key");
        self.encrypt_with(version, header, records, count, out)
    }

    /// Decrypts a stored batch, and encrypts it anew into `out`: in the current layout, with the same length, count and
    /// data key.
    ///
    /// # Errors
    /// The batch fails authentication.
    pub fn reencrypt(
        &mut self,
        stored: &[u8],
        decryptor: &mut Decryptor,
        out: &mut Vec<u8>,
    ) -> Result<(), DecryptError> {
        let (header, batch) = decryptor.decrypt(stored)?;
        let (_, Trailer { version, count, .. }) = header_and_trailer(stored).ok_or(DecryptError::NotEncrypted)?;
        self.encrypt_with(version, &header, &batch[BatchHeader::LEN..], count, out);
        Ok(())
    }

    fn encrypt_with(
        &mut self,
        version: KeyVersion,
        header: &BatchHeader,
        records: &[u8],
        count: u32,
        out: &mut Vec<u8>,
    ) -> BatchHeader {
        self.serial = self.serial.wrapping_add(1) & Trailer::SERIAL_MAX;
        let trailer = Trailer { serial: self.serial, version, count };
        let mut stored = stored_header(header);

        out.reserve(stored.size_in_bytes());
        let at = out.len();
        out.put_bytes(0, BatchHeader::LEN);
        out.put_slice(records);
        out.put_u32(header.crc);
        out.put_u8((header.attributes & ENCRYPTED).to_be_bytes()[1]);

        let (public, secret) = trailer.divide(&stored, &mut out[at + BatchHeader::LEN..]);
        let tag = self.ciphers.of(&trailer).expect("the topic has that key").seal(trailer.nonce(), &public, secret);
        out.put_slice(&tag);
        trailer.write(out);

        // The stored checksum covers the ciphertext, so that recovery needs no key.
        stored.crc = crc32c(&[&stored.to_bytes()[BatchHeader::CHECKSUMMED_FROM..], &out[at + BatchHeader::LEN..]]);
        out[at..][..BatchHeader::LEN].copy_from_slice(&stored.to_bytes());
        stored
    }
}

/// Decrypts the batches of one partition.
#[derive(Debug)]
pub struct Decryptor(Ciphers);

impl Decryptor {
    /// Creates a decryptor for the partition that has these keys.
    pub fn new(keys: PartitionKeys) -> Self {
        Self(Ciphers::new(keys))
    }

    /// Decrypts one whole batch into the bytes that its producer sent.
    ///
    /// # Errors
    /// The batch fails authentication.
    pub fn decrypt(&mut self, stored: &[u8]) -> Result<(BatchHeader, Bytes), DecryptError> {
        let mut batch = stored.to_vec();
        let header = self.decrypt_in_place(&mut batch)?;
        batch.truncate(header.size_in_bytes());
        Ok((header, batch.into()))
    }

    /// Decrypts the whole batches at the start of `bytes` in place, and drops the rest. Returns their stored length.
    ///
    /// # Errors
    /// A batch fails authentication.
    pub fn decrypt_front(&mut self, bytes: &mut Vec<u8>) -> Result<usize, DecryptError> {
        let mut read = 0;
        let mut written = 0;
        while let Ok(stored) = BatchHeader::parse(&bytes[read..])
            && let Some(batch) = bytes[read..].get_mut(..stored.size_in_bytes())
        {
            let len = self.decrypt_in_place(batch)?.size_in_bytes();
            bytes.copy_within(read..read + len, written);
            read += len + OVERHEAD;
            written += len;
        }
        bytes.truncate(written);
        Ok(read)
    }

    fn decrypt_in_place(&mut self, batch: &mut [u8]) -> Result<BatchHeader, DecryptError> {
        let (stored, trailer) = header_and_trailer(batch).ok_or(DecryptError::NotEncrypted)?;
        let cipher = self.0.of(&trailer).ok_or(DecryptError::UnknownKey(stored.base_offset, trailer.version))?;
        let open = if has_plaintext_checksum(batch) { first_layout::open } else { open };
        let header = open(cipher, &stored, &trailer, &mut batch[BatchHeader::LEN..]);
        let header = header.ok_or(DecryptError::Changed(stored.base_offset))?;
        batch[..BatchHeader::LEN].copy_from_slice(&header.to_bytes());
        Ok(header)
    }
}

/// Decrypts what follows a stored header in place. Returns the producer's header, unless authentication fails.
fn open(cipher: &Cipher, stored: &BatchHeader, trailer: &Trailer, body: &mut [u8]) -> Option<BatchHeader> {
    let (body, end) = body.split_at_mut(body.len() - Trailer::LEN);
    let (body, tag) = body.split_last_chunk_mut()?;
    let (public, secret) = trailer.divide(stored, body);
    if !(public.ends_with(end) && cipher.open(trailer.nonce(), &public, secret, *tag)) {
        return None;
    }
    let [crc @ .., codec] = *secret.last_chunk::<HIDDEN_LEN>()?;
    Some(producers_header(stored, u32::from_be_bytes(crc), codec))
}

/// Whether a stored batch is encrypted.
pub fn is_encrypted_batch(header: &BatchHeader) -> bool {
    header.attributes & ENCRYPTED == ENCRYPTED
}

/// Whether a stored batch is encrypted in the first layout, which does not hide the checksum of its plaintext.
pub fn has_plaintext_checksum(stored: &[u8]) -> bool {
    whole_header(stored).is_some() && i16::from(stored[stored.len() - COUNT_LEN - 1]) < ENCRYPTED
}

/// The version of the key that a stored batch is encrypted with, if any.
pub fn key_version(stored: &[u8]) -> Option<KeyVersion> {
    header_and_trailer(stored).map(|(_, trailer)| trailer.version)
}

/// The transaction marker in a stored batch, encrypted or not; `None` for a data batch.
pub fn marker_of(header: &BatchHeader, stored: &[u8]) -> Option<Marker> {
    if !(header.is_control() && is_encrypted_batch(header)) {
        return Marker::of(header, stored);
    }
    // A marker is never compressed, and reading it takes no checksum.
    let header = producers_header(&whole_header(stored)?, 0, 0);
    Marker::of(&header, &[&header.to_bytes(), &stored[BatchHeader::LEN..header.size_in_bytes()]].concat())
}

/// The header of a batch after encryption, except for its checksum.
fn stored_header(header: &BatchHeader) -> BatchHeader {
    let batch_length = header.batch_length + OVERHEAD as i32;
    BatchHeader { batch_length, attributes: header.attributes | ENCRYPTED, ..*header }
}

/// The header of a batch before encryption.
fn producers_header(stored: &BatchHeader, crc: u32, codec: u8) -> BatchHeader {
    let batch_length = stored.batch_length - OVERHEAD as i32;
    let attributes = stored.attributes & !ENCRYPTED;
    BatchHeader { batch_length, attributes: attributes | i16::from(codec), crc, ..*stored }
}

/// The header, if these bytes are exactly one encrypted batch.
fn whole_header(stored: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse(stored).ok().filter(is_encrypted_batch)?;
    (header.size_in_bytes() == stored.len() && stored.len() >= BatchHeader::LEN + OVERHEAD).then_some(header)
}

/// The stored header and the trailer of an encrypted batch in either layout.
fn header_and_trailer(stored: &[u8]) -> Option<(BatchHeader, Trailer)> {
    let header = whole_header(stored)?;
    let trailer = match has_plaintext_checksum(stored) {
        true => first_layout::trailer(stored.last_chunk()?),
        false => Trailer::read(stored.last_chunk()?),
    };
    Some((header, trailer))
}

/// What follows the tag.
struct Trailer {
    serial: u128,
    version: KeyVersion,
    count: u32,
}

impl Trailer {
    const SERIAL_LEN: usize = 15;
    const SERIAL_MAX: u128 = u128::MAX >> u8::BITS;
    const LEN: usize = Self::SERIAL_LEN + 4 + 1 + COUNT_LEN;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_slice(&self.serial.to_be_bytes()[1..]);
        out.put_u32(self.version.0);
        out.put_u8(LAYOUT);
        out.put_u32(self.count);
    }

    fn read(bytes: &[u8; Self::LEN]) -> Self {
        let mut bytes = &bytes[..];
        let mut serial = [0; size_of::<u128>()];
        bytes.copy_to_slice(&mut serial[1..]);
        let version = KeyVersion(bytes.get_u32());
        let _layout = bytes.get_u8();
        Self { serial: u128::from_be_bytes(serial), version, count: bytes.get_u32() }
    }

    /// The part of the serial that the batches of one cipher share. Few do, so that AES-GCM stays far from its limits.
    fn series(&self) -> u128 {
        self.serial >> u16::BITS
    }

    fn nonce(&self) -> [u8; 12] {
        *self.serial.to_be_bytes().last_chunk().expect("a serial is longer than a nonce")
    }

    /// Splits a batch into the bytes that are only authenticated, which end with the trailer, and those that are also
    /// encrypted. `body` is what lies between header and tag.
    fn divide<'a>(&self, stored: &BatchHeader, body: &'a mut [u8]) -> (Vec<u8>, &'a mut [u8]) {
        let (readable, secret) = body.split_at_mut(if stored.is_control() { body.len() - HIDDEN_LEN } else { 0 });
        let mut public = Vec::with_capacity(BatchHeader::LEN + readable.len() + Self::LEN);
        public.put_slice(&BatchHeader { crc: 0, ..*stored }.to_bytes());
        public.put_slice(readable);
        self.write(&mut public);
        (public, secret)
    }
}

/// The ciphers of a partition. Neighbours mostly share one, so the last is kept.
#[derive(Debug)]
struct Ciphers {
    keys: PartitionKeys,
    last: Option<Box<((KeyVersion, u128), Cipher)>>,
}

impl Ciphers {
    fn new(keys: PartitionKeys) -> Self {
        Self { keys, last: None }
    }

    fn of(&mut self, trailer: &Trailer) -> Option<&Cipher> {
        let name = (trailer.version, trailer.series());
        if self.last.as_ref().is_none_or(|last| last.0 != name) {
            let context = [&self.keys.index.0.to_be_bytes()[..], &trailer.series().to_be_bytes()];
            self.last = Some(Box::new((name, self.keys.keys.get(&trailer.version)?.cipher(&context))));
        }
        self.last.as_ref().map(|last| &last.1)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use highwater_security::encryption::Seed;
    use highwater_wire::records::{BatchBuilder, Compression, ControlType, Record, verify_crc};

    pub(crate) use super::first_layout::tests::in_first_layout;
    use super::*;

    /// The keys of a partition whose topic has these versions.
    pub(crate) fn keys(index: i32, versions: &[u32]) -> PartitionKeys {
        let key = |version: &u32| (KeyVersion(*version), DataKey::new(&Seed([1; 32]), &version.to_be_bytes()));
        PartitionKeys { keys: Arc::new(versions.iter().map(key).collect()), index: PartitionIndex(index) }
    }

    fn batch(compression: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(compression).base_offset(5).leader_epoch(2);
        builder.push(&Record { value: Some("a secret".into()), ..Record::default() });
        builder.build()
    }

    fn encrypted(encryptor: &mut Encryptor, batch: &[u8]) -> Vec<u8> {
        let mut stored = Vec::new();
        encryptor.encrypt(&BatchHeader::parse(batch).unwrap(), &batch[BatchHeader::LEN..], 1, &mut stored);
        stored
    }

    fn decrypted(keys: PartitionKeys, stored: &[u8]) -> Result<Bytes, DecryptError> {
        Decryptor::new(keys).decrypt(stored).map(|(_, batch)| batch)
    }

    #[test]
    fn an_encrypted_batch_is_valid_hides_its_records_and_decrypts_unchanged() {
        for batch in [batch(Compression::None), batch(Compression::Zstd)] {
            let stored = encrypted(&mut Encryptor::new(keys(0, &[1]), 0), &batch);
            assert_eq!((verify_crc(&stored), stored.len()), (Ok(()), batch.len() + OVERHEAD));
            assert!(!stored.windows(6).any(|window| window == b"secret"));
            assert_eq!(decrypted(keys(0, &[1, 2]), &stored), Ok(batch));
        }
    }

    /// With the checksum of the plaintext, a thief could test guesses of a short value until one fits.
    #[test]
    fn a_stored_batch_does_not_contain_the_checksum_of_its_plaintext() {
        let batch = batch(Compression::None);
        let crc = BatchHeader::parse(&batch).unwrap().crc.to_be_bytes();
        let stored = encrypted(&mut Encryptor::new(keys(0, &[1]), 0), &batch);
        assert!(!stored.windows(4).any(|window| window == crc) && !has_plaintext_checksum(&stored));
    }

    /// Each varying byte outside the header and the cipher would be a place for a leak.
    #[test]
    fn what_follows_the_tag_depends_neither_on_the_records_nor_on_their_codec() {
        let [plain, compressed] = [Compression::None, Compression::Zstd]
            .map(|codec| encrypted(&mut Encryptor::new(keys(0, &[1]), 0), &batch(codec)));
        assert_eq!(plain.last_chunk::<{ Trailer::LEN }>(), compressed.last_chunk());
    }

    #[test]
    fn every_changed_bit_is_noticed_by_the_tag_or_by_the_checksum_that_it_is() {
        let marker = Marker { control: ControlType::Commit, coordinator_epoch: 3 }.to_batch(7, 0, 0);
        let in_both_layouts = |batch: Bytes| {
            let current = encrypted(&mut Encryptor::new(keys(0, &[1]), 0), &batch);
            [(in_first_layout(&batch, 1, 1), batch.clone()), (current, batch)]
        };
        for (stored, batch) in [batch(Compression::None), marker].into_iter().flat_map(in_both_layouts) {
            for bit in 0..8 * stored.len() {
                let mut changed = stored.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let is_checksum = (17..BatchHeader::CHECKSUMMED_FROM).contains(&(bit / 8));
                assert_eq!(decrypted(keys(0, &[1]), &changed).ok(), is_checksum.then(|| batch.clone()), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_batch_is_rejected_in_another_partition_without_its_key_or_unencrypted() {
        let batch = batch(Compression::None);
        let stored = encrypted(&mut Encryptor::new(keys(0, &[1, 2]), 0), &batch);
        assert_eq!(decrypted(keys(1, &[1, 2]), &stored), Err(DecryptError::Changed(5)));
        assert_eq!(decrypted(keys(0, &[1]), &stored), Err(DecryptError::UnknownKey(5, KeyVersion(2))));
        assert_eq!(decrypted(keys(0, &[1, 2]), &batch), Err(DecryptError::NotEncrypted));
    }

    #[test]
    fn a_batch_never_encrypts_the_same_way_twice_even_across_ciphers() {
        let (batch, mut encryptor) = (batch(Compression::None), Encryptor::new(keys(0, &[1]), u128::MAX - 2));
        let all: Vec<_> = (0..4).map(|_| encrypted(&mut encryptor, &batch)).collect();
        let records = all.iter().map(|stored| &stored[BatchHeader::LEN..batch.len()]);
        assert_eq!(records.collect::<std::collections::BTreeSet<_>>().len(), 4);
        let mut bytes = [&all.concat(), &all[0][..70]].concat();
        assert_eq!(Decryptor::new(keys(0, &[1])).decrypt_front(&mut bytes), Ok(4 * all[0].len()));
        assert_eq!(bytes, batch.repeat(4));
    }

    #[test]
    fn a_marker_is_read_without_a_key() {
        let marker = Marker { control: ControlType::Abort, coordinator_epoch: 3 };
        let batch = marker.to_batch(7, 0, 0);
        for stored in [encrypted(&mut Encryptor::new(keys(0, &[1]), 0), &batch), in_first_layout(&batch, 1, 1)] {
            assert_eq!(marker_of(&BatchHeader::parse(&stored).unwrap(), &stored), Some(marker));
        }
    }
}
