//! The job of restore points.

use std::io;

use bytes::Bytes;

use crate::log::Export;
use crate::metadata::remote::ObjectId;
use crate::remote::extent::Extent;
use crate::remote::manifest::Entry;
use crate::remote::point::piece;

/// Reads the next piece of a tail.
#[derive(Debug)]
pub struct PieceJob {
    pub(crate) source: Export,
    pub(crate) bytes_max: u64,
    pub(crate) now_ms: i64,
    pub(crate) object: ObjectId,
    pub(crate) key: Bytes,
}

/// The result of a [`PieceJob`].
#[derive(Debug)]
pub struct PieceRead {
    pub(crate) rest: Export,
    pub(crate) piece: io::Result<Option<(Entry, Vec<Bytes>)>>,
}

impl PieceJob {
    /// Does the work.
    pub fn run(mut self) -> PieceRead {
        let piece = Extent::read(&mut self.source, self.bytes_max, self.now_ms).map(|extent| {
            let (entry, parts) = extent?.into_object(self.object);
            Some((entry, piece::encrypt(&self.key, &entry, parts)))
        });
        PieceRead { rest: self.source, piece }
    }
}
