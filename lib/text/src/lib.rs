//! Reads the text that users give to the programs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod comments;
mod lines;
pub mod properties;
pub mod text_file;

use std::ops::{Index, RangeFrom};

pub use self::comments::Comments;
pub use self::lines::Lines;

/// The byte order mark in UTF-8.
pub const BOM: &[u8] = "\u{feff}".as_bytes();

/// A `str` or bytes in UTF-8, without the byte order mark that programs on Windows put first. It is for text that does
/// not come through [`text_file`], such as a request's body or a record.
pub fn without_bom<T>(text: &T) -> &T
where
    T: AsRef<[u8]> + Index<RangeFrom<usize>, Output = T> + ?Sized,
{
    if text.as_ref().starts_with(BOM) { &text[BOM.len()..] } else { text }
}
