//! Links a file with its imports, which come from the dependencies or are built in.
//!
//! `protox::Compiler` is not used: it links a file as soon as it is parsed, with no place for `guard` in between.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{DescriptorPool, FileDescriptor};

use super::guard::Guard;
use super::source::{Import, ImportKind, Source};
use super::text::BadOctal;
use super::{builtin, edition, invalid};
use crate::{CLOSURE_BYTES_MAX, DEPTH_MAX, Dependency, SchemaError};

/// The name under which the schema itself is linked. No import has it.
pub(super) const ROOT: &str = "";

/// How the references of a schema are parsed.
#[derive(Clone, Copy)]
pub(super) struct Leniency {
    pub bad_octal: BadOctal,
    /// Whether they lose their custom options.
    pub ignores_options: bool,
}

/// Links the `source` that was parsed from `text`.
pub(super) fn link(
    source: Source,
    text: &str,
    dependencies: &[Dependency<'_>],
    leniency: Leniency,
) -> Result<(FileDescriptor, Source), SchemaError> {
    if text.len() + dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>() > CLOSURE_BYTES_MAX {
        return Err(invalid("", format!("the schema and its references have more than {CLOSURE_BYTES_MAX} bytes")));
    }
    let mut linker = Linker {
        texts: dependencies.iter().map(|dependency| (dependency.name, dependency.text)).collect(),
        pool: DescriptorPool::default(),
        guard: Guard::default(),
        leniency,
        exports: BTreeMap::new(),
        importers: Vec::new(),
    };
    linker.link(ROOT, &source)?;
    Ok((linker.pool.get_file_by_name(ROOT).expect("the file was just linked"), source))
}

struct Linker<'a> {
    texts: BTreeMap<&'a str, &'a str>,
    pool: DescriptorPool,
    guard: Guard,
    leniency: Leniency,
    /// The public imports of each linked file.
    exports: BTreeMap<String, Vec<String>>,
    /// The files whose imports are being linked, outermost first.
    importers: Vec<String>,
}

impl Linker<'_> {
    fn link(&mut self, name: &str, source: &Source) -> Result<(), SchemaError> {
        self.importers.push(name.to_owned());
        if source.edition.is_some() {
            self.import(edition::FEATURES_FILE, name)?;
        }
        let mut seen = BTreeSet::new();
        for import in &source.imports {
            if !seen.insert(&import.name) {
                return Err(within(name, invalid("", format!("{:?} is imported twice", import.name))));
            }
            self.import(&import.name, name)?;
        }
        self.importers.pop();
        self.add(name, source).map_err(|error| within(name, error))
    }

    fn import(&mut self, name: &str, importer: &str) -> Result<(), SchemaError> {
        if self.exports.contains_key(name) {
            return Ok(());
        }

        let fail = |problem: &str| within(importer, invalid("", format!("the import {name:?} {problem}")));
        if self.importers.iter().any(|importer| importer == name) {
            return Err(fail("is circular"));
        }
        if self.importers.len() > DEPTH_MAX {
            return Err(fail(&format!("is more than {DEPTH_MAX} imports deep")));
        }

        if let Some(text) = edition::builtin_text(name) {
            return self.link(name, &Source::parse(&text, BadOctal::Rejected)?);
        }

        // The libraries read options with types of their own, and panic if `descriptor.proto` disagrees with those.
        let referenced = self.texts.get(name).filter(|_| name != builtin::DESCRIPTOR).map(|text| (*text).to_owned());
        if let Some(text) = referenced.or_else(|| builtin::text(name)) {
            let mut source = Source::parse(&text, self.leniency.bad_octal).map_err(|error| within(name, error))?;
            if self.leniency.ignores_options {
                source.take_custom_options();
            }
            return self.link(name, &source);
        }

        let file = builtin::well_known(name).ok_or_else(|| fail("is neither a reference nor built in"))?;
        for import in &file.dependency {
            self.import(import, name)?;
        }
        self.exports.insert(name.to_owned(), Vec::new());
        self.pool.add_file_descriptor_proto(file).map_err(|error| within(name, invalid("", error.to_string())))
    }

    fn add(&mut self, name: &str, source: &Source) -> Result<(), SchemaError> {
        self.guard.admit(source)?;
        let encoded = source.encode(name, self.visible(&source.imports)?);
        self.pool
            .decode_file_descriptor_proto(encoded.as_slice())
            .map_err(|error| invalid(source.place(error.path().unwrap_or_default()), error.to_string()))?;
        let public = source.imports.iter().filter(|import| import.kind == ImportKind::Public);
        self.exports.insert(name.to_owned(), public.map(|import| import.name.clone()).collect());
        Ok(())
    }

    /// The files whose declarations `imports` make visible.
    ///
    /// The pool is given these as plain imports: it follows public ones one step only, or else without end.
    fn visible(&mut self, imports: &[Import]) -> Result<Vec<String>, SchemaError> {
        let mut visible = BTreeSet::new();
        let mut pending: Vec<&String> = imports.iter().map(|import| &import.name).collect();
        while let Some(name) = pending.pop() {
            self.guard.spend_on_import(name)?;
            if visible.insert(name) {
                pending.extend(&self.exports[name]);
            }
        }
        Ok(visible.into_iter().cloned().collect())
    }
}

/// Adds the name of an imported file to the place of an error in it.
fn within(file: &str, error: SchemaError) -> SchemaError {
    match (file, error.place.as_str()) {
        (ROOT, _) => error,
        (_, "") => invalid(format!("{file:?}"), error.message),
        (_, place) => invalid(format!("{place} of {file:?}"), error.message),
    }
}
