//! The names and oids of relations, types, schemas and roles: the values of `regclass` and its kin.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::TableReference;

use super::binary_io;
use super::definitions::{NAMESPACES, PG_CATALOG};
use super::snapshot::{Entry, Snapshot};
use crate::functions::quote_ident;
use crate::types::PgType;
use crate::{DATABASE, Result, SqlState};

/// The role that is shown as the owner of everything.
pub(super) const OWNER: &str = "highwater";
const OWNER_OID: u32 = 10;
const CALLER_OID: u32 = 16_383;
/// The input function by which drivers recognise the types of arrays.
pub(super) const ARRAY_INPUT: &str = "array_in";
const ARRAY_INPUT_OID: u32 = 750;
/// PostgreSQL adds the size of a value's header to the modifiers of some types.
const MODIFIER_OFFSET: i32 = 4;

/// A kind of object with a name and an oid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Object {
    Relation,
    Type,
    Schema,
    Role,
    Function,
}

impl Object {
    pub const ALL: [Self; 5] = [Self::Relation, Self::Type, Self::Schema, Self::Role, Self::Function];

    /// The kind that the values of a type such as `regclass` refer to.
    pub fn of_type(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|object| object.type_name() == name)
    }

    pub fn type_name(self) -> &'static str {
        match self {
            Self::Relation => "regclass",
            Self::Type => "regtype",
            Self::Schema => "regnamespace",
            Self::Role => "regrole",
            Self::Function => "regproc",
        }
    }

    /// The oid that is written as a number, or that of a name which must exist.
    pub fn oid(self, snapshot: &Snapshot, text: &str) -> Result<u32> {
        if text == "-" {
            return Ok(0);
        }
        if let Ok(oid) = text.parse() {
            return Ok(oid);
        }

        let (state, noun) = match self {
            Self::Relation => (SqlState::UNDEFINED_TABLE, "relation"),
            Self::Type => (SqlState::UNDEFINED_OBJECT, "type"),
            Self::Schema => (SqlState::INVALID_SCHEMA_NAME, "schema"),
            Self::Role => (SqlState::UNDEFINED_OBJECT, "role"),
            Self::Function => (SqlState::UNDEFINED_FUNCTION, "function"),
        };
        self.find(snapshot, text)?.ok_or_else(|| state.error(format_args!("{noun} \"{text}\" does not exist")))
    }

    /// The oid of a name as it is written in SQL.
    pub fn find(self, snapshot: &Snapshot, text: &str) -> Result<Option<u32>> {
        if self == Self::Type {
            return Ok(find_type(text).map(PgType::oid).filter(|oid| *oid != 0));
        }

        let parts = TableReference::parse_str(text).to_vec();
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            [database, schema, name] if database == DATABASE => (Some(schema), name),
            _ => return Ok(None),
        };
        if self == Self::Relation {
            let is_in_schema =
                |entry: &&Entry| schema.map_or(entry.is_visible(), |schema| schema == entry.namespace.name);
            let mut namesakes = snapshot.entries()?.values().filter(|entry| entry.name == *name);
            return Ok(namesakes.find(is_in_schema).map(|entry| entry.oid));
        }
        if schema.is_some_and(|schema| self != Self::Function || schema != PG_CATALOG.name) {
            return Ok(None);
        }
        Ok(self.few(snapshot).into_iter().find(|(_, known)| known == name).map(|(oid, _)| oid))
    }

    /// The name of an oid as it is written in SQL.
    pub fn name(self, snapshot: &Snapshot, oid: u32) -> Result<Option<String>> {
        Ok(match self {
            Self::Relation => snapshot.entries()?.get(&oid).map(relation_name),
            Self::Type => PgType::with_oid(oid).map(PgType::sql_name),
            Self::Schema | Self::Role | Self::Function => {
                self.few(snapshot).into_iter().find(|(known, _)| *known == oid).map(|(_, name)| quote_ident(name))
            }
        })
    }

    /// The text of a value of its type: the name, or else the number.
    pub fn text(self, snapshot: &Snapshot, oid: u32) -> Result<String> {
        Ok(self.name(snapshot, oid)?.unwrap_or_else(|| if oid == 0 { "-".to_owned() } else { oid.to_string() }))
    }

    /// The objects of those kinds that have only a few.
    fn few(self, snapshot: &Snapshot) -> Vec<(u32, &str)> {
        match self {
            Self::Schema => NAMESPACES.iter().map(|namespace| (namespace.oid, namespace.name)).collect(),
            Self::Role => roles(snapshot),
            Self::Function => binary_io::all().chain([(ARRAY_INPUT_OID, ARRAY_INPUT)]).collect(),
            Self::Relation | Self::Type => Vec::new(),
        }
    }
}

/// The oids and names of the owner and the caller. Other users are not revealed.
pub(super) fn roles(snapshot: &Snapshot) -> Vec<(u32, &str)> {
    let mut roles = vec![(OWNER_OID, OWNER)];
    if snapshot.context.user != OWNER {
        roles.push((CALLER_OID, &snapshot.context.user));
    }
    roles
}

/// The value of `atttypmod` for a column.
pub(super) fn type_modifier(data_type: &DataType) -> i32 {
    match data_type {
        DataType::Decimal128(precision, scale) => (i32::from(*precision) << 16) + i32::from(*scale) + MODIFIER_OFFSET,
        DataType::List(element) => type_modifier(element.data_type()),
        _ => -1,
    }
}

/// The name of a type with its modifier, such as `numeric(6,2)`.
pub(super) fn modified_type_name(ty: PgType, modifier: i32) -> String {
    let name = ty.sql_name();
    let size = modifier.saturating_sub(MODIFIER_OFFSET);
    let (word, arguments) = match ty.base.name {
        "numeric" if size >= 0 => ("numeric", format!("{},{}", size >> 16, size & 0xffff)),
        "varchar" | "bpchar" if size > 0 => (ty.base.sql_name, size.to_string()),
        "time" if modifier >= 0 => ("time", modifier.to_string()),
        "timestamp" | "timestamptz" if modifier >= 0 => ("timestamp", modifier.to_string()),
        _ => return name,
    };
    name.replacen(word, &format!("{word}({arguments})"), 1)
}

fn relation_name(entry: &Entry) -> String {
    let name = quote_ident(&entry.name);
    if entry.is_visible() { name } else { format!("{}.{name}", entry.namespace.name) }
}

fn find_type(text: &str) -> Option<PgType> {
    let without_modifier: String = text.split(['(', ')']).step_by(2).collect();
    let name = without_modifier.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase();
    let element = name.trim_end_matches("[]");

    let ty = PgType::named(match element.trim_end() {
        "int" => "int4",
        "float" => "float8",
        "decimal" => "numeric",
        "char" => "bpchar",
        other => other.trim_start_matches("pg_catalog.").trim_matches('"'),
    })?;
    Some(PgType { is_array: ty.is_array || element != name, ..ty })
}
