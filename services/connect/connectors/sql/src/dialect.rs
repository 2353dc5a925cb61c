//! How names and values are written in SQL.
//!
//! Every literal means the same whatever `standard_conforming_strings` or `sql_mode` say. Sessions use UTF-8.

use highwater_connect_api::{Error, Result};

/// A family of databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    /// MySQL and MariaDB.
    MySql,
}

/// A table, in the session's default schema unless it names one. A MySQL database counts as a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableName {
    pub schema: Option<String>,
    pub name: String,
}

impl TableName {
    /// `NAME` or `SCHEMA.NAME`, as in a configuration.
    pub fn unquoted(&self) -> String {
        match &self.schema {
            Some(schema) => format!("{schema}.{}", self.name),
            None => self.name.clone(),
        }
    }
}

impl Dialect {
    /// A quoted identifier.
    pub fn name(self, name: &str) -> String {
        match self {
            Self::Postgres => highwater_connect_net::postgres::quote(name),
            Self::MySql => format!("`{}`", name.replace('`', "``")),
        }
    }

    /// A quoted, and possibly qualified, table.
    pub fn table(self, table: &TableName) -> String {
        table.schema.iter().chain([&table.name]).map(|part| self.name(part)).collect::<Vec<_>>().join(".")
    }

    /// Checks a name from a record. PostgreSQL would truncate a long one, and so merge it with others.
    pub fn check_name(self, name: &str) -> Result<()> {
        let fits = match self {
            Self::Postgres => name.len() <= 63,
            Self::MySql => name.chars().count() <= 64,
        };
        if fits && !name.is_empty() && !name.contains('\0') {
            return Ok(());
        }
        Err(Error::data(format_args!("the name {:?} is empty, too long or has a NUL character", excerpt(name)))
            .with_remedy("Rename the field or the topic with a transform."))
    }

    /// A string literal. PostgreSQL's takes the type of the column that it meets.
    pub fn text(self, text: &str) -> String {
        let has_escapes = text.bytes().any(|byte| matches!(byte, b'\\' | 0));
        let doubled = || text.replace('\'', "''");
        match self {
            _ if !has_escapes => ["'", &doubled(), "'"].concat(),
            // The server rejects an escaped NUL as bad data. A bare one would end the statement.
            Self::Postgres => format!("E'{}'", doubled().replace('\\', r"\\").replace('\0', r"\x00")),
            Self::MySql => format!("_utf8mb4 X'{}'", hex::encode(text)),
        }
    }

    /// What follows `INSERT ... VALUES ...` so that a row with an existing key replaces `others`. Names are quoted.
    ///
    /// MySQL would overwrite a row that matches in any unique index. With `has_other_indexes` that is an error instead.
    pub fn on_conflict(self, keys: &[&str], others: &[&str], has_other_indexes: bool) -> String {
        let assign = |columns: &[&str], new: fn(&str) -> String| {
            columns.iter().map(|column| format!("{column} = {}", new(column))).collect::<Vec<_>>().join(", ")
        };
        match self {
            Self::Postgres if others.is_empty() => format!(" ON CONFLICT ({}) DO NOTHING", keys.join(", ")),
            Self::Postgres => {
                let assignments = assign(others, |column| format!("EXCLUDED.{column}"));
                format!(" ON CONFLICT ({}) DO UPDATE SET {assignments}", keys.join(", "))
            }
            Self::MySql => {
                let columns = if others.is_empty() { keys } else { others };
                let guard = if has_other_indexes { same_key_guard(keys) + ", " } else { String::new() };
                format!(" ON DUPLICATE KEY UPDATE {guard}{}", assign(columns, |column| format!("VALUES({column})")))
            }
        }
    }
}

/// An assignment without effect, which fails if MySQL has found a row with another key. An expression cannot raise an
/// error, but a failed cast does in strict mode, and quotes its text.
fn same_key_guard(keys: &[&str]) -> String {
    let equations: Vec<_> = keys.iter().map(|column| format!("{column} <=> VALUES({column})")).collect();
    let verdict = format!("IF({}, '1', 'a row with another key violates a unique index')", equations.join(" AND "));
    format!("{0} = IF(CAST({verdict} AS SIGNED), {0}, NULL)", keys[0])
}

/// The start of a foreign text, short enough for a message.
pub fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(300)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_backslashes_and_nul_stay_inside_their_literal() {
        for (text, postgres, mysql) in [
            ("it's", "'it''s'", "'it''s'"),
            (r"\'", r"E'\\'''", "_utf8mb4 X'5c27'"),
            ("a\0", r"E'a\x00'", "_utf8mb4 X'6100'"),
        ] {
            assert_eq!([Dialect::Postgres.text(text), Dialect::MySql.text(text)], [postgres, mysql]);
        }
    }

    #[test]
    fn quotes_and_dots_stay_inside_their_name() {
        let table = TableName { schema: Some("a.b".to_owned()), name: "c\"`d".to_owned() };
        assert_eq!(Dialect::Postgres.table(&table), r#""a.b"."c""`d""#);
        assert_eq!(Dialect::MySql.table(&table), "`a.b`.`c\"``d`");
    }
}
