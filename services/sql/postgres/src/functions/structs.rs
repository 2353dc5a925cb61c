//! Explains why a key is missing from the JSON of a declared `STRUCT`, although the record may have it.
//!
//! A declaration does not keep the case of unquoted fields, and leaves out the fields that it does not name. The JSON
//! of a struct has exactly its declared fields, and is recognised by them after any subquery, cast or `unnest`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{PoisonError, RwLock};

use highwater_sql_engine::Type;

use super::json::Json;
use crate::notices::Notices;
use crate::{Result, SqlState};

/// The structs in the declared relations of one statement.
pub(crate) struct DeclaredStructs {
    /// The name of a column that contains each struct, by the struct's fields.
    columns: RwLock<BTreeMap<BTreeSet<String>, String>>,
    notices: Notices,
}

impl DeclaredStructs {
    pub fn new(notices: Notices) -> Self {
        Self { columns: RwLock::default(), notices }
    }

    /// Adds the structs at any depth of a column's type.
    pub fn add(&self, column: &str, ty: &Type) {
        if let Type::Array(element) | Type::Map(_, element) = ty {
            self.add(column, element);
        }
        let Type::Struct(fields) = ty else { return };
        for (_, field) in fields {
            self.add(column, field);
        }

        let names = fields.iter().map(|(name, _)| name.clone()).collect();
        self.columns.write().unwrap_or_else(PoisonError::into_inner).insert(names, column.to_owned());
    }

    /// Fails if an object is a struct that has a key only in another case. Adds a notice if a struct lacks one.
    pub(super) fn check_keys<'a>(&self, object: Json<'_>, keys: impl IntoIterator<Item = &'a str>) -> Result<()> {
        let columns = self.columns.read().unwrap_or_else(PoisonError::into_inner);
        if columns.is_empty() {
            return Ok(());
        }

        let mut fields = BTreeSet::new();
        let fields_max = columns.keys().map(BTreeSet::len).max().unwrap_or(0);
        for (name, _) in object.members().take(fields_max + 1) {
            fields.insert(name.string()?.into_owned());
        }
        let Some(column) = columns.get(&fields) else { return Ok(()) };

        for key in keys.into_iter().filter(|key| !fields.contains(*key)) {
            let folded = key.to_lowercase();
            if fields.contains(&folded) {
                return Err(SqlState::UNDEFINED_COLUMN.error(format_args!(
                    "the STRUCT in column \"{column}\" has the key '{key}' in lower case: write '{folded}', or declare \
                     the field as `{key}`"
                )));
            }
            self.notices.add(&format!("the query asks for a key that the STRUCT in \"{column}\" does not declare"));
        }
        Ok(())
    }
}
