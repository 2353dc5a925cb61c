//! The names and columns of the system tables, which `tables.txt` lists.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::FieldRef;

use crate::types::PgType;

pub(super) const PG_CATALOG: Namespace = Namespace { name: "pg_catalog", oid: 11 };
pub(super) const PUBLIC: Namespace = Namespace { name: "public", oid: 2200 };
pub(super) const NAMESPACES: [Namespace; 3] =
    [PG_CATALOG, PUBLIC, Namespace { name: "information_schema", oid: 13_000 }];

pub(super) static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let paragraphs = include_str!("tables.txt").split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
    paragraphs.map(|paragraph| Definition::parse(paragraph).expect("tables.txt is well-formed")).collect()
});

/// A schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Namespace {
    pub name: &'static str,
    pub oid: u32,
}

/// A system table or view.
#[derive(Debug)]
pub(super) struct Definition {
    pub namespace: Namespace,
    pub name: &'static str,
    pub oid: u32,
    pub is_view: bool,
    pub columns: Vec<Column>,
}

/// A column of a system table.
#[derive(Debug)]
pub(super) struct Column {
    pub name: &'static str,
    pub ty: PgType,
    /// The text of its value in rows that do not set it.
    pub default: Option<&'static str>,
}

impl Namespace {
    pub fn named(name: &str) -> Option<Self> {
        NAMESPACES.into_iter().find(|namespace| namespace.name == name)
    }
}

impl Definition {
    pub fn find(schema: Option<&str>, name: &str) -> Option<&'static Self> {
        let schema = schema.unwrap_or(PG_CATALOG.name);
        DEFINITIONS.iter().find(|definition| definition.name == name && definition.namespace.name == schema)
    }

    pub fn fields(&self, time_zone: &str) -> Vec<FieldRef> {
        self.columns.iter().map(|column| Arc::new(column.ty.field(column.name, time_zone))).collect()
    }

    fn parse(paragraph: &'static str) -> Option<Self> {
        let mut words = paragraph.split_whitespace();
        let is_view = words.next()? == "view";
        let (schema, name) = words.next()?.split_once('.')?;
        let oid = words.next()?.parse().ok()?;
        let columns = words.map(Column::parse).collect::<Option<_>>()?;
        Some(Self { namespace: Namespace::named(schema)?, name, oid, is_view, columns })
    }
}

impl Column {
    fn parse(word: &'static str) -> Option<Self> {
        let mut parts = word.split([':', '=']);
        Some(Self { name: parts.next()?, ty: PgType::named(parts.next()?)?, default: parts.next() })
    }
}
