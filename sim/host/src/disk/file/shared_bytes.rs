//! Copy-on-write file contents. A crash or a copy of a disk leaves most files as they are.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Bytes that clones share until one of them is changed.
#[derive(Clone, Debug)]
pub(super) struct SharedBytes(Arc<Vec<u8>>);

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(bytes))
    }
}

impl Deref for SharedBytes {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for SharedBytes {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        Arc::make_mut(&mut self.0)
    }
}
