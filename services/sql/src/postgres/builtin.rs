//! What psql and drivers send in PostgreSQL's own language: transactions, settings, and queries of `pg_catalog`.
//!
//! A query of `pg_catalog` is matched as text, not planned. The first table after `FROM` determines the rows: one for
//! each *source* (a stream or table) in `pg_class`, one for each column in `pg_attribute`, and otherwise none. Each
//! *item* of the select list gets the value of the column that it mentions. That is enough for `\dt` and `\d`.
//! `information_schema` is not handled here: it has real views.

use fancy_regex::Regex;
use highwater_sql_engine::{Catalog, Columns, Platform, Result, Source, Type, Value};
use highwater_sql_postgres::ksql;

/// The server parameters that are reported when a connection starts.
pub(super) const SETTINGS: [(&str, &str); 7] = [
    ("server_version", "15.0"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
];
const CONSTANTS: [(&str, &str); 5] = [
    ("select version()", concat!("PostgreSQL 15.0 (Highwater SQL ", env!("CARGO_PKG_VERSION"), ")")),
    ("select current_schema()", "public"),
    ("select current_database()", "highwater"),
    ("show transaction isolation level", "read committed"),
    ("show transaction_isolation", "read committed"),
];
/// The first words of statements that return no rows, each with its tag for `CommandComplete`.
const TAGS: [(&str, &str); 11] = [
    ("begin", "BEGIN"),
    ("start transaction", "BEGIN"),
    ("commit", "COMMIT"),
    ("end", "COMMIT"),
    ("rollback", "ROLLBACK"),
    ("abort", "ROLLBACK"),
    ("reset", "RESET"),
    ("discard all", "DISCARD ALL"),
    ("deallocate all", "DEALLOCATE ALL"),
    ("deallocate prepare all", "DEALLOCATE ALL"),
    ("deallocate", "DEALLOCATE"),
];
/// The longest regular expression for a relation's name. A longer one is ignored.
const PATTERN_BYTES_MAX: usize = 256;
const ITEMS_MAX: usize = 100;

pub(super) enum Builtin {
    Tag(&'static str),
    Rows(Columns, Vec<Vec<Value>>),
}

/// The response to a statement, or `None` if this module does not handle it.
pub(super) fn recognize(statement: &str, platform: &dyn Platform) -> Result<Option<Builtin>> {
    let statement = statement.trim_end_matches(';').split_whitespace().collect::<Vec<_>>().join(" ");
    let text = statement.to_ascii_lowercase().replace("pg_catalog.", "");
    if let Some(row) = constant_query(&text) {
        return Ok(Some(row));
    }

    let starts_with =
        |words: &str| text.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    // Our own SET has its key in quotes.
    if starts_with("set") && !text.starts_with("set '") {
        return Ok(Some(Builtin::Tag("SET")));
    }
    let tag = TAGS.into_iter().find(|(words, _)| starts_with(words)).map(|(_, tag)| Builtin::Tag(tag));
    if tag.is_some() || !statement.contains("pg_catalog.") {
        return Ok(tag);
    }
    Ok(catalog_query(&statement, &platform.catalog().visible(platform)?))
}

/// The name in `DEALLOCATE [PREPARE] name`. As in PostgreSQL, it is folded to lower case unless it is quoted.
pub(super) fn deallocated_name(statement: &str) -> String {
    let statement = statement.trim_end_matches(';').trim_end();
    match statement.strip_suffix('"').and_then(|rest| rest.split_once('"')) {
        Some((_, quoted)) => quoted.replace("\"\"", "\""),
        None => statement.split_whitespace().next_back().unwrap_or_default().to_ascii_lowercase(),
    }
}

/// The row for a statement, in lower case, that asks for one of [`SETTINGS`] or [`CONSTANTS`].
fn constant_query(text: &str) -> Option<Builtin> {
    let shown = text.strip_prefix("show ");
    let setting = SETTINGS.iter().find(|(name, _)| shown.is_some_and(|shown| shown.eq_ignore_ascii_case(name)));
    let (name, value) = setting.or(CONSTANTS.iter().find(|(known, _)| text == *known))?;

    let column = name.rsplit(' ').next().unwrap_or_default().trim_end_matches("()");
    let row = vec![Value::String((*value).to_owned())];
    Some(Builtin::Rows(vec![(column.to_owned(), Type::String)], vec![row]))
}

fn catalog_query(statement: &str, catalog: &Catalog) -> Option<Builtin> {
    let (items, from) = select_list(statement.strip_prefix("SELECT ")?)?;
    let table = from.strip_prefix("pg_catalog.")?.split([' ', ',']).next()?;
    let is_wanted = source_filter(from);
    let sources = catalog.sources.values().filter(|source| is_wanted(source));

    let row = |value_of: &dyn Fn(&str) -> String| items.iter().map(|item| Value::String(value_of(item))).collect();
    let rows = match table {
        // A join with `pg_inherits` asks for a table's parents or children, and a source has neither.
        "pg_class" if !from.contains("pg_inherits") => {
            sources.map(|source| row(&|item| of_class(item, source))).collect()
        }
        "pg_attribute" => sources
            .flat_map(|source| source.visible_columns())
            .map(|(name, ty)| row(&|item| of_attribute(item, &name, &ty)))
            .collect(),
        _ => Vec::new(),
    };

    let names = items.iter().map(|item| item.rsplit([' ', '.']).next().unwrap_or_default().trim_matches('"'));
    Some(Builtin::Rows(names.map(|name| (name.to_owned(), Type::String)).collect(), rows))
}

/// The conditions on a relation's name, id and kind that psql puts after `FROM`. Any others are ignored.
fn source_filter(from: &str) -> impl Fn(&Source) -> bool {
    let quoted_after = |mark: &str| from.split_once(mark).and_then(|(_, rest)| rest.split('\'').nth(1));
    let pattern = quoted_after("c.relname OPERATOR(pg_catalog.~)")
        .filter(|pattern| pattern.len() <= PATTERN_BYTES_MAX)
        .map(|pattern| Regex::new(&format!("(?i){pattern}")));
    let wanted_oid = quoted_after(" WHERE c.oid =").or(quoted_after(" WHERE a.attrelid ="));
    // Every source appears as an ordinary table, whose kind is `r`.
    let wants_tables = from.split_once("c.relkind IN (").is_none_or(|(_, kinds)| kinds.starts_with("'r'"));

    move |source| {
        let name_matches = match &pattern {
            Some(Ok(regex)) => regex.is_match(&source.name).unwrap_or(false),
            Some(Err(_)) => false,
            None => true,
        };
        name_matches && wanted_oid.is_none_or(|wanted| wanted == oid(source)) && wants_tables
    }
}

/// The items before the outermost `FROM`, and what follows that.
fn select_list(text: &str) -> Option<(Vec<&str>, &str)> {
    let mut items = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    let mut is_quoted = false;
    for (at, next) in text.char_indices() {
        match next {
            '\'' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
        if depth != 0 || is_quoted {
            continue;
        }

        if next == ',' {
            items.push(text[start..at].trim());
            start = at + 1;
        } else if let Some(from) = text[at..].strip_prefix(" FROM ") {
            items.push(text[start..at].trim());
            return (items.len() <= ITEMS_MAX).then_some((items, from));
        }
    }
    None
}

/// A source's object id is a hash of its name, so it stays the same when other sources come and go.
fn oid(source: &Source) -> String {
    (source.name.bytes().fold(5381_u32, |hash, byte| hash.wrapping_mul(33) ^ u32::from(byte)) | 1 << 30).to_string()
}

/// The value of a selected item in a source's row of `pg_class`. It is empty for an unknown item.
fn of_class(item: &str, source: &Source) -> String {
    let fixed = [
        ("nspname", "public"),
        ("relowner", "highwater"),
        ("c.relkind", "r"),
        ("relpersistence", "p"),
        ("relreplident", "d"),
    ];
    match item {
        "c.oid" => oid(source),
        "c.relchecks" | "c.reltablespace" => "0".to_owned(),
        _ if item.starts_with("c.relname") => source.name.clone(),
        _ if item.starts_with("CASE c.relkind") => source.kind.noun().to_owned(),
        _ if item.contains("relhas") || item.contains("rowsecurity") || item.contains("relispartition") => {
            "f".to_owned()
        }
        _ => fixed.into_iter().find(|(column, _)| item.contains(column)).map_or("", |(_, value)| value).to_owned(),
    }
}

/// The value of a selected item in a column's row of `pg_attribute`. `format_type` gives PostgreSQL's name of the type.
fn of_attribute(item: &str, name: &str, ty: &Type) -> String {
    match (item, ty) {
        ("a.attname", _) => name.to_owned(),
        ("a.attnotnull", _) => "f".to_owned(),
        (_, Type::Decimal(precision, scale)) if item.contains("format_type") => format!("numeric({precision},{scale})"),
        _ if item.contains("format_type") => ksql::column_type(ty).sql_name(),
        _ => String::new(),
    }
}
