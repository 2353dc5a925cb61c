//! Downloads the pieces of logs in their order, many at a time.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{RestoreError, Store, bucket};
use crate::remote::point::LogCopy;

/// The pieces that are in memory at a time, and about their size.
const BATCH_LEN: usize = 512;
const BATCH_BYTES: u64 = 256 << 20;

/// The pieces that are yet to be written.
pub(super) struct Downloads<'a, 'b> {
    store: &'a mut Store<'b>,
    /// Names and sizes.
    unread: VecDeque<(String, u64)>,
    read: VecDeque<Result<Bytes, RestoreError>>,
}

impl<'a, 'b> Downloads<'a, 'b> {
    pub fn new(store: &'a mut Store<'b>, logs: &[&LogCopy]) -> Self {
        let pieces = logs.iter().flat_map(|log| log.piece_names().zip(log.pieces.iter().map(|piece| piece.span.bytes)));
        Self { store, unread: pieces.collect(), read: VecDeque::new() }
    }

    /// The object of the next piece.
    pub fn take(&mut self) -> Result<Bytes, RestoreError> {
        if self.read.is_empty() {
            let mut names = Vec::new();
            let mut bytes = 0;
            while let Some((name, size)) = self.unread.pop_front_if(|_| names.len() < BATCH_LEN && bytes < BATCH_BYTES)
            {
                names.push(name);
                bytes += size;
            }
            self.read = bucket::get_all(self.store, &names)?.into();
        }
        self.read.pop_front().expect("each piece is taken once")
    }
}
