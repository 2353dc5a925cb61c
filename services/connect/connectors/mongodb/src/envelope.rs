//! Debezium's change events for relational tables.
//!
//! A row's `_id` is the document of its key columns, and the other columns are its fields. A row without a key gets a
//! new ObjectId, and is found by all of its former values.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use highwater_connect_api::{Config, Error, Result};
use mongodb::bson::{Bson, Document};

use crate::convert::{Documents, integer};
use crate::id::ID;
use crate::keys::{Checked, simple_name, unknown_class};
use crate::projection::remove_nulls;
use crate::statement::{Filter, Statement};

pub(crate) const HANDLER: &str = "change.data.capture.handler";
/// The only element of an unchanged array of UUIDs: the name-based UUID of the default placeholder.
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
const FULL_IDENTITY: &str = "Set REPLICA IDENTITY FULL on the source table, and take a snapshot of it.";

/// Turns envelopes into statements.
pub(crate) struct Envelopes {
    removes_nulls: bool,
    placeholder: Placeholder,
}

/// What PostgreSQL's connector sends in place of a large value that an update has not changed.
pub(crate) struct Placeholder {
    text: String,
    /// Its form in a binary column of JSON without a schema.
    base64: String,
}

impl Envelopes {
    pub(crate) fn new(config: &Config, class: &str) -> Checked<Self> {
        if !matches!(simple_name(class, "cdc.debezium.rdbms"), "RdbmsHandler" | "MysqlHandler" | "PostgresHandler") {
            return Err(unknown_class(HANDLER, class, "RdbmsHandler, which reads Debezium's relational envelopes"));
        }
        let removes_nulls = config.boolean("change.data.capture.handler.remove.null.values");
        Ok(Self { removes_nulls, placeholder: Placeholder::new(config) })
    }

    /// The statement for an event; `None` for a schema change, and for the tombstone that follows a delete.
    pub(crate) fn statement(&self, documents: Documents) -> Result<Option<Statement>> {
        let Some(mut envelope) = documents.value else { return Ok(None) };
        let key = documents.key?.unwrap_or_default();

        let statement = match envelope.remove("op").as_ref().and_then(Bson::as_str) {
            Some("c" | "r") => self.create(key, &mut envelope),
            Some("u") => {
                let row = self.new_row(&key, &mut envelope)?;
                Statement::replace(old_row(key, &mut envelope)?, row, &self.placeholder)
            }
            Some("d") => Statement::delete(old_row(key, &mut envelope)?),
            Some(other) => Err(Error::data(format_args!("the operation '{other:.20}' is not supported"))
                .with_remedy("Apply it to the collection yourself, and skip the record with errors.tolerance=all.")),
            None if envelope.contains_key("ddl") => return Ok(None),
            None => Err(Error::data("the value has no field op, so it is not one of Debezium's envelopes")
                .with_remedy(format_args!(
                    "Check the converter's schemas.enable. For unwrapped rows, remove {HANDLER}."
                ))),
        };
        statement.map(Some)
    }

    fn create(&self, key: Document, envelope: &mut Document) -> Result<Statement> {
        let row = self.new_row(&key, envelope)?;
        if let Some((name, _)) = row.iter().find(|(_, value)| self.placeholder.matches(value)) {
            let cause = format!("the row's key has changed, and the event lacks the value of {name:.100}");
            return Err(Error::data(cause).with_remedy(FULL_IDENTITY));
        }

        if key.is_empty() {
            return Statement::insert(&row);
        }
        Statement::replace(Filter::by_id(key.into())?, row, &self.placeholder)
    }

    fn new_row(&self, key: &Document, envelope: &mut Document) -> Result<Document> {
        let Some(Bson::Document(mut row)) = envelope.remove("after") else {
            return Err(Error::data("the envelope has no row in after"));
        };
        for name in key.keys() {
            row.remove(name);
        }
        if self.removes_nulls {
            remove_nulls(&mut row);
        }

        if !key.is_empty() && row.contains_key(ID) {
            return Err(Error::data("the row has a column _id outside its key, but the document's _id holds the key")
                .with_remedy("Rename or exclude the column at the source, or unwrap the rows and use ReplaceField."));
        }
        Ok(row)
    }
}

impl Placeholder {
    pub(crate) fn new(config: &Config) -> Self {
        let text = config.string("unavailable.value.placeholder");
        Self { text: text.to_owned(), base64: BASE64_STANDARD.encode(text) }
    }

    /// Whether a column's value is the placeholder, in the form that it has for the column's type.
    pub(crate) fn matches(&self, value: &Bson) -> bool {
        match value {
            _ if self.text.is_empty() => false,
            Bson::String(text) => *text == self.text || *text == self.base64,
            Bson::Binary(binary) => binary.bytes == self.text.as_bytes(),
            Bson::Document(map) => map.len() == 1 && map.contains_key(&self.text),
            Bson::Array(items) => match items.as_slice() {
                [only] => only.as_str() == Some(UUID_PLACEHOLDER) || self.matches(only),
                _ => items.iter().map(integer).eq(self.text.bytes().map(|byte| Some(i64::from(byte)))),
            },
            _ => false,
        }
    }
}

fn old_row(key: Document, envelope: &mut Document) -> Result<Filter> {
    if !key.is_empty() {
        return Filter::by_id(key.into());
    }
    let Some(Bson::Document(before)) = envelope.remove("before") else {
        return Err(Error::data("the event has neither a key nor a row in before").with_remedy(FULL_IDENTITY));
    };
    Filter::by_fields(before)
}
