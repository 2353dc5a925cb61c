//! Schema contexts. Each has its own ids, and a reference without a context is in that of its referrer.

use serde::Deserialize;

use super::{Definition, RegistryError};

/// Where a schema is registered.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Location {
    /// The location of an id.
    Subject {
        /// A subject, with its context unless that is the default.
        subject: String,
    },
    /// The location of a GUID.
    Context {
        /// A context, such as `.eu`.
        context: String,
    },
}

impl Definition {
    /// Whether the meaning of a reference depends on the context of this schema.
    pub fn has_relative_references(&self) -> bool {
        self.references.iter().any(|reference| context_of(&reference.subject).is_none())
    }

    /// The schema as a version of `subject`: its relative references get the context of that subject.
    #[must_use]
    pub fn in_context_of(mut self, subject: &str) -> Self {
        let Some(context) = context_of(subject) else { return self };
        for reference in &mut self.references {
            if context_of(&reference.subject).is_none() {
                reference.subject = format!(":.{context}:{}", reference.subject);
            }
        }
        self
    }

    /// The schema in the context that [`Call::locations`](super::Call::locations) has returned.
    #[must_use]
    pub fn located(self, locations: &[Location]) -> Self {
        match locations.first() {
            Some(Location::Subject { subject }) => self.in_context_of(subject),
            Some(Location::Context { context }) => self.in_context_of(&format!(":{context}:")),
            None => self,
        }
    }
}

/// A registry without the route for locations has no contexts either.
pub(super) fn none_if_unsupported(error: &RegistryError) -> Option<Vec<Location>> {
    let is_unsupported = *error == RegistryError::Status(404) || error.code().is_some_and(|code| code.0 == 404);
    is_unsupported.then(Vec::new)
}

fn context_of(subject: &str) -> Option<&str> {
    subject.strip_prefix(":.")?.split(':').next()
}
