//! The rows of the system tables. Values that are the same in all rows are in `tables.txt`.

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::sql::sqlparser::keywords::ALL_KEYWORDS;

use super::binary_io;
use super::definitions::{Definition, NAMESPACES};
use super::objects::{self, OWNER};
use super::snapshot::{Entry, Snapshot};
use crate::DATABASE;
use crate::functions::quote_ident;
use crate::types::{PgType, TYPES};

/// The values of `pg_type.typtype` that occur: base types and pseudo-types.
pub(super) const TYPE_KINDS: [&str; 2] = ["b", "p"];

/// How a table gets its rows.
#[derive(Clone, Copy)]
pub(super) enum Rows {
    /// It never has any.
    Empty,
    /// They need nothing from the brokers.
    Local(fn(&Snapshot) -> Vec<Row>),
    /// One for each relation, at most.
    Relations(fn(&Snapshot, &Entry) -> Option<Row>),
    /// One for each column: the values about its relation, and those about its number and field.
    Columns(fn(&Entry) -> Row, fn(Row, usize, &Field) -> Row),
}

/// The text of some columns' values.
#[derive(Clone, Default)]
pub(super) struct Row(Vec<(&'static str, String)>);

impl Rows {
    pub fn of(definition: &Definition) -> Self {
        match definition.name {
            "pg_attribute" => Self::Columns(|entry| Row::of("attrelid", entry.oid), pg_attribute),
            "pg_class" => Self::Relations(|snapshot, entry| Some(pg_class(snapshot, entry))),
            "pg_database" => Self::Local(|_| vec![Row::of("datname", DATABASE)]),
            "pg_keywords" => Self::Local(pg_keywords),
            "pg_namespace" => Self::Local(pg_namespace),
            "pg_proc" => Self::Local(pg_proc),
            "pg_roles" => Self::Local(pg_roles),
            "pg_settings" => Self::Local(pg_settings),
            "pg_tables" => Self::Relations(|_, entry| pg_tables(entry)),
            "pg_tablespace" => Self::Local(|_| vec![Row::of("spcname", "pg_default")]),
            "pg_type" => Self::Local(pg_type),
            "pg_user" => Self::Local(pg_user),
            "columns" => Self::Columns(standard_name, columns),
            "schemata" => Self::Local(schemata),
            "tables" => Self::Relations(|_, entry| Some(tables(entry))),
            _ => Self::Empty,
        }
    }
}

impl Row {
    pub fn value(&self, column: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| *name == column).map(|(_, value)| value.as_str())
    }

    fn of(column: &'static str, value: impl ToString) -> Self {
        Self::default().with(column, value)
    }

    fn with(mut self, column: &'static str, value: impl ToString) -> Self {
        self.0.push((column, value.to_string()));
        self
    }
}

fn pg_class(snapshot: &Snapshot, entry: &Entry) -> Row {
    let row = Row::of("oid", entry.oid)
        .with("relname", &entry.name)
        .with("relnamespace", entry.namespace.oid)
        .with("relkind", if entry.is_view() { "v" } else { "r" });
    match snapshot.declared_columns(entry) {
        Some(columns) => row.with("relnatts", columns.len()),
        None => row,
    }
}

fn pg_attribute(relation: Row, number: usize, field: &Field) -> Row {
    let ty = PgType::of(field);
    relation
        .with("attname", field.name())
        .with("attnum", number)
        .with("atttypid", ty.oid())
        .with("atttypmod", objects::type_modifier(field.data_type()))
        .with("attlen", ty.length())
        .with("attndims", u8::from(ty.is_array))
        .with("attbyval", is_passed_by_value(ty))
}

/// The parser's keywords. Those that `quote_ident` quotes count as reserved.
fn pg_keywords(_: &Snapshot) -> Vec<Row> {
    let words = ALL_KEYWORDS.iter().map(|word| word.to_ascii_lowercase());
    words
        .map(|word| Row::of("word", &word).with("catcode", if quote_ident(&word) == word { 'U' } else { 'R' }))
        .collect()
}

fn pg_namespace(_: &Snapshot) -> Vec<Row> {
    NAMESPACES.iter().map(|namespace| Row::of("oid", namespace.oid).with("nspname", namespace.name)).collect()
}

fn pg_proc(snapshot: &Snapshot) -> Vec<Row> {
    if !snapshot.lists_functions {
        return Vec::new();
    }
    binary_io::all().map(|(oid, name)| Row::of("oid", oid).with("proname", name)).collect()
}

fn pg_roles(snapshot: &Snapshot) -> Vec<Row> {
    let row = |(oid, name): (u32, &str)| {
        Row::of("oid", oid).with("rolname", name).with("rolcanlogin", name == snapshot.context.user)
    };
    objects::roles(snapshot).into_iter().map(row).collect()
}

fn pg_user(snapshot: &Snapshot) -> Vec<Row> {
    let users = objects::roles(snapshot).into_iter().filter(|(_, name)| *name == snapshot.context.user);
    users.map(|(oid, name)| Row::of("usesysid", oid).with("usename", name)).collect()
}

fn pg_settings(snapshot: &Snapshot) -> Vec<Row> {
    let mut rows = Vec::new();
    for (name, value) in snapshot.context.settings.iter() {
        let capitalised = ["DateStyle", "IntervalStyle", "TimeZone"];
        let spelling = capitalised.into_iter().find(|spelling| spelling.eq_ignore_ascii_case(name));
        let mut row = Row::of("name", spelling.unwrap_or(name)).with("setting", value);
        // DBeaver finds the default schema here.
        if name == "search_path" {
            row = row.with("reset_val", "\"$user\", public");
        }
        rows.push(row);
    }
    rows
}

fn pg_tables(entry: &Entry) -> Option<Row> {
    let row = Row::of("schemaname", entry.namespace.name).with("tablename", &entry.name).with("tableowner", OWNER);
    (!entry.is_view()).then_some(row)
}

fn pg_type(_: &Snapshot) -> Vec<Row> {
    let mut rows = Vec::new();
    for base in TYPES {
        let scalar = type_row(PgType { base, is_array: false });
        rows.push(scalar.with("typcategory", base.category).with("typarray", base.array_oid));
        if base.array_oid != 0 {
            let array = type_row(PgType { base, is_array: true });
            rows.push(array.with("typcategory", 'A').with("typelem", base.oid).with("typinput", objects::ARRAY_INPUT));
        }
    }
    rows
}

fn type_row(ty: PgType) -> Row {
    let [base, pseudo] = TYPE_KINDS;
    let [receive, send] = binary_io::names_of(ty);
    Row::of("oid", ty.oid())
        .with("typname", type_name(ty))
        .with("typlen", ty.length())
        .with("typreceive", receive)
        .with("typsend", send)
        .with("typbyval", is_passed_by_value(ty))
        .with("typtype", if ty.base.category == 'P' { pseudo } else { base })
}

fn schemata(_: &Snapshot) -> Vec<Row> {
    let common = Row::of("catalog_name", DATABASE).with("schema_owner", OWNER);
    NAMESPACES.iter().map(|namespace| common.clone().with("schema_name", namespace.name)).collect()
}

fn tables(entry: &Entry) -> Row {
    standard_name(entry).with("table_type", if entry.is_view() { "VIEW" } else { "BASE TABLE" })
}

fn columns(relation: Row, number: usize, field: &Field) -> Row {
    let ty = PgType::of(field);
    let row = relation
        .with("column_name", field.name())
        .with("ordinal_position", number)
        .with("dtd_identifier", number)
        .with("data_type", if ty.is_array { "ARRAY" } else { ty.base.sql_name })
        .with("udt_catalog", DATABASE)
        .with("udt_name", type_name(ty));

    let numeric =
        |row: Row, digits: i16, radix: u8| row.with("numeric_precision", digits).with("numeric_precision_radix", radix);
    if let DataType::Decimal128(precision, scale) = *field.data_type() {
        return numeric(row, precision.into(), 10).with("numeric_scale", scale);
    }
    match type_name(ty).as_str() {
        "int2" | "int4" | "int8" => numeric(row, ty.length() * 8, 2).with("numeric_scale", 0),
        "float4" => numeric(row, 24, 2),
        "float8" => numeric(row, 53, 2),
        "date" => row.with("datetime_precision", 0),
        "time" | "timestamp" | "timestamptz" => row.with("datetime_precision", 6),
        _ => row,
    }
}

/// How `information_schema` names a relation.
fn standard_name(entry: &Entry) -> Row {
    Row::of("table_catalog", DATABASE).with("table_schema", entry.namespace.name).with("table_name", &entry.name)
}

fn type_name(ty: PgType) -> String {
    format!("{}{}", if ty.is_array { "_" } else { "" }, ty.base.name)
}

fn is_passed_by_value(ty: PgType) -> bool {
    (1..=8).contains(&ty.length())
}
