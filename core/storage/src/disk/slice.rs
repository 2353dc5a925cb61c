//! A byte range of a file, and reading it into memory when it cannot be sent directly.

use std::io;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionId};
use highwater_wire::records::BatchHeader;

use super::Pin;
use crate::encryption::{Decryptor, PartitionKeys};

/// A run of bytes in a file, to be sent without being read into the core.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file.
    pub bytes: Pin,
    /// Where the run starts.
    pub pos: u64,
    /// How many bytes its reader gets.
    pub len: u64,
    /// Set if the file is encrypted. The slice must then be read and decrypted, and cannot be sent directly.
    pub encrypted: Option<EncryptedRun>,
    /// The partition and the offset of the fetch that it serves, if it does.
    pub origin: Option<(PartitionId, Offset)>,
}

/// The cause of an [`io::Error`] that concerns one partition's log only, and not the disk. See [`FileSlice::blame`].
#[derive(Debug, thiserror::Error)]
#[error("cannot read partition {partition} from offset {offset}: {error}")]
pub struct Unreadable {
    /// The partition.
    pub partition: PartitionId,
    /// The fetch offset. The corrupt batch is there or later.
    pub offset: Offset,
    error: io::Error,
}

/// The cause of an [`io::Error`] from a read that was not to wait for the device: these bytes are not in memory.
#[derive(Debug, thiserror::Error)]
#[error("the bytes are not cached")]
pub struct CacheMiss(pub Box<FileSlice>);

/// Whether an error says that a file does not hold what was written to it.
pub fn is_corruption(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// The stored form of a run of encrypted batches.
#[derive(Clone, Debug)]
pub struct EncryptedRun {
    /// The keys that decrypt them.
    pub keys: PartitionKeys,
    /// How many bytes they have there.
    pub stored_len: u64,
}

impl FileSlice {
    /// A slice of unencrypted bytes.
    pub fn new(bytes: Pin, pos: u64, len: u64) -> Self {
        Self { bytes, pos, len, encrypted: None, origin: None }
    }

    /// Wraps a failure to read this slice in [`Unreadable`], if the cause is corruption in a partition's log.
    pub fn blame(&self, error: io::Error) -> io::Error {
        match self.origin.filter(|_| is_corruption(&error)) {
            Some((partition, offset)) => io::Error::new(error.kind(), Unreadable { partition, offset, error }),
            None => error,
        }
    }

    /// The bytes in the file that it is made of, the first `len_max` at most.
    #[must_use]
    pub fn stored(&self, len_max: u64) -> Self {
        let len = self.encrypted.as_ref().map_or(self.len, |encrypted| encrypted.stored_len);
        Self::new(Pin::clone(&self.bytes), self.pos, len.min(len_max))
    }

    /// Reads all of it.
    ///
    /// # Errors
    /// As [`Self::take_front`].
    pub fn read(&self) -> io::Result<Bytes> {
        let mut rest = self.clone();
        let bytes = rest.take_front(u64::MAX)?;
        if rest.len == 0 { Ok(bytes) } else { Err(self.no_batches()) }
    }

    /// Reads and consumes the slice's first bytes: at most `len_max`, or one encrypted batch if that is longer.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if an encrypted batch is corrupt.
    pub fn take_front(&mut self, len_max: u64) -> io::Result<Bytes> {
        let mut bytes = self.read_stored(len_max)?;
        let stored_len = match &self.encrypted {
            None => bytes.len(),
            Some(encrypted) => {
                let first_len = BatchHeader::parse(&bytes).map_err(|_| self.no_batches())?.size_in_bytes();
                if first_len > bytes.len() {
                    bytes = self.read_stored(first_len as u64)?;
                }
                Decryptor::new(encrypted.keys.clone()).decrypt_front(&mut bytes)?
            }
        };
        if bytes.len() as u64 > self.len || bytes.is_empty() && self.len > 0 {
            return Err(self.no_batches());
        }

        self.pos += stored_len as u64;
        self.len -= bytes.len() as u64;
        if let Some(encrypted) = &mut self.encrypted {
            encrypted.stored_len -= stored_len as u64;
        }
        Ok(bytes.into())
    }

    fn read_stored(&self, len_max: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.stored(len_max).len).map_err(|_| io::ErrorKind::FileTooLarge)?];
        self.bytes.read_exact_at(self.pos, &mut bytes)?;
        Ok(bytes)
    }

    fn no_batches(&self) -> io::Error {
        let reason = format!(
            "the encrypted batches from byte {} on do not have the length that their segment records",
            self.pos
        );
        io::Error::new(io::ErrorKind::InvalidData, reason)
    }
}
