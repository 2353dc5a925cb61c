//! Writes JSON text piece by piece, within a budget.

use super::scalar::{self, Times};
use crate::model::{CodecError, Kind, Value};

/// Receives JSON text in pieces. No piece ends within an escape.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(&str);

/// How much text is collected for a [`Sink`], and how much of a string is escaped at once.
const PIECE_BYTES: usize = 64 << 10;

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
    /// The same for text that is not kept, which takes only time.
    const STREAMED_MAX: usize = 512 << 20;

    pub(crate) fn for_input(bytes: usize) -> Self {
        Self(Self::FREE + bytes.saturating_mul(Self::PER_BYTE).min(Self::EARNED_MAX))
    }

    fn for_streaming(bytes: usize) -> Self {
        Self(Self::FREE + bytes.saturating_mul(Self::PER_BYTE).min(Self::STREAMED_MAX))
    }

    pub(crate) fn spend(&mut self, amount: usize) -> Result<(), CodecError> {
        let left = self.0.checked_sub(amount);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| CodecError::new("the value is too large to convert"))
    }
}

/// One line of JSON.
pub(crate) struct Printer<'a> {
    text: String,
    sink: Option<Sink<'a>>,
    pub(crate) budget: Budget,
}

impl<'a> Printer<'a> {
    /// With a sink, the printer keeps only the last piece of its text.
    pub(crate) fn for_payload(payload: &[u8], sink: Option<Sink<'a>>) -> Self {
        let budget =
            if sink.is_some() { Budget::for_streaming(payload.len()) } else { Budget::for_input(payload.len()) };
        Self { text: String::new(), sink, budget }
    }

    pub(crate) fn raw(&mut self, text: &str) -> Result<(), CodecError> {
        self.budget.spend(text.len())?;

        // The new text stays, since `element` looks at its end.
        if let Some(sink) = &mut self.sink
            && self.text.len() >= PIECE_BYTES
        {
            sink(&self.text);
            self.text.clear();
        }
        self.text.push_str(text);
        Ok(())
    }

    pub(crate) fn string(&mut self, mut text: &str) -> Result<(), CodecError> {
        self.raw("\"")?;
        while !text.is_empty() {
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
            self.escaped(piece)?;
            text = rest;
        }
        self.raw("\"")
    }

    /// A string with one character for each byte.
    pub(crate) fn latin1(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        self.raw("\"")?;
        for piece in bytes.chunks(PIECE_BYTES) {
            self.escaped(&piece.iter().copied().map(char::from).collect::<String>())?;
        }
        self.raw("\"")
    }

    fn escaped(&mut self, text: &str) -> Result<(), CodecError> {
        let quoted = serde_json::to_string(text).expect("every string has a JSON form");
        self.raw(&quoted[1..quoted.len() - 1])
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

    /// The text that no sink has received.
    pub(crate) fn finish(self) -> String {
        self.text
    }
}
