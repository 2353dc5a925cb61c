//! The chunks of a log that a share partition has in memory.

use std::collections::VecDeque;
use std::ops::Range;

use crate::job::Chunk;

/// The chunks of one share partition, the most recently used first.
#[derive(Debug, Default)]
pub(super) struct Chunks(VecDeque<Chunk>);

impl Chunks {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|chunk| chunk.bytes).sum()
    }

    /// The end of the chunk that has `offset`, if there is one.
    pub fn end_at(&self, offset: i64) -> Option<i64> {
        self.0.iter().find(|chunk| chunk.offsets.contains(&offset)).map(|chunk| chunk.offsets.end)
    }

    /// The chunk that has `offset`, which counts as used.
    pub fn at(&mut self, offset: i64) -> Option<&mut Chunk> {
        let position = self.0.iter().position(|chunk| chunk.offsets.contains(&offset))?;
        let chunk = self.0.remove(position)?;
        self.0.push_front(chunk);
        self.0.front_mut()
    }

    pub fn insert(&mut self, chunk: Chunk) {
        self.0.push_front(chunk);
    }

    /// Keeps only so many of the most recently used.
    pub fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    pub fn retain(&mut self, is_needed: impl Fn(&Range<i64>) -> bool) {
        self.0.retain(|chunk| is_needed(&chunk.offsets));
    }
}
