//! Fetches the schemas that a schema refers to, directly or not.

use std::collections::BTreeSet;

use super::{Definition, Reference, RegistryClient, RegistryError, Transport, Version};
use crate::{CLOSURE_BYTES_MAX, DEPTH_MAX, Dependency};

/// The most references that one schema makes the client fetch.
const REFERENCES_MAX: usize = 1000;

/// A schema with everything that is needed to parse it.
#[derive(Clone, Debug)]
pub struct Closure {
    /// The schema.
    pub definition: Definition,
    /// The name and text of each dependency, after those that it refers to.
    dependencies: Vec<(String, String)>,
    bytes: usize,
}

impl Closure {
    /// The dependencies, in the order that parsers take.
    pub fn dependencies(&self) -> Vec<Dependency<'_>> {
        self.dependencies.iter().map(|(name, text)| Dependency { name, text }).collect()
    }

    /// The size of all texts.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<T: Transport> RegistryClient<T> {
    /// Fetches the references of a schema, each once.
    pub fn resolve(&self, definition: Definition) -> Result<Closure, RegistryError> {
        let references = definition.references.clone();
        let closure = Closure { bytes: definition.text.len(), definition, dependencies: Vec::new() };
        let mut walk = Walk { client: self, closure, path: Vec::new(), seen: BTreeSet::new() };
        references.into_iter().try_for_each(|reference| walk.visit(reference))?;
        Ok(walk.closure)
    }
}

struct Walk<'a, T> {
    client: &'a RegistryClient<T>,
    closure: Closure,
    /// The references from the schema to the one being visited.
    path: Vec<Reference>,
    seen: BTreeSet<Reference>,
}

impl<T: Transport> Walk<'_, T> {
    fn visit(&mut self, reference: Reference) -> Result<(), RegistryError> {
        let Reference { name, subject, version } = &reference;
        let fail = |what: String| Err(RegistryError::References(format!("{what} at version {version} of {subject}")));
        if self.path.contains(&reference) {
            return fail("the references are circular".to_owned());
        }
        if !self.seen.insert(reference.clone()) {
            return Ok(());
        }
        if self.path.len() >= DEPTH_MAX || self.seen.len() > REFERENCES_MAX {
            return fail(format!("the references exceed {DEPTH_MAX} levels or {REFERENCES_MAX} schemas"));
        }
        // Records may still use a schema whose references have been soft-deleted with it.
        let Definition { text, references, .. } =
            self.client.version(subject, Version::Number(*version), true)?.definition;
        let names: usize = references.iter().map(|next| next.name.len() + next.subject.len()).sum();
        self.closure.bytes += text.len() + names;
        if self.closure.bytes > CLOSURE_BYTES_MAX {
            return fail(format!("the schema and its references exceed {CLOSURE_BYTES_MAX} bytes"));
        }
        self.path.push(reference.clone());
        references.into_iter().try_for_each(|next| self.visit(next))?;
        self.path.pop();
        self.closure.dependencies.push((name.clone(), text));
        Ok(())
    }
}
