//! Identifies the first rows of a table without a key, so that an interrupted snapshot can continue after them.

use mysql_async::Value;
use serde::{Deserialize, Serialize};

use super::Cells;

const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// The checksum of a sequence of rows. It is stored in offsets, so its algorithm must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    pub rows: usize,
    hash: u64,
}

impl Checksum {
    /// Appends rows of the text protocol, in which a cell is either bytes or NULL.
    pub fn add(&mut self, rows: &[Cells]) {
        self.rows += rows.len();
        for cell in rows.iter().flatten() {
            let Value::Bytes(bytes) = cell else {
                self.mix(u64::MAX);
                continue;
            };

            self.mix(bytes.len() as u64 + 1);
            for byte in bytes {
                self.mix(u64::from(*byte));
            }
        }
    }

    /// The rotation lets the high bits affect the low ones, which a product alone does not.
    fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(FNV_PRIME).rotate_left(5);
    }
}
