//! The strategies that choose a document's `_id`.

use highwater_connect_api::{Config, Error, Origin, Problem, Record, Result};
use mongodb::bson::oid::ObjectId;
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Bson, Document, Uuid};

use crate::convert::{Documents, Part};
use crate::keys::{Checked, given, simple_name, unknown_class};
use crate::projection::Projection;

/// The name of a document's primary key.
pub(crate) const ID: &str = "_id";
const STRATEGY: &str = "document.id.strategy";

/// A value of `document.id.strategy`.
pub(crate) enum IdStrategy {
    ObjectId,
    UuidText,
    UuidBinary,
    /// The record's topic, partition and offset.
    Position,
    FullKey,
    Partial(Part, Projection),
    Provided(Part),
    ProvidedUuid(Part),
}

impl IdStrategy {
    pub(crate) fn new(config: &Config) -> Checked<Self> {
        Ok(match simple_name(config.string(STRATEGY), "processor.id") {
            "BsonOidStrategy" => Self::ObjectId,
            "UuidStrategy" if config.string("document.id.strategy.uuid.format") == "binary" => Self::UuidBinary,
            "UuidStrategy" => Self::UuidText,
            "KafkaMetaDataStrategy" => Self::Position,
            "FullKeyStrategy" => Self::FullKey,
            "PartialKeyStrategy" => Self::partial(config, Part::Key)?,
            "PartialValueStrategy" => Self::partial(config, Part::Value)?,
            "ProvidedInKeyStrategy" => Self::Provided(Part::Key),
            "ProvidedInValueStrategy" => Self::Provided(Part::Value),
            "UuidProvidedInKeyStrategy" => Self::ProvidedUuid(Part::Key),
            "UuidProvidedInValueStrategy" => Self::ProvidedUuid(Part::Value),
            other => return Err(unknown_class(STRATEGY, other, "FullKeyStrategy or ProvidedInValueStrategy")),
        })
    }

    fn partial(config: &Config, part: Part) -> Checked<Self> {
        let effective_key = |ending| {
            let general = format!("{part}.projection.{ending}");
            let specific = format!("{STRATEGY}.partial.{general}");
            if given(config, &specific).is_none() && config.is_set(&general) { general } else { specific }
        };

        let paths = config.list(&effective_key("list"));
        match config.optional(&effective_key("type")) {
            Some("allowlist" | "whitelist") => Ok(Self::Partial(part, Projection::allowing(&paths))),
            Some("blocklist" | "blacklist") => Ok(Self::Partial(part, Projection::blocking(&paths))),
            _ => {
                Err(Problem::new(effective_key("type"), format!("must be allowlist or blocklist for this {STRATEGY}")))
            }
        }
    }

    /// Whether the id depends only on the key, so that a tombstone has one.
    pub(crate) fn is_from_key(&self) -> bool {
        match self {
            Self::FullKey => true,
            Self::Partial(part, _) | Self::Provided(part) | Self::ProvidedUuid(part) => *part == Part::Key,
            Self::ObjectId | Self::UuidText | Self::UuidBinary | Self::Position => false,
        }
    }

    pub(crate) fn generate(&self, record: &Record, documents: &Documents) -> Result<Bson> {
        match self {
            Self::ObjectId => Ok(ObjectId::new().into()),
            Self::UuidText => Ok(Uuid::new().to_string().into()),
            Self::UuidBinary => Ok(Uuid::new().into()),
            Self::Position => {
                // A transform may merge topics, so only the original name makes the id unique.
                let Origin { partition, offset } = origin(record);
                Ok(format!("{}#{}#{offset}", partition.topic, partition.index.0).into())
            }
            Self::FullKey => match documents.required(Part::Key)? {
                key if key.is_empty() => Err(Error::data("the key is empty, so it identifies no document")),
                key => Ok(key.clone().into()),
            },
            Self::Partial(part, projection) => projected(documents.required(*part)?.clone(), projection),
            Self::Provided(part) => provided(documents, *part).cloned(),
            Self::ProvidedUuid(part) => uuid(provided(documents, *part)?)
                .ok_or_else(|| Error::data(format_args!("the {part}'s {ID} is not a UUID"))),
        }
    }
}

/// Where a record was read.
pub(crate) fn origin(record: &Record) -> &Origin {
    record.origin.as_ref().expect("a sink's record has an origin")
}

fn projected(mut id: Document, projection: &Projection) -> Result<Bson> {
    projection.apply(&mut id);
    if has_empty_document(&id) {
        return Err(Error::data("the id's projection leaves an empty document, so records would overwrite each other")
            .with_remedy("List fields that every record has. Write name.** for a whole nested document."));
    }
    if id.values().all(has_only_nulls) {
        return Err(Error::data("all fields of the id are null, so records would overwrite each other")
            .with_remedy("List a field that is never null, or skip with errors.tolerance=all."));
    }
    Ok(id.into())
}

fn has_only_nulls(value: &Bson) -> bool {
    match value {
        Bson::Document(document) => document.values().all(has_only_nulls),
        value => *value == Bson::Null,
    }
}

fn has_empty_document(document: &Document) -> bool {
    document.is_empty() || document.values().filter_map(Bson::as_document).any(has_empty_document)
}

fn provided(documents: &Documents, part: Part) -> Result<&Bson> {
    documents.required(part)?.get(ID).filter(|id| **id != Bson::Null).ok_or_else(|| {
        Error::data(format_args!("the {part} has no {ID}"))
            .with_remedy(format_args!("Rename a field with the transform ReplaceField, or change {STRATEGY}."))
    })
}

fn uuid(id: &Bson) -> Option<Bson> {
    match id {
        Bson::Binary(binary) if matches!(binary.subtype, BinarySubtype::Uuid | BinarySubtype::UuidOld) => {
            Some(id.clone())
        }
        Bson::String(text) => Uuid::parse_str(text).ok().map(Bson::from),
        _ => None,
    }
}
