//! The SQL that defines a new table or column for the fields of a change.
//!
//! A *change* is one record's effect on a table. A record from change data capture has a header with its *lineage*,
//! which describes the source's columns. If a column was added with a default, the lineage's `missing` has the value,
//! as text, that the existing rows got. A *mark* is a comment on a target column that identifies its source column
//! across renames.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Result};

use super::change::Change;
use super::column_type::{column_type, make_indexable, verbatim_json_type};
use super::datum::Datum;
use super::literal::{Encoder, is_json};
use super::migration::{Mark, comment_clause};
use super::settings::Settings;
use crate::database::Class;
use crate::dialect::Dialect;

/// The statement that creates the table of a change. `options` is the SQL that follows its columns.
///
/// Columns outside the key are nullable, so that the source may drop a field or make it optional.
pub fn create_statement(settings: &Settings, change: &Change<'_>, options: &str) -> Result<String> {
    let dialect = settings.dialect;
    let mut key_types: Vec<_> = change.key.iter().filter_map(|(_, datum)| column_type(dialect, *datum)).collect();
    if dialect == Dialect::MySql {
        make_indexable(&mut key_types);
    }
    let key = change.key.iter().map(|(name, _)| Ok(dialect.name(&settings.new_name(name)?)));
    let key = key.collect::<Result<Vec<_>>>()?;

    let mut parts = Vec::new();
    for ((name, ty), (field, _)) in key.iter().zip(key_types).zip(&change.key) {
        parts.push(format!("{name} {ty} NOT NULL{}", mark_clause(dialect, Mark::of(change, field))));
    }
    for (name, datum) in &change.values {
        parts.extend(definition(settings, change, name, *datum, Mark::of(change, name))?);
    }

    check_distinct_names(settings, change)?;
    if parts.is_empty() {
        return Err(Error::data("the record has no field from which to create a table"));
    }

    if !key.is_empty() {
        parts.push(format!("PRIMARY KEY ({})", key.join(", ")));
    }
    Ok(format!("CREATE TABLE {} ({}){options}", dialect.table(&change.table), parts.join(", ")))
}

/// Fails if two fields differ only in case, unless the table's columns may do so too.
fn check_distinct_names(settings: &Settings, change: &Change<'_>) -> Result<()> {
    // `new_name` changes "A" only if the settings fold names to lower case.
    let is_case_sensitive = settings.dialect == Dialect::Postgres && settings.new_name("A")? == "A";
    if is_case_sensitive {
        return Ok(());
    }

    let mut names: Vec<_> = change.fields().map(|(name, _)| name.to_lowercase()).collect();
    names.sort_unstable();
    if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(Error::data(format_args!("two fields would share the column {}", pair[0])));
    }
    Ok(())
}

/// The definition of a column outside the key. `None` for a null without a schema, whose type is unknown.
pub fn definition(
    settings: &Settings,
    change: &Change<'_>,
    name: &str,
    datum: Datum<'_>,
    mark: Option<Mark>,
) -> Result<Option<String>> {
    let dialect = settings.dialect;
    let Some(ty) = column_type(dialect, datum) else { return Ok(None) };
    let ty = verbatim_json_type(dialect, change, name).unwrap_or(ty);

    // The default fills the target's existing rows. The schema's default may have changed since the source added the
    // column, so the lineage takes precedence.
    let default = match change.lineage.map(|lineage| lineage.missing.get(name)) {
        // The source has no value for its older rows.
        Some(None) => String::new(),
        Some(Some(text)) if dialect == Dialect::Postgres && is_notation_of(&ty, text) => {
            format!(" DEFAULT {}", dialect.text(text))
        }
        // The target cannot parse the source's value, or there is no lineage.
        Some(Some(_)) | None => default_clause(settings, &ty, datum)?,
    };
    let name = dialect.name(&settings.new_name(name)?);
    Ok(Some(format!("{name} {ty}{default}{}", mark_clause(dialect, mark))))
}

/// Whether the source's `text` is valid input for the PostgreSQL type `ty`. It may not be where the target has another
/// type: JSON for `hstore`, or a number for `money`.
fn is_notation_of(ty: &str, text: &str) -> bool {
    match ty {
        "jsonb" => is_json(text),
        "numeric" | "double precision" => text.parse::<f64>().is_ok(),
        "numeric[]" | "double precision[]" => {
            text.split(['{', ',', '}']).all(|item| matches!(item, "" | "NULL") || item.parse::<f64>().is_ok())
        }
        _ => ty != "jsonb[]",
    }
}

/// The mark in the definition of a MySQL column. PostgreSQL's columns are marked by a statement of their own.
fn mark_clause(dialect: Dialect, mark: Option<Mark>) -> String {
    mark.filter(|_| dialect == Dialect::MySql).map(|mark| comment_clause(&mark.to_string())).unwrap_or_default()
}

/// The `DEFAULT` clause for a field. When the source adds a column, its existing rows get the default without any
/// event, so the target has to fill them too.
fn default_clause(settings: &Settings, ty: &str, datum: Datum<'_>) -> Result<String> {
    let default = datum.ty().and_then(|ty| ty.default.as_ref()).unwrap_or(&Value::Null);
    // A class is a group of column types whose literals are written alike.
    let class = match (default, ty) {
        (Value::Null, _) => return Ok(String::new()),
        (Value::Array(_), ty) if ty.ends_with("[]") => Class::Array(Box::new(Class::Other)),
        (_, "bytea" | "longblob") => Class::Bytes,
        (_, "varbit") => Class::Bits,
        (_, "boolean" | "bigint") => Class::Integer(64),
        (_, "json" | "jsonb") => Class::Json,
        (_, "datetime(6)") => Class::Timestamp { digits: 6, is_zoned: false },
        (_, "timestamptz") => Class::Timestamp { digits: 6, is_zoned: true },
        (_, "time(6)") => Class::Time(6),
        _ => Class::Other,
    };
    let encoder = Encoder { dialect: settings.dialect, zone: &settings.zone, is_envelope: false };
    Ok(format!(" DEFAULT ({})", encoder.literal(datum.with_value(default), &class)?))
}
