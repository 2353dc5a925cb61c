//! The elements of the commands `insert`, `update` and `delete`.
//!
//! Invariants:
//! * No name or value of a record becomes an operator, a pattern or a path.
//! * A filter is never empty, and a statement changes at most one document.

use highwater_connect_api::{Error, Result};
use mongodb::bson::{Bson, Document, RawDocument, RawDocumentBuf, doc};

use crate::envelope::Placeholder;
use crate::id::ID;

/// MongoDB's limit on a document. A command may be 16 KiB larger, which suffices for its other fields.
const STATEMENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// One encoded write.
pub(crate) struct Statement {
    pub command: Command,
    pub body: RawDocumentBuf,
    /// Whether no other record should have its id, so that it either inserts a document or changes nothing.
    pub is_write_once: bool,
}

/// The command that carries a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Insert,
    Update,
    Delete,
}

/// A condition that compares fields with literal values.
pub(crate) struct Filter(Document);

impl Statement {
    pub(crate) fn insert(document: &Document) -> Result<Self> {
        Self::encode(Command::Insert, document)
    }

    /// Replaces or inserts a document. Fields that have the placeholder keep their stored values.
    pub(crate) fn replace(filter: Filter, document: Document, placeholder: &Placeholder) -> Result<Self> {
        let mut kept = Document::new();
        for (name, value) in &document {
            check_not_operator(name)?;
            if placeholder.matches(value) {
                check_path_step(name)?;
                kept.insert(name, doc! { "$ifNull": [format!("${name}"), { "$literal": value }] });
            }
        }

        if kept.is_empty() {
            return Self::upsert(filter, document.into());
        }
        let stage = doc! { "$replaceWith": { "$mergeObjects": [{ ID: "$_id" }, { "$literal": document }, kept] } };
        Self::upsert(filter, Bson::Array(vec![stage.into()]))
    }

    /// Sets `fields` in a document, or inserts one that also has `initial`.
    pub(crate) fn update(
        filter: Filter,
        fields: Document,
        mut initial: Document,
        placeholder: &Placeholder,
    ) -> Result<Self> {
        let mut changed = Document::new();
        for (name, value) in fields {
            check_path_step(&name)?;
            let target = if placeholder.matches(&value) { &mut initial } else { &mut changed };
            target.insert(name, value);
        }

        let mut update = doc! { "$set": changed };
        if !initial.is_empty() {
            update.insert("$setOnInsert", initial);
        }
        Self::upsert(filter, update.into())
    }

    pub(crate) fn delete(filter: Filter) -> Result<Self> {
        Self::encode(Command::Delete, &doc! { "q": filter.0, "limit": 1 })
    }

    /// `None` for an insert.
    pub(crate) fn filter(&self) -> Option<&RawDocument> {
        if self.command == Command::Insert { None } else { self.body.get_document("q").ok() }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.body.as_bytes().len()
    }

    fn upsert(filter: Filter, update: Bson) -> Result<Self> {
        Self::encode(Command::Update, &doc! { "q": filter.0, "u": update, "upsert": true })
    }

    fn encode(command: Command, body: &Document) -> Result<Self> {
        let body = RawDocumentBuf::try_from(body)
            .map_err(|error| Error::data(format_args!("the document has no BSON form: {:.200}", error.to_string())))?;
        let size = body.as_bytes().len();
        if size > STATEMENT_BYTES_MAX {
            return Err(Error::data(format_args!("the document takes {size} bytes, over MongoDB's limit of 16 MiB"))
                .with_remedy("Drop large fields with the transform ReplaceField, or skip with errors.tolerance=all."));
        }
        Ok(Self { command, body, is_write_once: false })
    }
}

impl Filter {
    pub(crate) fn by_id(id: Bson) -> Result<Self> {
        Self::by_fields(doc! { ID: id })
    }

    /// Matches the documents that have all of these fields.
    pub(crate) fn by_fields(fields: Document) -> Result<Self> {
        let mut filter = Self(Document::new());
        filter.add("", fields, false)?;
        Ok(filter)
    }

    /// Like [`by_fields`](Self::by_fields), but nested documents may have further fields.
    pub(crate) fn by_leaves(fields: Document) -> Result<Self> {
        let mut filter = Self(Document::new());
        filter.add("", fields, true)?;
        Ok(filter)
    }

    fn add(&mut self, prefix: &str, fields: Document, descends: bool) -> Result<()> {
        if fields.is_empty() {
            return Err(Error::data("the record has no fields that identify a document"));
        }
        for (name, value) in fields {
            check_path_step(&name)?;
            if prefix.is_empty() && name == ID {
                check_id(&value)?;
            }
            match value {
                Bson::Document(inner) if descends => self.add(&format!("{prefix}{name}."), inner, descends)?,
                value => {
                    self.0.insert(format!("{prefix}{name}"), doc! { "$eq": value });
                }
            }
        }
        Ok(())
    }
}

/// Rejects what no document can have as its `_id`. MongoDB 8 unwraps `$eq` there, and then fails on an operator.
fn check_id(id: &Bson) -> Result<()> {
    match id {
        Bson::Document(fields) => fields.keys().try_for_each(|name| check_not_operator(name)),
        Bson::Array(_) | Bson::RegularExpression(_) | Bson::Undefined => {
            Err(Error::data("_id cannot be an array, a regular expression or undefined"))
        }
        _ => Ok(()),
    }
}

fn check_not_operator(name: &str) -> Result<()> {
    if name.starts_with('$') { Err(misread(name, "an operator")) } else { Ok(()) }
}

fn check_path_step(name: &str) -> Result<()> {
    if name.is_empty() || name.contains('.') { Err(misread(name, "a path")) } else { check_not_operator(name) }
}

fn misread(name: &str, meaning: &str) -> Error {
    Error::data(format_args!("MongoDB would read the field name '{name:.100}' as {meaning}"))
        .with_remedy("Rename the field, or skip with errors.tolerance=all.")
}
