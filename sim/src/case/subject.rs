//! The argument of `replay` and `shrink`: a seed or a case file.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use highwater_text::{Comments, text_file};

use super::{Case, ParseError};
use crate::options::Variation;

/// What a command works on: a seed, or a case file.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A seed.
    Seed(u64),
    /// A case file.
    File(PathBuf),
}

/// More bytes than any case has.
const FILE_BYTES_MAX: u64 = 4 << 20;

impl Subject {
    /// Loads the case.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or the flags cannot be applied.
    pub fn case(&self, variation: &Variation) -> Result<Case, String> {
        match self {
            Self::Seed(seed) => {
                variation.require_possible()?;
                Ok(Case::of_seed(*seed, variation))
            }
            Self::File(_) if *variation != Variation::default() => {
                Err("flags cannot be combined with a case file: edit its `options` line instead".to_owned())
            }
            Self::File(path) => load(path, Case::parse),
        }
    }

    /// Its form on the command line.
    pub fn with(&self, variation: &Variation) -> String {
        match self {
            Self::Seed(seed) => format!("{seed}{variation}"),
            Self::File(path) => path.display().to_string(),
        }
    }
}

impl FromStr for Subject {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word.parse() {
            Ok(seed) => Ok(Self::Seed(seed)),
            Err(error) if word.chars().all(|letter| letter.is_ascii_digit()) => Err(error.to_string()),
            Err(_) => Ok(Self::File(word.into())),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(seed) => write!(f, "seed {seed}"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}

/// Reads and parses a case file.
///
/// # Errors
/// The file is unreadable or invalid.
pub fn load<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T, ParseError>) -> Result<T, String> {
    let text = text_file::read(path, FILE_BYTES_MAX, Comments::Hash)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    parse(&text).map_err(|broken| format!("{}, {broken}", path.display()))
}
