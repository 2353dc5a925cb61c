//! The source offset of one file.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_connect_api::Object;

/// How far a file has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The number of records before the position, including skipped ones.
    pub records: u64,
    pub skipped: u64,
    pub position: u64,
    /// The CRC-32 of all bytes before the position.
    pub checksum: u32,
    pub version: Version,
}

/// Identifies a file, and changes when the file is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Version {
    inode: u64,
    /// It tells files apart that have had the same inode. It is 0 if the file system does not store it.
    created_ns: u64,
    pub modified_ns: u64,
    pub length: u64,
}

impl Progress {
    /// `None` for an offset of Java's connector, which does not say which content it belongs to.
    pub fn parse(offset: &Object) -> Option<Self> {
        let number = |name| offset.get(name)?.as_i64().and_then(|number| u64::try_from(number).ok());
        let mut parts = offset.get("version")?.as_str()?.split(':');
        let mut part = || parts.next()?.parse().ok();
        Some(Self {
            records: number("offset")?,
            skipped: number("skipped")?,
            position: number("position")?,
            checksum: number("checksum")?.try_into().ok()?,
            version: Version { inode: part()?, created_ns: part()?, modified_ns: part()?, length: part()? },
        })
    }

    pub fn to_offset(self) -> Object {
        let Version { inode, created_ns, modified_ns, length } = self.version;
        let mut offset = Object::new();
        offset.insert("offset".to_owned(), self.records.into());
        offset.insert("skipped".to_owned(), self.skipped.into());
        offset.insert("position".to_owned(), self.position.into());
        offset.insert("checksum".to_owned(), self.checksum.into());
        offset.insert("version".to_owned(), format!("{inode}:{created_ns}:{modified_ns}:{length}").into());
        offset
    }

    pub fn is_complete(&self) -> bool {
        self.position == self.version.length
    }

    /// Moves the position over `bytes`.
    pub fn advance(&mut self, bytes: &[u8]) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        hasher.update(bytes);
        self.checksum = hasher.finalize();
        self.position += bytes.len() as u64;
    }
}

impl Version {
    pub fn of(metadata: &Metadata) -> Self {
        let epoch_ns = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        Self {
            inode: metadata.ino(),
            created_ns: metadata.created().map_or(0, epoch_ns),
            modified_ns: metadata.modified().map_or(0, epoch_ns),
            length: metadata.len(),
        }
    }

    pub fn is_same_file(self, other: Self) -> bool {
        self.inode == other.inode && self.created_ns == other.created_ns
    }

    pub fn modified_ms(self) -> i64 {
        (self.modified_ns / 1_000_000) as i64
    }
}
