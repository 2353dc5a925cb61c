//! The stored form of the bucket's structures: a Protobuf message with a tag, a format version and a checksum.

use bytes::Bytes;
use highwater_storage::log::small_file::{self, SmallFileError};

const VERSION: u16 = 1;

/// A structure that is stored in the bucket.
pub trait Framed: prost::Message + Default {
    /// The first bytes of its stored form.
    const TAG: [u8; 4];

    /// The stored form.
    fn to_bytes(&self) -> Bytes {
        small_file::frame(Self::TAG, VERSION, &self.encode_to_vec()).into()
    }

    /// Parses the stored form.
    ///
    /// # Errors
    /// It is corrupt, or of a newer version.
    fn from_bytes(bytes: &[u8]) -> Result<Self, SmallFileError> {
        let contents = small_file::unframe(Self::TAG, VERSION, bytes)?.rest();
        Self::decode(contents).map_err(|_| SmallFileError::Damaged)
    }
}
