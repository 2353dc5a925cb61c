//! The names and columns of streams, tables and topics in this dialect.
//!
//! The other dialect turns unquoted names into capitals, and this one into lower case. So a name in capitals is
//! *folded* to lower case, unless another one has that spelling.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use highwater_sql_engine::{Action, Catalog, Ends, Origin, Platform, Relation, Source, Type};
use highwater_sql_syntax::ast::SourceKind;

use crate::notices::Notices;
use crate::scan::{Table, UntypedField};
use crate::types::marked;
use crate::{Context, Result};

/// The columns that every relation has, and that `*` leaves out.
pub(crate) const PSEUDOCOLUMNS: [&str; 3] = ["rowtime", "rowpartition", "rowoffset"];

/// A column of a source.
#[derive(Clone, Debug)]
pub(crate) struct Column {
    /// Its position among the source's attributes.
    pub position: usize,
    pub field: FieldRef,
    /// The type of the decoded values.
    pub ty: Type,
    pub origin: Origin,
    /// Is set if the sample has not shown its type.
    pub untyped: Option<Arc<UntypedField>>,
}

/// The stream or table of this name, or else the topic. Of the [`PSEUDOCOLUMNS`] it has only those that are given.
pub(crate) fn find(
    context: &Context,
    platform: &dyn Platform,
    name: &str,
    pseudocolumns: &[&str],
    notices: &Notices,
    statement_ends: &Arc<Ends>,
) -> Result<Option<Table>> {
    let found = resolve(platform, name, notices).inspect_err(|error| audit(platform, name, error))?;
    let Some(mut relation) = found else { return Ok(None) };
    let view = context.view.as_ref().filter(|_| !relation.is_table());
    relation.share_ends(Arc::clone(view.map_or(statement_ends, |view| &view.stream_ends)));

    if let Some(warning) = platform.catalog().name_warning(platform, relation.source())? {
        notices.add(&warning);
    }
    let omitted = relation.omitted_fields().join(", ");
    if !omitted.is_empty() {
        notices.add(&format!("{name} has the columns of its newest schema: declare a stream to read {omitted}"));
    }

    let untyped = relation.untyped_fields();
    let mut columns = columns(relation.source(), context.time_zone(), pseudocolumns);
    for column in &mut columns {
        column.untyped = untyped.get(&column.position).map(|field| Arc::new(UntypedField::new(field, notices.clone())));
    }
    Ok(Some(Table::new(relation, columns)))
}

/// Adds a denied read to the audit log.
pub(crate) fn audit(platform: &dyn Platform, name: &str, error: &highwater_sql_engine::Error) {
    if error.is_denial() {
        platform.audit(&Action::access("Read", "source", name), Some(error));
    }
}

/// The name of a stream or table in this dialect.
pub(crate) fn source_name(catalog: &Catalog, source: &Source) -> String {
    fold(&source.name, |name| catalog.sources.contains_key(name))
}

/// The columns of `*`, followed by the given pseudocolumns.
pub(crate) fn columns(source: &Source, time_zone: &str, pseudocolumns: &[&str]) -> Vec<Column> {
    let attributes = source.attributes();
    let names: BTreeSet<_> = attributes.iter().map(|attribute| attribute.name.as_str()).collect();

    let mut columns = Vec::new();
    for (position, attribute) in attributes.iter().enumerate() {
        let name = fold(&attribute.name, |name| names.contains(name));
        let field = match attribute.origin {
            Origin::Time | Origin::Position if !pseudocolumns.contains(&name.as_str()) => continue,
            Origin::Time | Origin::Window => {
                Field::new(name, DataType::Timestamp(TimeUnit::Microsecond, Some(time_zone.into())), true)
            }
            Origin::Key | Origin::Value | Origin::Position => match arrow_type(&attribute.ty) {
                Some(ty) => Field::new(name, ty, true),
                None => marked(Field::new(name, DataType::Utf8, true), "json"),
            },
        };
        let ty = if source.is_inferred() { attribute.ty.clone() } else { with_folded_fields(&attribute.ty) };
        columns.push(Column { position, field: Arc::new(field), ty, origin: attribute.origin, untyped: None });
    }
    columns
}

fn resolve(platform: &dyn Platform, name: &str, notices: &Notices) -> highwater_sql_engine::Result<Option<Relation>> {
    let catalog = platform.catalog();
    let folded = catalog.sources.values().find(|source| source_name(&catalog, source) == name);
    let source = folded.or(catalog.sources.get(name));
    let declared = source.map(|source| Relation::declared(platform, &catalog, &source.name)).transpose();

    // Another user's source does not hide a topic of the same name.
    let may_be_topic = match (&declared, source) {
        (Err(error), _) => error.is_denial(),
        (Ok(_), Some(source)) if folded.is_none() && !is_table_over(source, name) => true,
        (Ok(_), Some(source)) => source.yields_to_topic(platform)?,
        (Ok(_), None) => true,
    };
    if may_be_topic && let Some(topic) = platform.topics(None)?.get(name) {
        if let (Ok(_), None, Some(source)) = (&declared, folded, source)
            && source.topic != name
        {
            let other = source_name(&catalog, source);
            notices.add(&format!("\"{name}\" is the topic of that name; for the stream or table, write {other}"));
        }
        return Relation::inferred(platform, name, topic.partitions).map(Some);
    }

    // A name that is disputed with a topic in another case fails in every spelling.
    if let (Ok(_), None, Some(source)) = (&declared, folded, source) {
        source.yields_to_topic(platform)?;
    }
    declared
}

/// Whether a topic has the history of a table. Only such a topic is hidden by a source's name in capitals.
fn is_table_over(source: &Source, topic: &str) -> bool {
    source.kind == SourceKind::Table && source.topic == topic
}

fn fold(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let lower = name.to_lowercase();
    if name == name.to_uppercase() && !is_taken(&lower) { lower } else { name.to_owned() }
}

/// `None` for a type that PostgreSQL lacks. Its values become JSON.
fn arrow_type(ty: &Type) -> Option<DataType> {
    Some(match ty {
        Type::Boolean => DataType::Boolean,
        Type::Int => DataType::Int32,
        Type::BigInt => DataType::Int64,
        Type::Double => DataType::Float64,
        Type::Decimal(precision, scale) => DataType::Decimal128(*precision, scale.cast_signed()),
        Type::String | Type::Null => DataType::Utf8,
        Type::Bytes => DataType::Binary,
        Type::Date => DataType::Date32,
        Type::Time => DataType::Time64(TimeUnit::Microsecond),
        Type::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        Type::Array(element) if !element.is_nested() => DataType::new_list(arrow_type(element)?, true),
        Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Named(_) => return None,
    })
}

fn with_folded_fields(ty: &Type) -> Type {
    match ty {
        Type::Array(element) => Type::Array(Box::new(with_folded_fields(element))),
        Type::Map(key, value) => Type::Map(key.clone(), Box::new(with_folded_fields(value))),
        Type::Struct(fields) => {
            let is_taken = |name: &str| fields.iter().any(|(other, _)| other == name);
            Type::Struct(fields.iter().map(|(name, ty)| (fold(name, is_taken), with_folded_fields(ty))).collect())
        }
        scalar => scalar.clone(),
    }
}
