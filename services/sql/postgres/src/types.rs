//! PostgreSQL's types, and their Arrow types.

use datafusion::arrow::datatypes::Field;

/// The key in a field's metadata that names its PostgreSQL type, where several have one Arrow type.
pub(crate) const TYPE_KEY: &str = "pg_type";

/// Marks a field as having the type of this name in `pg_type`, such as `json`.
pub(crate) fn marked(field: Field, type_name: &str) -> Field {
    field.with_metadata([(TYPE_KEY.to_owned(), type_name.to_owned())].into())
}
