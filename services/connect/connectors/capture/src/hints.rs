//! Headers with what Debezium's envelope cannot express. The SQL sink uses them. All names are those of fields.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Header, Object, repair};
use serde_json::json;

/// The content of `__highwater.columns`, which identifies a table's columns across migrations.
pub struct Columns(serde_json::Value);

impl Columns {
    /// No columns yet. A table that replaces another of its name has another id.
    pub fn new(table_id: u64) -> Self {
        Self(json!({"table": table_id, "ids": {}}))
    }

    /// Adds a column. `id` survives a rename and is never reused. `ty` is PostgreSQL's OID and modifier of its type,
    /// and `missing` is the text of its value in the rows that are older than the column.
    pub fn add(&mut self, field: &str, id: i64, ty: Option<(u32, i32)>, missing: Option<String>) -> &mut Self {
        if let Some(ty) = ty {
            self.0["types"][field] = json!(ty);
        }
        self.0["ids"][field] = id.into();
        if let Some(text) = missing {
            self.0["missing"][field] = text.into();
        }
        self
    }

    /// The header for each record of the table.
    pub fn header(&self) -> Header {
        header("columns", &self.0)
    }
}

/// The headers of one row: the fields whose values were not sent, and the text of values that are only approximated.
pub fn value_headers(unchanged: &[&str], exact: Object) -> Vec<Header> {
    let unchanged = (!unchanged.is_empty()).then(|| header("unchanged", &json!(unchanged)));
    let exact = (!exact.is_empty()).then(|| header("exact", &exact.into()));
    unchanged.into_iter().chain(exact).collect()
}

/// The header of the truncations with which a replacement begins, one in each of a topic's partitions.
pub fn replacement_header(id: i64, partitions: i32) -> Header {
    header("replace", &json!({"id": id.to_string(), "partitions": partitions}))
}

/// The header of a truncation that a repair's notice follows.
pub fn announced_header() -> Header {
    Header { key: repair::ANNOUNCED_HEADER.to_owned(), data: Data::schemaless(Value::String("true".to_owned())) }
}

/// The header of an update during a replacement. If a copy lacks the row, a later record has all of it.
pub fn refilling_header() -> Header {
    header("refilling", &json!(true))
}

fn header(name: &str, content: &serde_json::Value) -> Header {
    Header { key: format!("__highwater.{name}"), data: Data::schemaless(Value::String(content.to_string())) }
}
