//! What a client is told about a result that may not be the one it expects.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// The notices of one statement. Its planner, functions and scans share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notices(Arc<Mutex<Messages>>);

#[derive(Debug, Default)]
struct Messages {
    known: BTreeSet<String>,
    unsent: Vec<String>,
}

impl Notices {
    /// Adds a message, unless it is a repetition. It must not contain values of rows, so that there are only a few.
    pub fn add(&self, message: &str) {
        let mut messages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !messages.known.contains(message) {
            messages.known.insert(message.to_owned());
            messages.unsent.push(message.to_owned());
        }
    }

    /// The messages since the last call.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).unsent)
    }
}
