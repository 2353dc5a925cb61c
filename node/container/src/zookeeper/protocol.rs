//! The part of ZooKeeper's protocol that reads and writes one znode.
//!
//! Source: `zookeeper.jute` of Apache ZooKeeper. Integers are big-endian, and frames and strings follow their length.

use std::io;

use bytes::{Buf as _, BufMut as _};

pub(super) const CREATE: i32 = 1;
pub(super) const GET_DATA: i32 = 4;
pub(super) const SET_DATA: i32 = 5;

pub(super) const OK: i32 = 0;
pub(super) const UNIMPLEMENTED: i32 = -6;
pub(super) const NO_NODE: i32 = -101;
pub(super) const BAD_VERSION: i32 = -103;
pub(super) const NODE_EXISTS: i32 = -110;

pub(super) const CLIENT_PORT: u16 = 2181;
pub(super) const SESSION_TIMEOUT_MS: i32 = 10_000;
/// The path of the roster, or its beginning if `zookeeper.connect` has a chroot.
pub(super) const ROSTER_PATH: &str = "/highwater";

/// The bytes of a znode's `Stat` before its version, and after it.
pub(super) const STAT_MARGIN_BYTES: usize = 32;
const FRAME_BYTES_MAX: usize = 64 << 10;

/// The fields of a message that is being written.
#[derive(Default)]
pub(super) struct Writer(Vec<u8>);

/// The fields of a message that have not been read.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl Writer {
    pub fn int(mut self, value: i32) -> Self {
        self.0.put_i32(value);
        self
    }

    pub fn long(mut self, value: i64) -> Self {
        self.0.put_i64(value);
        self
    }

    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.put_slice(bytes);
        self
    }

    pub fn string(self, text: impl AsRef<[u8]>) -> Self {
        let length = i32::try_from(text.as_ref().len()).expect("it comes from a frame or the environment");
        self.int(length).raw(text.as_ref())
    }

    pub fn into_frame(self) -> Vec<u8> {
        Self::default().string(self.0).0
    }
}

impl<'a> Reader<'a> {
    pub fn int(&mut self) -> io::Result<i32> {
        Ok(self.raw(4)?.get_i32())
    }

    pub fn raw(&mut self, length: usize) -> io::Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(malformed)
    }

    pub fn string(&mut self) -> io::Result<&'a str> {
        // Null has the length -1.
        let length = usize::try_from(self.int()?).unwrap_or(0);
        str::from_utf8(self.raw(length)?).map_err(|_| malformed())
    }
}

/// A buffer for the frame with this header.
pub(super) fn frame_buffer(header: [u8; 4]) -> io::Result<Vec<u8>> {
    let length = u32::from_be_bytes(header) as usize;
    if length <= FRAME_BYTES_MAX { Ok(vec![0; length]) } else { Err(malformed()) }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the peer does not speak ZooKeeper's protocol")
}
