//! Tells an unrelated namesake from a copy, by looking for its values in the excluded columns of that name.
//!
//! Invariant: no value of a column on probation is published before it has been looked for in vain.
//!
//! Each comparison can scan a table, so a probation ends after [`VALUES_MAX`] values. What cannot be compared counts as a
//! copy.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Value};
use highwater_connect_api::{Error, ErrorKind, Record, Result};

const VALUES_MAX: usize = 100;
/// The most columns in which the values are looked for.
const HOLDERS_MAX: usize = 8;
/// How many characters of a value count.
const PREFIX_CHARS: usize = 200;

/// A database in which values can be looked for.
pub trait ValueSearch {
    /// A name in SQL.
    fn identifier(name: &str) -> String;

    /// A string in SQL.
    fn literal(text: &str) -> String;

    /// An expression as text.
    fn as_text(expression: &str) -> String;

    /// The first cell of a query's only row.
    fn fetch(&mut self, query: &str) -> impl Future<Output = Result<String>>;
}

/// A namesake whose values are compared.
pub(super) struct Probation {
    pub topic: Arc<str>,
    pub field: String,
    pub origin: String,
    /// The qualified tables and the columns that have the excluded values.
    pub holders: BTreeSet<(String, String)>,
    /// Whether the excluded column has another name by now, which a plain copy would have too.
    pub is_former_name: bool,
    pub compared_values: usize,
}

impl Probation {
    /// Whether these records have a value that may be an excluded one.
    pub async fn suspects<S: ValueSearch>(&mut self, records: &[Record], database: &mut S) -> Result<bool> {
        let Some(values) = self.values(records) else { return Ok(true) };
        if values.is_empty() {
            return Ok(false);
        }
        if self.holders.len() > HOLDERS_MAX {
            return Ok(true);
        }

        let mut has_compared = false;
        for (table, column) in &self.holders {
            match database.fetch(&query::<S>(table, column, &values)).await.as_deref() {
                Ok("1") => return Ok(true),
                Ok(found) => has_compared |= found == "0",
                Err(error @ Error { kind: ErrorKind::Unavailable, .. }) => return Err(error.clone()),
                // The table or the column has been renamed or dropped since, or may not be read.
                Err(_) => {}
            }
        }
        self.compared_values += values.len();
        Ok(!has_compared)
    }

    pub fn is_over(&self) -> bool {
        self.compared_values >= VALUES_MAX
    }

    /// The field's values before and after each change, or `None` if they are not as the database prints them.
    fn values(&self, records: &[Record]) -> Option<BTreeSet<String>> {
        let mut values = BTreeSet::new();
        for record in records.iter().filter(|record| record.topic == self.topic) {
            let Some((position, field)) = self.find_field(record) else { continue };
            for row in ["before", "after"] {
                let Some(Value::Struct(cells)) = record.value.field(row) else { continue };
                values.insert(text_of(&cells[position], field)?);
            }
        }

        values.remove("");
        // Any table may have a 0, so it adds nothing to so weak a suspicion.
        if self.is_former_name {
            values.remove("0");
        }
        Some(values)
    }

    fn find_field<'a>(&self, record: &'a Record) -> Option<(usize, &'a Field)> {
        let schema = record.value.schema.as_ref()?;
        let row = schema.structs().iter().find(|row| row.name().ends_with(".Value"))?;
        let position = row.position(&self.field)?;
        Some((position, &row.fields()[position]))
    }
}

fn text_of(value: &Value, field: &Field) -> Option<String> {
    let is_plain = field.ty.name.as_deref().is_none_or(|name| name.ends_with(".Uuid"));
    match (value, &field.ty.kind) {
        (Value::Null, _) => Some(String::new()),
        (Value::String(text), Kind::String) if is_plain => Some(text.chars().take(PREFIX_CHARS).collect()),
        (Value::Int16(number), _) if is_plain => Some(number.to_string()),
        (Value::Int32(number), _) if is_plain => Some(number.to_string()),
        (Value::Int64(number), _) if is_plain => Some(number.to_string()),
        _ => None,
    }
}

/// Selects 1 if a column has one of the values, 0 if it has only others, and NULL if it has none. Case is ignored.
fn query<S: ValueSearch>(table: &str, column: &str, values: &BTreeSet<String>) -> String {
    let normalized = |text: &str| format!("LOWER(TRIM(LEFT({text}, {PREFIX_CHARS})))");
    let table: Vec<_> = table.splitn(2, '.').map(S::identifier).collect();
    let text = S::as_text(&S::identifier(column));
    let values: Vec<_> = values.iter().map(|value| normalized(&S::literal(value))).collect();

    let is_found = format!("CASE WHEN {} IN ({}) THEN 1 ELSE 0 END", normalized(&text), values.join(", "));
    format!("SELECT MAX({is_found}) FROM {} WHERE {text} <> ''", table.join("."))
}
