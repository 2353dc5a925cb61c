//! What psql and drivers send in PostgreSQL's own language: transactions, settings, and queries of `pg_catalog`.
//!
//! Such a query is not planned. Its first table decides about its rows, and each selected item gets the value of the
//! column that it mentions. That is enough for `\dt` and `\d`. `information_schema` has real views.

use std::sync::Arc;

use fancy_regex::Regex;
use highwater_sql_engine::{Catalog, Columns, Source, Type, Value};

use super::values;

/// They are reported when a connection starts.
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
const TAGS: [(&str, &str); 10] = [
    ("begin", "BEGIN"),
    ("start transaction", "BEGIN"),
    ("commit", "COMMIT"),
    ("end", "COMMIT"),
    ("rollback", "ROLLBACK"),
    ("abort", "ROLLBACK"),
    ("reset", "RESET"),
    ("discard all", "DISCARD ALL"),
    ("deallocate all", "DEALLOCATE ALL"),
    ("deallocate", "DEALLOCATE"),
];
const PATTERN_BYTES_MAX: usize = 256;

pub(super) enum Builtin {
    Tag(&'static str),
    Rows(Columns, Vec<Vec<Value>>),
}

pub(super) fn recognize(statement: &str, catalog: &Catalog) -> Option<Builtin> {
    let statement = statement.trim_end_matches(';').split_whitespace().collect::<Vec<_>>().join(" ");
    let text = statement.to_ascii_lowercase().replace("pg_catalog.", "");
    let starts_with =
        |words: &str| text.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    let setting =
        SETTINGS.iter().find(|(name, _)| text.strip_prefix("show ").is_some_and(|it| it.eq_ignore_ascii_case(name)));
    if let Some((name, value)) = setting.or(CONSTANTS.iter().find(|(known, _)| text == *known)) {
        let name = name.rsplit(' ').next().unwrap_or_default().trim_end_matches("()");
        return Some(Builtin::Rows(
            vec![(name.to_owned(), Type::String)],
            vec![vec![Value::String((*value).to_owned())]],
        ));
    }
    // Our own SET has its key in quotes.
    if starts_with("set") && !text.starts_with("set '") {
        return Some(Builtin::Tag("SET"));
    }
    let tag = TAGS.into_iter().find(|(words, _)| starts_with(words)).map(|(_, tag)| Builtin::Tag(tag));
    tag.or_else(|| catalog_query(&statement, catalog))
}

fn catalog_query(statement: &str, catalog: &Catalog) -> Option<Builtin> {
    let (items, from) = select_list(statement.strip_prefix("SELECT ")?)?;
    let table = from.strip_prefix("pg_catalog.")?.split([' ', ',']).next()?;
    let quoted_after = |mark: &str| from.split_once(mark).and_then(|(_, rest)| rest.split('\'').nth(1));
    let pattern = quoted_after("c.relname OPERATOR(pg_catalog.~)")
        .filter(|it| it.len() <= PATTERN_BYTES_MAX)
        .map(|it| Regex::new(&format!("(?i){it}")).ok());
    let wanted_oid = quoted_after(" WHERE c.oid =").or(quoted_after(" WHERE a.attrelid ="));
    let is_wanted = |source: &&Arc<Source>| {
        pattern.as_ref().is_none_or(|it| it.as_ref().is_some_and(|it| it.is_match(&source.name).unwrap_or(false)))
            && wanted_oid.is_none_or(|it| it == oid(source))
            && from.split_once("c.relkind IN (").is_none_or(|(_, kinds)| kinds.starts_with("'r'"))
    };
    let (sources, item) = (catalog.sources.values().filter(is_wanted), |value: &dyn Fn(&str) -> String| {
        items.iter().map(|it| Value::String(value(it))).collect()
    });
    let rows = match table {
        "pg_class" if !from.contains("pg_inherits") => sources.map(|source| item(&|it| of_class(it, source))).collect(),
        "pg_attribute" => sources
            .flat_map(|it| it.visible_columns())
            .map(|(name, ty)| item(&|it| of_attribute(it, &name, &ty)))
            .collect(),
        _ => Vec::new(),
    };
    let name =
        |item: &&str| (item.rsplit([' ', '.']).next().unwrap_or_default().trim_matches('"').to_owned(), Type::String);
    Some(Builtin::Rows(items.iter().map(name).collect(), rows))
}

/// The items before the outermost `FROM`, and what follows that.
fn select_list(text: &str) -> Option<(Vec<&str>, &str)> {
    let (mut items, mut start, mut depth, mut is_quoted) = (Vec::new(), 0, 0, false);
    for (at, next) in text.char_indices() {
        is_quoted ^= next == '\'';
        depth += i32::from(!is_quoted) * (i32::from(next == '(') - i32::from(next == ')'));
        let from = text[at..].strip_prefix(" FROM ");
        if depth == 0 && !is_quoted && (next == ',' || from.is_some()) {
            items.push(text[std::mem::replace(&mut start, at + 1)..at].trim());
            if let Some(from) = from {
                return Some((items, from)).filter(|(items, _)| items.len() <= 100);
            }
        }
    }
    None
}

/// It stays the same when other sources come and go.
fn oid(source: &Source) -> String {
    (source.name.bytes().fold(5381_u32, |hash, byte| hash.wrapping_mul(33) ^ u32::from(byte)) | 1 << 30).to_string()
}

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

fn of_attribute(item: &str, name: &str, ty: &Type) -> String {
    match (item, ty) {
        ("a.attname", _) => name.to_owned(),
        ("a.attnotnull", _) => "f".to_owned(),
        (_, Type::Decimal(precision, scale)) if item.contains("format_type") => format!("numeric({precision},{scale})"),
        _ if item.contains("format_type") => values::type_of(ty).1.to_owned(),
        _ => String::new(),
    }
}
