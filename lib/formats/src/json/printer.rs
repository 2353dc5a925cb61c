//! Writes JSON text piece by piece, within a budget.

use super::scalar::{self, Times};
use crate::model::{CodecError, Kind, Value};

/// What is left of the work that one conversion may do, in bytes and values.
///
/// Names, defaults and values that take no bytes let a short input stand for any amount of output.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Budget {
    /// What any input may take.
    const FREE: usize = 1 << 20;
    /// What each of its bytes adds to that.
    const PER_BYTE: usize = 64;
    /// The most that those can add.
    const EARNED_MAX: usize = 64 << 20;

    pub(crate) fn for_input(bytes: usize) -> Self {
        Self(Self::FREE + bytes.saturating_mul(Self::PER_BYTE).min(Self::EARNED_MAX))
    }

    pub(crate) fn spend(&mut self, amount: usize) -> Result<(), CodecError> {
        let left = self.0.checked_sub(amount);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| CodecError::new("the value is too large to convert"))
    }
}

/// One line of JSON.
#[derive(Debug)]
pub(crate) struct Printer {
    text: String,
    pub(crate) budget: Budget,
}

impl Printer {
    pub(crate) fn for_payload(payload: &[u8]) -> Self {
        Self { text: String::new(), budget: Budget::for_input(payload.len()) }
    }

    pub(crate) fn raw(&mut self, text: &str) -> Result<(), CodecError> {
        self.budget.spend(text.len()).map(|()| self.text.push_str(text))
    }

    pub(crate) fn string(&mut self, text: &str) -> Result<(), CodecError> {
        self.raw(&serde_json::to_string(text).expect("every string has a JSON form"))
    }

    /// A value without parts. Bytes are Base64, and a float that is not finite is a string.
    pub(crate) fn scalar(&mut self, value: &Value) -> Result<(), CodecError> {
        let printed = scalar::print(&Kind::Any, value, Times::Numbers)?;
        if printed.is_string { self.string(&printed.text) } else { self.raw(&printed.text) }
    }

    /// Begins an element of the open array.
    pub(crate) fn element(&mut self) -> Result<(), CodecError> {
        if self.text.ends_with(['[', '{']) { Ok(()) } else { self.raw(",") }
    }

    /// Begins a member of the open object.
    pub(crate) fn key(&mut self, key: &str) -> Result<(), CodecError> {
        self.element()?;
        self.string(key)?;
        self.raw(":")
    }

    pub(crate) fn finish(self) -> String {
        self.text
    }
}
