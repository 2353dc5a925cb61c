//! Reads the text files that users give to the programs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod properties;
pub mod text_file;
