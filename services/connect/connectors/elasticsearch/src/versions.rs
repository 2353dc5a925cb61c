//! The external versions of one partition's documents.
//!
//! | Version | Bits 54 to 62 | Bits 44 to 53 | Bits 0 to 43 |
//! |---|---|---|---|
//! | Plain | 0 | The partition's generation | The offset |
//! | Claimed | The number of claims | The partition's tag | The offset |
//!
//! A partition *claims* a document when a new record meets a higher version, as after its key has moved. The claim is
//! above all versions of the earlier writer, and lets a replay tell which of the two has written last.

use highwater_connect_api::TopicPartition;
use ring::digest::{SHA256, digest};

const OFFSET_BITS: u32 = 44;
const TAG_BITS: u32 = 10;
/// The server documents 9.2e18 as the highest version.
const CLAIMS_MAX: i64 = 509;

/// Encodes and decodes the versions of one generation of a partition.
pub(crate) struct Versions<'a> {
    pub partition: &'a TopicPartition,
    pub generation: u16,
}

impl Versions<'_> {
    /// The version with which a record is sent first. In the first generation it is the offset.
    pub(crate) fn plain(&self, offset: i64) -> i64 {
        (i64::from(self.generation) << OFFSET_BITS).saturating_add(offset)
    }

    /// The version with which a new record replaces a document that has the version `stored`.
    pub(crate) fn claim(&self, offset: i64, stored: i64) -> i64 {
        let claims = claims_in(stored) + i64::from(!self.is_own_claim(stored));
        let prefix = (claims.min(CLAIMS_MAX) << TAG_BITS) | self.tag();
        (prefix << OFFSET_BITS).saturating_add(offset).max(stored)
    }

    pub(crate) fn is_own_claim(&self, stored: i64) -> bool {
        claims_in(stored) > 0 && (stored >> OFFSET_BITS) % (1 << TAG_BITS) == self.tag()
    }

    /// The offset in a stored version, unless that is evidently from another writer.
    pub(crate) fn offset_in(&self, stored: i64) -> Option<i64> {
        let may_be_own = stored >> OFFSET_BITS == i64::from(self.generation) || self.is_own_claim(stored);
        may_be_own.then_some(stored % (1 << OFFSET_BITS))
    }

    /// The partition is added after hashing, so that those of one topic have different tags.
    fn tag(&self) -> i64 {
        let hash = digest(&SHA256, format!("{}+{}", self.partition.topic, self.generation).as_bytes());
        let first = u16::from_be_bytes([hash.as_ref()[0], hash.as_ref()[1]]);
        (i64::from(first) + i64::from(self.partition.index.0)) % (1 << TAG_BITS)
    }
}

fn claims_in(version: i64) -> i64 {
    version >> (OFFSET_BITS + TAG_BITS)
}
