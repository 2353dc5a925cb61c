//! Protocol Buffers: schemas in proto2, proto3 and editions, their compatibility, and the binary encoding.
//!
//! `protox` parses text and `prost-reflect` links the result; printing and the rules of compatibility are ours.
//!
//! Invariants:
//! * Neither library sees input that has not passed `text` and `guard`.
//! * Every [`Schema`] was compiled from text: a descriptor is printed first, so that what is stored can be read again.
//! * Printing keeps the index of every message, by which records name their type.

mod builtin;
mod codec;
mod compatibility;
mod compile;
mod descriptor;
mod edition;
mod field;
mod from_connect;
mod guard;
mod layout;
mod options;
mod print;
mod source;
mod text;
mod to_connect;
mod writer;

use prost_reflect::FileDescriptor;

pub(crate) use self::codec::JsonMapping;
pub use self::codec::MessageCodec;
use self::compile::Leniency;
pub(crate) use self::from_connect::from_connect;
use self::print::Form;
use self::source::Source;
use self::text::{BadOctal, has_bad_octal};
pub(crate) use self::to_connect::to_connect;
use crate::{Dependency, Incompatibility, SchemaError};

/// A `.proto` file, linked with its imports.
#[derive(Clone, Debug)]
pub struct Schema {
    file: FileDescriptor,
    imports: Vec<source::Import>,
    edition: Option<edition::Edition>,
    canonical: String,
    normalized: String,
    is_printable: bool,
}

impl Schema {
    /// Compiles `.proto` text or a base64-encoded `FileDescriptorProto`. Dependencies may have either form too.
    ///
    /// An import is the last dependency of that name, or else a built-in file.
    pub fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        // A reference is stored already, perhaps by an import, and its numbers are no flaw of its importer.
        with_either_reading(text, dependencies, |bad_octal| {
            Self::compile(Source::parse(text, BadOctal::Rejected)?, text, dependencies, bad_octal)
        })
    }

    /// As [`Self::parse`], but numbers such as `08` are accepted, and custom options need no declaration.
    pub(crate) fn parse_nonstandard(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        let compile = |bad_octal| Self::compile(Source::parse(text, bad_octal)?, text, dependencies, bad_octal);
        if has_bad_octal(text)
            && let Ok(schema) = with_either_reading(text, dependencies, compile)
        {
            return Ok(schema);
        }
        with_either_reading(text, dependencies, |bad_octal| Self::compile_unprintable(text, dependencies, bad_octal))
    }

    /// `bad_octal` applies to the references.
    fn compile(
        source: Source,
        text: &str,
        dependencies: &[Dependency<'_>],
        bad_octal: BadOctal,
    ) -> Result<Self, SchemaError> {
        let (file, source) = compile::link(source, text, dependencies, Leniency { bad_octal, ignores_options: false })?;
        let canonical = print::print(&file, &source, Form::Canonical)?;
        if source.is_descriptor() {
            let place = "the text of the descriptor".to_owned();
            return Self::parse(&canonical, dependencies).map_err(|error| SchemaError { place, ..error });
        }

        let normalized = print::print(&file, &source, Form::Normalized)?;
        Ok(Self { file, imports: source.imports, edition: source.edition, canonical, normalized, is_printable: true })
    }

    /// Leaves out the custom options. The canonical text is then `text`, and the normalized one lists them in a
    /// comment, only to be compared.
    fn compile_unprintable(
        text: &str,
        dependencies: &[Dependency<'_>],
        bad_octal: BadOctal,
    ) -> Result<Self, SchemaError> {
        let mut source = Source::parse(text, bad_octal)?;
        let mut options: Vec<_> = source.take_custom_options().iter().map(|option| format!("{option:?}")).collect();
        options.sort();

        let (file, source) = compile::link(source, text, dependencies, Leniency { bad_octal, ignores_options: true })?;
        let canonical = text.to_owned();
        let normalized = format!("{}// {}\n", print::print(&file, &source, Form::Normalized)?, options.concat());
        Ok(Self { file, imports: source.imports, edition: source.edition, canonical, normalized, is_printable: false })
    }

    /// False if it has undeclared options, which the normalized text lacks.
    pub(crate) fn is_printable(&self) -> bool {
        self.is_printable
    }

    /// The text without comments and in one layout. Declarations keep their order, and type names their spelling.
    pub fn canonical(&self) -> String {
        self.canonical.clone()
    }

    /// The text with qualified type names, and with everything sorted whose order has no meaning.
    pub fn normalized(&self) -> String {
        self.normalized.clone()
    }

    /// The base64-encoded `FileDescriptorProto`, which clients ask for with `format=serialized`.
    pub fn serialized(&self) -> String {
        descriptor::serialize(&self.file, &self.imports, self.edition)
    }

    /// The reasons why this schema cannot read what `writer` allows; none if it is backward compatible.
    pub fn check_reads(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.file, &writer.file)
    }
}

/// Compiles with numbers such as `08` as decimal ones, or else as 0.
///
/// The second attempt starts afresh and applies to all files. A `DescriptorPool` that has rejected one file loses
/// extensions of the others.
fn with_either_reading(
    text: &str,
    dependencies: &[Dependency<'_>],
    compile: impl Fn(BadOctal) -> Result<Schema, SchemaError>,
) -> Result<Schema, SchemaError> {
    compile(BadOctal::Decimal).or_else(|error| {
        let mut texts = dependencies.iter().map(|dependency| dependency.text).chain([text]);
        if texts.any(has_bad_octal) { compile(BadOctal::Zero).map_err(|_| error) } else { Err(error) }
    })
}

fn invalid(place: impl Into<String>, message: impl Into<String>) -> SchemaError {
    SchemaError { place: place.into(), message: message.into() }
}

/// The full name of `name` in the package or message `scope`.
fn qualify(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

#[cfg(test)]
mod tests;
