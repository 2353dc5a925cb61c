//! The log of an encrypted topic: it writes [encrypted](crate::encryption) batches, and its readers decrypt them.

use std::io;

use highwater_wire::records::BatchHeader;

use super::Log;
use super::direct::WritePath;
use super::segment::Segment;
use crate::disk::{Disk, EncryptedRun, FileSlice};
use crate::encryption::{COUNT_LEN, Encryptor, OVERHEAD, PartitionKeys};

impl Log {
    /// Encrypts all further appends. An encrypted log opens without keys, but needs them before it is used.
    pub fn encrypt_with(&mut self, encryptor: Encryptor) {
        self.encryptor = Some(encryptor);
    }

    /// The keys that decrypt its batches, if it is encrypted.
    pub fn keys(&self) -> Option<&PartitionKeys> {
        self.encryptor.as_ref().map(Encryptor::keys)
    }

    /// The bytes that encryption adds to each stored batch.
    pub fn overhead(&self) -> u64 {
        if self.encryptor.is_some() { OVERHEAD as u64 } else { 0 }
    }

    /// The batches between two places of a segment, as readers get them.
    pub(super) fn slice(&self, disk: &dyn Disk, segment: &Segment, from: u64, to: u64) -> io::Result<FileSlice> {
        let stored = FileSlice::new(disk.pin(segment.file), from, to - from);
        let Some(keys) = self.keys() else { return Ok(stored) };
        let count = segment.count_at(disk, to)?.wrapping_sub(segment.count_at(disk, from)?);
        let len =
            stored.len.checked_sub(u64::from(count) * self.overhead()).filter(|len| *len > 0).ok_or_else(|| {
                let reason = format!("{count} encrypted batches do not fit between the bytes {from} and {to}");
                io::Error::new(io::ErrorKind::InvalidData, reason)
            })?;
        Ok(FileSlice { len, encrypted: Some(EncryptedRun { keys: keys.clone(), stored_len: stored.len }), ..stored })
    }
}

impl Segment {
    /// Encrypts and appends batches, given as headers and records, and returns the stored headers. An error leaves the
    /// segment unchanged.
    pub(super) fn append_encrypted<'a>(
        &mut self,
        disk: &mut dyn Disk,
        path: WritePath,
        encryptor: &mut Encryptor,
        batches: impl IntoIterator<Item = (&'a BatchHeader, &'a [u8])>,
        index_interval_bytes: u32,
    ) -> io::Result<Vec<BatchHeader>> {
        let mut count = self.count_at(disk, self.size)?;
        let mut bytes = Vec::new();
        let mut headers = Vec::new();
        for (header, records) in batches {
            count = count.wrapping_add(1);
            headers.push(encryptor.encrypt(header, records, count, &mut bytes));
        }
        self.append(disk, path, &[&bytes], &headers, index_interval_bytes)?;
        self.encrypted_count = Some(count);
        Ok(headers)
    }

    /// The number of encrypted batches before a batch boundary.
    fn count_at(&self, disk: &dyn Disk, position: u64) -> io::Result<u32> {
        if let Some(count) = self.encrypted_count.filter(|_| position == self.size) {
            return Ok(count);
        }
        let Some(at) = position.checked_sub(COUNT_LEN as u64) else { return Ok(0) };
        let mut count = [0; COUNT_LEN];
        disk.read_at(self.file, at, &mut count)?;
        Ok(u32::from_be_bytes(count))
    }
}
