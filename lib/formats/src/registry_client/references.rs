//! Fetches the schemas that a schema refers to, directly or not.

use std::collections::BTreeSet;

use super::{Call, Definition, Reference, RegistryClient, RegistryError, SubjectVersion, Transport, Version};
use crate::{CLOSURE_BYTES_MAX, DEPTH_MAX, Dependency, ParsedSchema, SchemaError};

/// The most references that one schema makes the client fetch.
const REFERENCES_MAX: usize = 1000;

/// A schema with everything that is needed to parse it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

    /// Parses the schema with its dependencies.
    pub fn parse(&self) -> Result<ParsedSchema, SchemaError> {
        let kind = self.definition.schema_type;
        let dependencies = self.dependencies();
        ParsedSchema::parse(kind, &self.definition.text, &dependencies)
            .or_else(|error| ParsedSchema::parse_nonstandard(kind, &self.definition.text, &dependencies).ok_or(error))
    }

    /// The size of all texts.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<T: Transport> RegistryClient<T> {
    /// Fetches the references of a schema, each once.
    pub fn resolve(&self, definition: Definition) -> Result<Closure, RegistryError> {
        let mut resolver = Resolver::new(definition);
        while let Some(call) = resolver.next_call()? {
            resolver.handle_response(self.send(&call)?)?;
        }
        Ok(resolver.finish())
    }
}

/// Builds a [`Closure`], depth first. The result of each of its calls is handled before the next is asked for.
#[derive(Debug)]
pub struct Resolver {
    closure: Closure,
    /// The schema's own references that are still to visit.
    rest: std::vec::IntoIter<Reference>,
    /// The references from the schema to the one being visited.
    path: Vec<Visit>,
    /// A name is resolved once, by the first reference that has it, as in the registry.
    seen: BTreeSet<String>,
}

#[derive(Debug)]
struct Visit {
    reference: Reference,
    text: String,
    rest: std::vec::IntoIter<Reference>,
}

impl Resolver {
    /// Starts at this schema.
    pub fn new(definition: Definition) -> Self {
        let rest = definition.references.clone().into_iter();
        let closure = Closure { bytes: definition.text.len(), definition, dependencies: Vec::new() };
        Self { closure, rest, path: Vec::new(), seen: BTreeSet::new() }
    }

    /// The request for the next reference, or `None` if the closure is complete.
    pub fn next_call(&mut self) -> Result<Option<Call<SubjectVersion>>, RegistryError> {
        loop {
            let Some(reference) = self.path.last_mut().map_or(&mut self.rest, |visit| &mut visit.rest).next() else {
                let Some(done) = self.path.pop() else { return Ok(None) };
                self.closure.dependencies.push((done.reference.name, done.text));
                continue;
            };
            if self.path.iter().any(|visit| visit.reference == reference) {
                return Err(failure("the references are circular", &reference));
            }
            if !self.seen.insert(reference.name.clone()) {
                continue;
            }
            if self.path.len() >= DEPTH_MAX || self.seen.len() > REFERENCES_MAX {
                let what = format!("the references exceed {DEPTH_MAX} levels or {REFERENCES_MAX} schemas");
                return Err(failure(&what, &reference));
            }
            // Records may still use a schema whose references have been soft-deleted with it.
            let call = Call::version(&reference.subject, Version::Number(reference.version), true);
            self.path.push(Visit { reference, text: String::new(), rest: Vec::new().into_iter() });
            return Ok(Some(call));
        }
    }

    /// Takes the result of the last call.
    pub fn handle_response(&mut self, version: SubjectVersion) -> Result<(), RegistryError> {
        let visit = self.path.last_mut().expect("a response follows a call");
        let Definition { text, references, .. } = version.definition.in_context_of(&visit.reference.subject);
        let names: usize = references.iter().map(|next| next.name.len() + next.subject.len()).sum();
        self.closure.bytes += text.len() + names;
        if self.closure.bytes > CLOSURE_BYTES_MAX {
            let what = format!("the schema and its references exceed {CLOSURE_BYTES_MAX} bytes");
            return Err(failure(&what, &visit.reference));
        }
        visit.text = text;
        visit.rest = references.into_iter();
        Ok(())
    }

    /// The closure, once there is no further call.
    pub fn finish(self) -> Closure {
        self.closure
    }
}

fn failure(what: &str, Reference { subject, version, .. }: &Reference) -> RegistryError {
    RegistryError::References(format!("{what} at version {version} of {subject}"))
}
