//! The views `TABLES` and `COLUMNS` of the SQL standard.

use highwater_sql_expr::{Expr, Value};
use highwater_sql_syntax::ast::Name;
use highwater_sql_syntax::{Result, Type, fail};

use crate::{Catalog, Columns};

/// The columns of a view, and its rows as literals.
type View = (Columns, Vec<Vec<Expr>>);

pub(crate) fn view(catalog: &Catalog, schema: &Name, view: &Name) -> Result<View> {
    let span = schema.span.to(view.span);
    match (&*schema.text.to_uppercase(), &*view.text.to_uppercase()) {
        ("INFORMATION_SCHEMA", "TABLES") => Ok(tables(catalog)),
        ("INFORMATION_SCHEMA", "COLUMNS") => Ok(columns(catalog)),
        _ => fail!(span => "the only schemas are public, and information_schema with TABLES and COLUMNS"),
    }
}

fn tables(catalog: &Catalog) -> View {
    let mut rows = Vec::new();
    for source in catalog.sources.values() {
        rows.push(texts(&["public", &source.name, &source.kind.noun().to_uppercase(), &source.topic]));
    }
    (text_columns(&["TABLE_SCHEMA", "TABLE_NAME", "TABLE_TYPE", "TOPIC"]), rows)
}

fn columns(catalog: &Catalog) -> View {
    let mut rows = Vec::new();
    for source in catalog.sources.values() {
        for ((name, ty), number) in source.visible_columns().into_iter().zip(1..) {
            let mut row = texts(&["public", &source.name, &name, &ty.to_string()]);
            row.push(Expr::literal(&Value::Int32(number), Type::Int));
            rows.push(row);
        }
    }

    let mut columns = text_columns(&["TABLE_SCHEMA", "TABLE_NAME", "COLUMN_NAME", "DATA_TYPE"]);
    columns.push(("ORDINAL_POSITION".to_owned(), Type::Int));
    (columns, rows)
}

fn texts(texts: &[&str]) -> Vec<Expr> {
    texts.iter().map(|text| Expr::literal(&Value::String((*text).to_owned()), Type::String)).collect()
}

fn text_columns(names: &[&str]) -> Columns {
    names.iter().map(|name| ((*name).to_owned(), Type::String)).collect()
}
