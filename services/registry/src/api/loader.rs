//! Parses schemas with their dependencies, through a cache and within the budget of one call.
//!
//! The *budget* is `CALL_TEXT_BYTES_MAX` of schema text. A *nonstandard* schema is invalid in a way that other
//! registries accept: Avro with any characters in its names, or Protobuf with undeclared options or numbers such
//! as `08`.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_formats::{CLOSURE_BYTES_MAX, Dependency, ParsedSchema, SchemaType};
use md5::{Digest, Md5};

use super::Failure;
use super::limits::{
    CACHE_FINGERPRINTS_MAX, CACHE_SCHEMAS_MAX, CACHE_TEXT_BYTES_MAX, CALL_TEXT_BYTES_MAX, DEPENDENCIES_MAX,
    REFERENCE_DEPTH_MAX,
};
use super::spelling::{Fingerprint, fingerprint, unordered};
use crate::state::{Found, Schema, State, Subject, SubjectVersion};

/// The most recently used parsed schemas. The key is the parser's whole input, so an entry is never stale.
#[derive(Debug, Default)]
pub struct Cache {
    entries: BTreeMap<Arc<Source>, Entry>,
    by_use: BTreeMap<u64, Arc<Source>>,
    uses: u64,
    text_bytes: usize,
    /// The hash of a version's unordered text, by that of the parser's input. `None` if it cannot be parsed.
    fingerprints: BTreeMap<(SchemaType, Fingerprint), Option<Fingerprint>>,
}

#[derive(Debug)]
struct Entry {
    parsed: Arc<ParsedSchema>,
    /// Why the schema is nonstandard, if it is.
    flaw: Option<Failure>,
    /// The canonical and the normalized text, once they were asked for.
    printed: [OnceCell<Arc<str>>; 2],
    last_use: u64,
}

impl Cache {
    /// The entry for `source`. A miss parses it, and evicts the least recently used entries to stay within the limits.
    fn entry(&mut self, source: Source) -> Result<&Entry, Failure> {
        self.uses += 1;
        if let Some(entry) = self.entries.get_mut(&source) {
            let key = self.by_use.remove(&entry.last_use).expect("every entry is listed by its last use");
            entry.last_use = self.uses;
            self.by_use.insert(self.uses, key);
            return Ok(&self.entries[&source]);
        }

        let (parsed, flaw) = source.parse()?;
        let entry = Entry { parsed: Arc::new(parsed), flaw, printed: Default::default(), last_use: self.uses };

        self.text_bytes += source.bytes();
        while (self.text_bytes > CACHE_TEXT_BYTES_MAX || self.entries.len() >= CACHE_SCHEMAS_MAX)
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.text_bytes -= oldest.bytes();
            self.entries.remove(&oldest);
        }

        let source = Arc::new(source);
        self.by_use.insert(self.uses, Arc::clone(&source));
        Ok(self.entries.entry(source).or_insert(entry))
    }
}

/// The input of a parser.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    kind: SchemaType,
    text: Arc<str>,
    /// Names and texts. Each follows its own dependencies.
    dependencies: Vec<(String, Arc<str>)>,
}

impl Source {
    fn bytes(&self) -> usize {
        self.text.len() + self.dependencies.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
    }

    /// The schema, and why it is nonstandard if it is.
    fn parse(&self) -> Result<(ParsedSchema, Option<Failure>), Failure> {
        let dependencies: Vec<_> = self.dependencies.iter().map(|(name, text)| Dependency { name, text }).collect();
        let flaw = match ParsedSchema::parse(self.kind, &self.text, &dependencies) {
            Ok(parsed) => return Ok((parsed, None)),
            Err(error) => Failure::invalid_schema(error),
        };
        match ParsedSchema::parse_nonstandard(self.kind, &self.text, &dependencies) {
            Some(parsed) => Ok((parsed, Some(flaw))),
            None => Err(flaw),
        }
    }
}

/// The parsing of one call.
pub(crate) struct Loader<'a> {
    state: &'a State,
    cache: &'a mut Cache,
    /// Cached schemas count as well, so that the cache never changes a result.
    text_bytes: usize,
    /// As `text_bytes`, but without the versions that a cached fingerprint has ruled out.
    work_bytes: usize,
    may_continue: &'a dyn Fn(usize) -> bool,
    is_interrupted: bool,
}

impl<'a> Loader<'a> {
    pub(crate) fn new(state: &'a State, cache: &'a mut Cache) -> Self {
        Self::interruptible(state, cache, &|_| true)
    }

    /// A loader that asks `may_continue` before each schema, with the bytes of text that it would have worked on.
    pub(super) fn interruptible(
        state: &'a State,
        cache: &'a mut Cache,
        may_continue: &'a dyn Fn(usize) -> bool,
    ) -> Self {
        Self { state, cache, text_bytes: 0, work_bytes: 0, may_continue, is_interrupted: false }
    }

    /// Whether it was stopped, so that the outcome of its call means nothing.
    pub(super) fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// Parses a schema whose references are relative to `subject`.
    pub(crate) fn parse(&mut self, subject: &Subject, schema: &Schema) -> Result<Arc<ParsedSchema>, Failure> {
        Ok(Arc::clone(&self.entry(subject, schema)?.parsed))
    }

    /// The canonical or the normalized text of a schema.
    pub(super) fn print(&mut self, subject: &Subject, schema: &Schema, normalize: bool) -> Result<Arc<str>, Failure> {
        let Entry { parsed, printed, .. } = self.entry(subject, schema)?;
        let normalize = normalize && parsed.is_printable();
        let print = || if normalize { parsed.normalized().into() } else { parsed.canonical().into() };
        Ok(Arc::clone(printed[usize::from(normalize)].get_or_init(print)))
    }

    /// Why a schema is nonstandard, if it is.
    pub(super) fn flaw(&mut self, subject: &Subject, schema: &Schema) -> Result<Option<Failure>, Failure> {
        Ok(self.entry(subject, schema)?.flaw.clone())
    }

    /// The text that a schema has in common with every reordering of it.
    pub(super) fn unordered(&mut self, subject: &Subject, schema: &Schema) -> Result<String, Failure> {
        Ok(unordered(&self.entry(subject, schema)?.parsed))
    }

    /// The [`fingerprint`] of a version's unordered text. It stays cached long after the parsed schema.
    pub(super) fn fingerprint(&mut self, (at, registration): Found<'_>) -> Option<Fingerprint> {
        let (source, dependencies) = self.resolve(&at.subject, &registration.schema).ok()?;
        let key = (source.kind, dependencies.chain_update(registration.digest.0).finalize().into());
        if let Some(known) = self.cache.fingerprints.get(&key) {
            return *known;
        }

        self.begin_work(&source).ok()?;
        let computed = self.cache.entry(source).ok().map(|entry| fingerprint(&unordered(&entry.parsed)));
        if self.cache.fingerprints.len() >= CACHE_FINGERPRINTS_MAX {
            self.cache.fingerprints.clear();
        }
        self.cache.fingerprints.insert(key, computed);
        computed
    }

    /// Whether the call has used more than one of `parts` equal parts of its budget.
    pub(super) fn has_used_one_in(&self, parts: usize) -> bool {
        self.text_bytes > CALL_TEXT_BYTES_MAX / parts
    }

    fn entry(&mut self, subject: &Subject, schema: &Schema) -> Result<&Entry, Failure> {
        let (source, _) = self.resolve(subject, schema)?;
        self.begin_work(&source)?;
        self.cache.entry(source)
    }

    fn begin_work(&mut self, source: &Source) -> Result<(), Failure> {
        self.work_bytes += source.bytes();
        self.is_interrupted |= !(self.may_continue)(self.work_bytes);
        if self.is_interrupted { Err(Failure::new(500, 500, "The call was interrupted")) } else { Ok(()) }
    }

    /// The parser's input and a hash of the dependencies, at the expense of the call's budget.
    fn resolve(&mut self, subject: &Subject, schema: &Schema) -> Result<(Source, Md5), Failure> {
        let source = Source { kind: schema.kind, text: Arc::clone(&schema.text), dependencies: Vec::new() };
        let mut walk =
            Walk { state: self.state, source, digests: Md5::new(), names: BTreeSet::new(), path: Vec::new() };
        walk.visit(subject, schema)?;

        let bytes = walk.source.bytes();
        if bytes > CLOSURE_BYTES_MAX {
            let limit = CLOSURE_BYTES_MAX;
            return Err(Failure::too_large(format_args!("The schema and its dependencies exceed {limit} bytes")));
        }

        self.text_bytes += bytes;
        if self.has_used_one_in(1) {
            return Err(Failure::too_large(format_args!(
                "The versions to compare with exceed {CALL_TEXT_BYTES_MAX} bytes: delete old ones, or use a level that \
                 is not transitive"
            )));
        }
        Ok((walk.source, walk.digests))
    }
}

/// A depth-first walk of the references. A name is resolved once, by the first reference that has it.
struct Walk<'a> {
    state: &'a State,
    source: Source,
    digests: Md5,
    names: BTreeSet<&'a str>,
    path: Vec<&'a SubjectVersion>,
}

impl<'a> Walk<'a> {
    fn visit(&mut self, subject: &Subject, schema: &'a Schema) -> Result<(), Failure> {
        for reference in &schema.references {
            let target = reference.target(subject);
            let invalid =
                |why| Failure::invalid_schema(format_args!("the reference '{}' to {target} {why}", reference.name));
            if self.path.contains(&&target) {
                return Err(invalid("is circular"));
            }
            if !self.names.insert(&reference.name) {
                continue;
            }

            let (at, dependency) = self.state.version(&target).ok_or_else(|| invalid("is not found"))?;
            if dependency.schema.kind != schema.kind {
                return Err(invalid("has another schema type"));
            }
            self.check_limits()?;

            self.path.push(at);
            self.visit(&at.subject, &dependency.schema)?;
            self.path.pop();

            self.digests.update(dependency.digest.0);
            self.source.dependencies.push((reference.name.clone(), Arc::clone(&dependency.schema.text)));
        }
        Ok(())
    }

    fn check_limits(&self) -> Result<(), Failure> {
        if self.names.len() > DEPENDENCIES_MAX || self.path.len() >= REFERENCE_DEPTH_MAX {
            return Err(Failure::too_large(format_args!(
                "The references exceed {DEPENDENCIES_MAX} schemas or a depth of {REFERENCE_DEPTH_MAX}"
            )));
        }
        Ok(())
    }
}
