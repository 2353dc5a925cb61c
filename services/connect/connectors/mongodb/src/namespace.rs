//! Chooses the database and the collection of a record.

use std::fmt;

use highwater_connect_api::{Config, Error, Problem, Result};
use mongodb::bson::{Bson, Document};

use crate::convert::{Documents, Part};
use crate::keys::{Checked, given, simple_name, unknown_class};

const MAPPER: &str = "namespace.mapper";
const DATABASE_BYTES_MAX: usize = 63;
const NAMESPACE_BYTES_MAX: usize = 255;

/// A collection in a database.
#[derive(PartialEq, Eq)]
pub(crate) struct Namespace {
    pub database: String,
    pub collection: String,
}

/// The configured names, and the fields that take precedence over them.
pub(crate) struct NamespaceMapper {
    pub database: String,
    collection: Option<String>,
    database_field: Option<FieldPath>,
    collection_field: Option<FieldPath>,
    requires_fields: bool,
}

struct FieldPath {
    part: Part,
    path: String,
}

impl NamespaceMapper {
    pub(crate) fn new(config: &Config) -> Checked<Self> {
        let database = given(config, "database").ok_or_else(|| Problem::new("database", "is required"))?;
        check_database(database).map_err(|error| Problem::new("database", error))?;
        let collection = given(config, "collection");
        if let Some(collection) = collection {
            check_collection(database, collection).map_err(|error| Problem::new("collection", error))?;
        }

        let mut mapper = Self {
            database: database.to_owned(),
            collection: collection.map(str::to_owned),
            database_field: None,
            collection_field: None,
            requires_fields: config.boolean("namespace.mapper.error.if.invalid"),
        };
        match simple_name(config.string(MAPPER), "namespace") {
            "DefaultNamespaceMapper" => return Ok(mapper),
            "FieldPathNamespaceMapper" => {}
            other => return Err(unknown_class(MAPPER, other, "FieldPathNamespaceMapper")),
        }

        mapper.database_field = FieldPath::new(config, "database")?;
        mapper.collection_field = FieldPath::new(config, "collection")?;
        if mapper.database_field.is_none() && mapper.collection_field.is_none() {
            return Err(Problem::new(MAPPER, "needs a field, such as namespace.mapper.value.collection.field"));
        }
        Ok(mapper)
    }

    pub(crate) fn map(&self, topic: &str, documents: &Documents) -> Result<Namespace> {
        let database = match self.name_in(self.database_field.as_ref(), documents)? {
            Some(name @ ("admin" | "config" | "local")) => {
                return Err(Error::data(format_args!("the record names MongoDB's internal database {name}")));
            }
            name => name.unwrap_or(&self.database),
        };
        let named = self.name_in(self.collection_field.as_ref(), documents)?;
        let collection = named.or(self.collection.as_deref()).unwrap_or(topic);

        check_database(database)?;
        check_collection(database, collection)?;
        Ok(Namespace { database: database.to_owned(), collection: collection.to_owned() })
    }

    /// The namespace of all records of a topic; `None` if their fields choose it.
    pub(crate) fn of_topic(&self, topic: &str) -> Option<Namespace> {
        if self.database_field.is_some() || self.collection_field.is_some() {
            return None;
        }
        let collection = self.collection.as_deref().unwrap_or(topic);
        Some(Namespace { database: self.database.clone(), collection: collection.to_owned() })
    }

    fn name_in<'a>(&self, field: Option<&FieldPath>, documents: &'a Documents) -> Result<Option<&'a str>> {
        let Some(FieldPath { part, path }) = field else { return Ok(None) };
        let name = documents.optional(*part)?.and_then(|document| find(document, path)).and_then(Bson::as_str);
        if name.is_none() && self.requires_fields {
            return Err(Error::data(format_args!("the {part} has no string at {path}, which {MAPPER} needs")));
        }
        Ok(name)
    }
}

impl FieldPath {
    fn new(config: &Config, level: &str) -> Checked<Option<Self>> {
        let key_of = |part| format!("{MAPPER}.{part}.{level}.field");
        let field_of = |part| given(config, &key_of(part)).map(|path| Self { part, path: path.to_owned() });
        match (field_of(Part::Key), field_of(Part::Value)) {
            (Some(_), Some(_)) => Err(Problem::new(key_of(Part::Key), format!("excludes {}", key_of(Part::Value)))),
            (in_key, in_value) => Ok(in_key.or(in_value)),
        }
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.collection)
    }
}

fn find<'a>(document: &'a Document, path: &str) -> Option<&'a Bson> {
    document.get(path).or_else(|| {
        let (name, rest) = path.split_once('.')?;
        find(document.get(name)?.as_document()?, rest)
    })
}

fn check_database(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > DATABASE_BYTES_MAX || name.contains(['/', '\\', '.', ' ', '"', '$', '\0']) {
        return Err(Error::data(format_args!(
            r#"a database's name must have 1 to {DATABASE_BYTES_MAX} bytes, and no space, NUL or any of /\."$"#
        )));
    }
    Ok(())
}

fn check_collection(database: &str, name: &str) -> Result<()> {
    let bytes_max = NAMESPACE_BYTES_MAX - database.len() - 1;
    let is_reserved = name.starts_with('.') || name.starts_with("system.");
    if name.is_empty() || name.len() > bytes_max || name.contains(['$', '\0']) || is_reserved {
        return Err(Error::data(format_args!(
            "a collection's name must have 1 to {bytes_max} bytes, no $ or NUL, and no leading '.' or 'system.'"
        )));
    }
    Ok(())
}
