//! Memory for `O_DIRECT` writes, which take whole blocks from an address that is a multiple of their size.

use highwater_core::wal::BLOCK_BYTES;

/// The size of a block, and the alignment of its address.
pub(super) const BLOCK: usize = BLOCK_BYTES as usize;

/// Holds the padded copy of one write at a time.
#[derive(Debug, Default)]
pub(super) struct BlockBuffer {
    memory: Vec<u8>,
    /// The length of the last copy. The rest of its last block is zero.
    copied_len: usize,
}

impl BlockBuffer {
    /// `bytes` in whole, aligned blocks: a copy padded with zeros, unless they are such already, as large allocations
    /// often are.
    pub fn aligned<'a>(&'a mut self, bytes: &'a [u8]) -> &'a [u8] {
        if bytes.len().is_multiple_of(BLOCK) && bytes.as_ptr().addr().is_multiple_of(BLOCK) {
            return bytes;
        }

        let padded_len = bytes.len().next_multiple_of(BLOCK);
        self.memory.resize(self.memory.len().max(padded_len + BLOCK), 0);
        let start = self.memory.as_ptr().addr().next_multiple_of(BLOCK) - self.memory.as_ptr().addr();
        let blocks = &mut self.memory[start..start + padded_len];

        // A small write is mostly padding, and that of the last copy is still there if it ended in the same block.
        let ends_in_same_block = self.copied_len.next_multiple_of(BLOCK) == padded_len;
        let zeros_from = if ends_in_same_block { self.copied_len.max(bytes.len()) } else { padded_len };
        blocks[..bytes.len()].copy_from_slice(bytes);
        blocks[bytes.len()..zeros_from].fill(0);
        self.copied_len = bytes.len();
        blocks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_padding_has_no_bytes_of_earlier_writes() {
        let lengths = [1, 100, BLOCK - 1, BLOCK, BLOCK + 1, 2 * BLOCK - 1, 3 * BLOCK + 7];
        for first in lengths {
            for second in lengths {
                let mut buffer = BlockBuffer::default();
                for len in [first, second, 2, BLOCK + 2] {
                    let bytes = vec![0xff; len];
                    let blocks = buffer.aligned(&bytes);

                    let mut expected = bytes.clone();
                    expected.resize(len.next_multiple_of(BLOCK), 0);
                    assert!(blocks == expected, "{len} bytes, in a series that begins with {first} and {second}");
                    assert!(blocks.as_ptr().addr().is_multiple_of(BLOCK));
                }
            }
        }
    }
}
