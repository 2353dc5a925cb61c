//! Keeps the headers of change data capture true to a transformed record.
//!
//! They have entries by the names of fields, and `__highwater.exact` has values. Such an entry would reveal a field that
//! is masked or removed, and the SQL sink would write it in place of one that is converted.

use std::collections::BTreeMap;

use highwater_connect_api::model::{Kind, Value};
use highwater_connect_api::{Data, Record, Result, Setup, Side, Transform, WarningKind, Warnings};
use serde_json::Value as Json;

/// Describes the table's columns. Its member `missing` has the constants that added columns have in older rows.
const COLUMNS: &str = "__highwater.columns";
/// A hint: a JSON object with PostgreSQL's text of each value that its field cannot hold exactly.
const EXACT: &str = "__highwater.exact";
/// A hint: a JSON array with the names of large columns that an update has not changed, and whose values are absent.
const UNCHANGED: &str = "__highwater.unchanged";
/// The other key of a row whose key has changed.
const OTHER_KEYS: [&str; 2] = ["__debezium.oldkey", "__debezium.newkey"];

/// A transform that changes fields, and the headers with them.
pub(crate) struct WithHints {
    inner: Box<dyn Transform>,
    /// The new name by the old one, if `inner` is `ReplaceField$Value`.
    renames: BTreeMap<String, String>,
    side: Side,
    warnings: Warnings,
}

impl WithHints {
    pub fn wrap(inner: Box<dyn Transform>, setup: &Setup) -> Box<dyn Transform> {
        let list = setup.config.properties().get("renames").filter(|_| setup.side == Side::Value);
        let pairs = list.into_iter().flat_map(|list| list.split(',')).filter_map(|pair| pair.trim().split_once(':'));
        let renames = pairs.map(|(old, new)| (old.to_owned(), new.to_owned())).collect();
        Box::new(Self { inner, renames, side: setup.side, warnings: setup.warnings.clone() })
    }

    /// Masks, removes or renames the same fields in a header's key as in the record's.
    fn transform_other_key(&mut self, record: &mut Record) -> Result<()> {
        let is_struct = |key: &Data| matches!(key.value, Value::Struct(_));
        for header in &mut record.headers {
            if OTHER_KEYS.contains(&header.key.as_str()) && is_struct(&header.data) {
                let carrier = Record::new(record.topic.clone(), header.data.clone(), Data::NULL);
                // The SQL sink finds an extracted field by its name.
                if let Some(result) = self.inner.apply(carrier)?.filter(|result| is_struct(&result.key)) {
                    header.data = result.key;
                }
            }
        }
        Ok(())
    }

    /// The name under which a field has kept its value, if it has.
    fn surviving_name(&self, name: &str, before: &Record, after: &Record) -> Option<String> {
        let value = column(before, name)?;
        let mut names = self.renames.get(name).map(String::as_str).into_iter().chain([name]);
        // A NaN differs from itself, but prints alike.
        let is_same = |other: &Value| other == value || format!("{other:?}") == format!("{value:?}");
        names.find(|name| column(after, name).is_some_and(is_same)).map(str::to_owned)
    }

    /// A hint's content for the transformed record `after`; `None` if the header is malformed.
    fn rewrite(&self, header: &Value, before: &Record, after: &Record) -> Option<Json> {
        let Value::String(text) = header else { return None };
        let surviving = |name: &str| {
            let surviving = self.surviving_name(name, before, after);
            if surviving.is_none() {
                let message = format!("a transform changes or removes {name}, of which a record has no exact value");
                self.warnings.raise_lasting(WarningKind::Other, name, message);
            }
            surviving
        };

        match serde_json::from_str(text).ok()? {
            Json::Object(texts) => {
                Some(texts.into_iter().filter_map(|(name, text)| Some((surviving(&name)?, text))).collect())
            }
            // A column that the update has not changed stays listed, even if the transform converts it.
            Json::Array(names) => {
                let names = names.iter().filter_map(Json::as_str);
                Some(names.map(|name| surviving(name).unwrap_or_else(|| name.to_owned())).collect())
            }
            _ => None,
        }
    }
}

impl Transform for WithHints {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        remove_constants(&mut record);
        if self.side == Side::Key {
            self.transform_other_key(&mut record)?;
        }

        let is_hint = |key: &str| key == EXACT || key == UNCHANGED;
        if !record.headers.iter().any(|header| is_hint(&header.key)) {
            return self.inner.apply(record);
        }
        let Some(mut result) = self.inner.apply(record.clone())? else { return Ok(None) };

        for mut header in std::mem::take(&mut result.headers) {
            if is_hint(&header.key) {
                let Some(json) = self.rewrite(&header.data.value, &record, &result) else { continue };
                header.data.value = Value::String(json.to_string());
            }
            result.headers.push(header);
        }
        Ok(Some(result))
    }
}

/// Removes the values that added columns have in older rows, since the transform is not applied to them.
fn remove_constants(record: &mut Record) {
    for header in record.headers.iter_mut().filter(|header| header.key == COLUMNS) {
        if let Value::String(text) = &mut header.data.value
            && text.contains(r#""missing":{"#)
            && let Ok(Json::Object(mut content)) = serde_json::from_str(text)
        {
            content.remove("missing");
            *text = Json::Object(content).to_string();
        }
    }
}

/// A column's value in an envelope, in an unwrapped row, or in the key of a tombstone.
fn column<'a>(record: &'a Record, name: &str) -> Option<&'a Value> {
    let data = if record.value.is_null() { &record.key } else { &record.value };
    let in_image = |image| match data.field(image)? {
        Value::Struct(values) => {
            let schema = data.schema.as_ref()?;
            let Kind::Struct(envelope) = schema.root().kind else { return None };
            let envelope = &schema[envelope];
            let Kind::Struct(row) = envelope.fields()[envelope.position(image)?].ty.kind else { return None };
            values.get(schema[row].position(name)?)
        }
        Value::Map(entries) => {
            entries.iter().find(|(key, _)| matches!(key, Value::String(key) if key == name)).map(|(_, value)| value)
        }
        _ => None,
    };
    in_image("after").or_else(|| in_image("before")).or_else(|| data.field(name))
}
