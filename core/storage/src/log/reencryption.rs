//! Re-encryption of a segment whose batches do not hide the checksum of their plaintext.
//!
//! The result has every batch at the same position, so it can replace the segment by a rename, and the log's indexes
//! and checkpoint stay valid. Each batch keeps its data key: outside a running broker it is unknown whether the record
//! of a newer key was committed.

use std::io;

use highwater_wire::records::BatchError;

use super::scan::{Scanned, Scanner};
use crate::disk::{Disk, LogPath, OpenMode};
use crate::encryption::{DecryptError, Decryptor, Encryptor, has_plaintext_checksum, is_encrypted_batch};

/// Why a segment cannot be re-encrypted.
#[derive(Debug, thiserror::Error)]
pub enum ReencryptError {
    /// The segment is torn or corrupt.
    #[error("there is no valid batch at byte {0}: {1}")]
    Invalid(u64, BatchError),
    /// A batch fails authentication.
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    /// The segment cannot be read, or the result cannot be written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Whether a segment has a batch that needs re-encryption. This takes no key, and reads one batch of an unencrypted
/// segment.
///
/// # Errors
/// The segment has an invalid batch before the first such batch, or cannot be read.
pub fn is_needed(disk: &mut dyn Disk, segment: &LogPath) -> Result<bool, ReencryptError> {
    with_scanner(disk, segment, |disk, mut scanner| {
        loop {
            match scanner.next(disk)? {
                Scanned::Batch(header) if !is_encrypted_batch(&header) => return Ok(false),
                Scanned::Batch(header) if has_plaintext_checksum(scanner.batch(&header)) => return Ok(true),
                Scanned::Batch(_) => {}
                Scanned::End => return Ok(false),
                Scanned::Bad(error) => return Err(ReencryptError::Invalid(scanner.position(), error)),
            }
        }
    })
}

/// Passes the re-encrypted batches of a segment to `write`, in order.
///
/// # Errors
/// A batch is invalid, or reading or writing fails. What was written must be discarded.
pub fn reencrypt(
    disk: &mut dyn Disk,
    segment: &LogPath,
    encryptor: &mut Encryptor,
    write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), ReencryptError> {
    let mut decryptor = Decryptor::new(encryptor.keys().clone());
    let mut batch = Vec::new();
    with_scanner(disk, segment, |disk, mut scanner| {
        loop {
            let header = match scanner.next(disk)? {
                Scanned::Batch(header) => header,
                Scanned::End => return Ok(()),
                Scanned::Bad(error) => return Err(ReencryptError::Invalid(scanner.position(), error)),
            };
            batch.clear();
            encryptor.reencrypt(scanner.batch(&header), &mut decryptor, &mut batch)?;
            assert_eq!(batch.len(), header.size_in_bytes(), "the index must still find every batch");
            write(&batch)?;
        }
    })
}

fn with_scanner<T>(
    disk: &mut dyn Disk,
    segment: &LogPath,
    scan: impl FnOnce(&dyn Disk, Scanner) -> Result<T, ReencryptError>,
) -> Result<T, ReencryptError> {
    let file = disk.open(segment, OpenMode::Existing)?;
    let result = Scanner::new(disk, file, 0).map_err(Into::into).and_then(|scanner| scan(disk, scanner));
    disk.close(file);
    result
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, BatchHeader, Batches, Compression, ControlType, Marker, Record};

    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::encryption::key_version;
    use crate::encryption::tests::{in_first_layout, keys};

    fn reencrypted(stored: &[u8]) -> Result<Option<Vec<u8>>, ReencryptError> {
        let (mut disk, path, mut out) = (MemoryDisk::new(), LogPath::root().join("segment"), Vec::new());
        disk.replace(&path, stored).unwrap();
        if !is_needed(&mut disk, &path)? {
            return Ok(None);
        }
        let mut write = |bytes: &[u8]| io::Write::write_all(&mut out, bytes);
        reencrypt(&mut disk, &path, &mut Encryptor::new(keys(0, &[1, 2, 3]), 7), &mut write)?;
        Ok(Some(out))
    }

    /// Compressed records and a marker in the first layout under two keys, then records in the current one.
    fn segment() -> (Vec<u8>, Vec<u8>) {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        builder.push(&Record { value: Some("1234".into()), ..Record::default() });
        let records = builder.build();
        let marker = Marker { control: ControlType::Commit, coordinator_epoch: 1 }.to_batch(7, 0, 0);
        let mut stored = [in_first_layout(&records, 1, 1), in_first_layout(&marker, 2, 2)].concat();
        let header = BatchHeader::parse(&records).unwrap();
        Encryptor::new(keys(0, &[2]), 1 << 64).encrypt(&header, &records[BatchHeader::LEN..], 3, &mut stored);
        ([&records[..], &marker, &records].concat(), stored)
    }

    #[test]
    fn batches_keep_their_contents_positions_keys_and_counts() {
        let (plain, stored) = segment();
        let mut new = reencrypted(&stored).unwrap().unwrap();
        let outline = |bytes: &[u8]| {
            let batches = Batches(bytes.to_vec().into()).map(|batch| batch.unwrap().1);
            batches.map(|batch| (batch.len(), key_version(&batch), *batch.last().unwrap())).collect::<Vec<_>>()
        };
        assert_eq!(outline(&new), outline(&stored));
        assert!(reencrypted(&new).unwrap().is_none() && reencrypted(&plain).unwrap().is_none());
        Decryptor::new(keys(0, &[1, 2])).decrypt_front(&mut new).unwrap();
        assert_eq!(new, plain);
    }

    #[test]
    fn a_torn_segment_is_rejected() {
        let (_, stored) = segment();
        assert!(matches!(reencrypted(&stored[..stored.len() - 1]), Err(ReencryptError::Invalid(..))));
    }
}
