//! The layout of encrypted batches in data directories of formats 1 and 2. It is only read.
//!
//! ```text
//! header      61   as in the current layout
//! records      n   the same
//! tag         16   of AES-256-GCM, over the producer's header, the records, and all that follows
//! serial      16
//! version      4
//! checksum     4   the producer's, unencrypted: guesses of the records can be tested against it
//! codec        1   the producer's, unencrypted
//! count        4
//! ```
//!
//! A batch has the same length in both layouts, so re-encrypting a segment changes no position in it.

use bytes::Buf as _;
use highwater_base::ids::KeyVersion;
use highwater_security::encryption::{Cipher, TAG_LEN};
use highwater_wire::records::BatchHeader;

use super::{OVERHEAD, Trailer, producers_header};

/// Bytes that follow the tag.
const TRAILER_LEN: usize = OVERHEAD - TAG_LEN;

/// The fields that both layouts have.
pub(super) fn trailer(bytes: &[u8; TRAILER_LEN]) -> Trailer {
    read(bytes).0
}

/// Decrypts what follows a stored header in place. Returns the producer's header, unless authentication fails.
pub(super) fn open(cipher: &Cipher, stored: &BatchHeader, trailer: &Trailer, body: &mut [u8]) -> Option<BatchHeader> {
    let (body, end) = body.split_last_chunk_mut()?;
    let (records, tag) = body.split_last_chunk_mut()?;
    let (_, crc, codec) = read(end);
    let header = producers_header(stored, crc, codec);
    let (public, secret) = divide(&header, end, records);
    cipher.open(trailer.nonce(), &public, secret, *tag).then_some(header)
}

/// The trailer, with the producer's checksum and codec.
fn read(bytes: &[u8; TRAILER_LEN]) -> (Trailer, u32, u8) {
    let mut bytes = &bytes[..];
    let serial = bytes.get_u128();
    let version = KeyVersion(bytes.get_u32());
    let crc = bytes.get_u32();
    let codec = bytes.get_u8();
    (Trailer { serial, version, count: bytes.get_u32() }, crc, codec)
}

/// Splits a batch into the bytes that are only authenticated and those that are also encrypted.
fn divide<'a>(header: &BatchHeader, trailer: &[u8], records: &'a mut [u8]) -> (Vec<u8>, &'a mut [u8]) {
    let (readable, secret) = records.split_at_mut(if header.is_control() { records.len() } else { 0 });
    ([&header.to_bytes(), trailer, readable].concat(), secret)
}

#[cfg(test)]
pub(super) mod tests {
    use highwater_wire::records::crc32c;

    use super::super::tests::keys;
    use super::super::{Ciphers, ENCRYPTED, stored_header};
    use super::*;

    /// A batch of partition 0 in this layout, as the `count`th of its segment.
    pub(crate) fn in_first_layout(batch: &[u8], version: u32, count: u32) -> Vec<u8> {
        let (header, mut records) = (BatchHeader::parse(batch).unwrap(), batch[BatchHeader::LEN..].to_vec());
        let trailer = Trailer { serial: u128::MAX - u128::from(count), version: KeyVersion(version), count };
        let (crc, codec) = (header.crc.to_be_bytes(), [(header.attributes & ENCRYPTED) as u8]);
        let end =
            [&trailer.serial.to_be_bytes()[..], &version.to_be_bytes(), &crc, &codec, &count.to_be_bytes()].concat();
        let (public, secret) = divide(&header, &end, &mut records);
        let tag = Ciphers::new(keys(0, &[version])).of(&trailer).unwrap().seal(trailer.nonce(), &public, secret);
        let (mut stored, body) = (stored_header(&header), [&records[..], &tag, &end].concat());
        stored.crc = crc32c(&[&stored.to_bytes()[BatchHeader::CHECKSUMMED_FROM..], &body]);
        [&stored.to_bytes()[..], &body].concat()
    }
}
