//! The list of a partition's extents: a root, in which a page can stand for a run of them.
//!
//! Invariants:
//! * Entries are in offset order and do not overlap.
//! * A page lists only extents, and the root's first entry is an extent.

use bytes::Bytes;
use highwater_metadata::remote::{ObjectId, Span};

use crate::framing::Framed;

/// A root or a page.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Manifest {
    /// The extents and pages.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
    /// In a root, the [state of the producers](highwater_storage::log::uploaded_producers) at its end.
    #[prost(bytes = "bytes", tag = "2")]
    pub producers: Bytes,
}

/// An extent or a page.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// Its object.
    #[prost(message, required, tag = "1")]
    pub object: ObjectId,
    /// The records that it covers.
    #[prost(message, required, tag = "2")]
    pub span: Span,
    /// The length of an extent's footer, which follows its batches; 0 for a page.
    #[prost(uint32, tag = "3")]
    pub footer_bytes: u32,
}

impl Framed for Manifest {
    const TAG: [u8; 4] = *b"HWmf";
}

impl Manifest {
    /// The entries that end above `offset`.
    pub fn entries_from(&self, offset: i64) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.span.end <= offset)..]
    }

    /// What all entries cover, if there are any.
    pub fn span(&self) -> Option<Span> {
        self.entries.iter().map(|entry| entry.span).reduce(Span::followed_by)
    }

    /// Moves the last extents of a root into a page with the name `object`, once there are `page_entries` of them. As
    /// many entries stay in front, so that retention does not unpack the page again at once.
    pub fn maybe_pack(&mut self, page_entries: usize, object: ObjectId) -> Option<Self> {
        let trailing = self.entries.iter().skip(1).rev().take_while(|entry| !entry.is_page()).count();
        let has_pages = trailing + 1 < self.entries.len();
        let first = if has_pages { self.entries.len() - trailing } else { page_entries };
        if self.entries.len() < first + page_entries {
            return None;
        }

        let page = Self { entries: self.entries.split_off(first), producers: Bytes::new() };
        self.entries.push(Entry { object, span: page.span()?, footer_bytes: 0 });
        Some(page)
    }
}

impl Entry {
    /// Whether its object is a page.
    pub fn is_page(&self) -> bool {
        self.footer_bytes == 0
    }

    /// Where an extent has its footer.
    pub fn footer_range(&self) -> std::ops::Range<u64> {
        self.span.bytes..self.span.bytes.saturating_add(self.footer_bytes.into())
    }
}
