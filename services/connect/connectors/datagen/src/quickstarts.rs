//! The built-in schemas. Their names and types are those that tutorials expect, and their values are made up.

mod catalog;

use highwater_connect_api::{Error, Result};
use serde_json::{Value as Json, json};

pub(crate) use self::catalog::QUICKSTARTS;

type Fields = &'static [(&'static str, Values)];

pub(crate) struct Quickstart {
    pub name: &'static str,
    pub key: &'static str,
    values: Values,
}

/// A short form of an Avro type with `arg.properties`.
enum Values {
    /// Strings that match a regular expression.
    Text(&'static str),
    /// A type, its minimum, and its exclusive maximum.
    Between(&'static str, i64, i64),
    /// A type, its start, and its step.
    Counter(&'static str, i64, i64),
    Record(&'static str, Fields),
    /// An array with a few items.
    List(&'static Values),
    /// A type with its options, as a JSON array.
    OneOf(&'static Values, &'static str),
    /// A map of strings.
    Dictionary,
}

pub(crate) fn find(name: &str) -> Result<&'static Quickstart> {
    QUICKSTARTS.iter().find(|quickstart| quickstart.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
        let names: Vec<_> = QUICKSTARTS.iter().map(|quickstart| quickstart.name).collect();
        Error::config(format_args!("must be one of {}", names.join(", ")))
            .with_remedy("For another, set schema.filename to its Avro schema.")
    })
}

impl Quickstart {
    pub fn schema(&self) -> String {
        self.values.to_avro().to_string()
    }
}

impl Values {
    fn to_avro(&self) -> Json {
        let (mut avro, properties) = match self {
            Self::Text(pattern) => (scalar("string"), json!({ "regex": pattern })),
            Self::Between(ty, min, max) => (scalar(ty), json!({ "range": { "min": min, "max": max } })),
            Self::Counter(ty, start, step) => (scalar(ty), json!({ "iteration": { "start": start, "step": step } })),
            Self::List(items) => {
                (json!({ "type": "array", "items": items.to_avro() }), json!({ "length": { "min": 1, "max": 4 } }))
            }
            Self::OneOf(values, options) => {
                let options: Json = options.parse().expect("the catalog has valid JSON");
                (values.to_avro(), json!({ "options": options }))
            }
            Self::Dictionary => return json!({ "type": "map", "values": "string" }),
            Self::Record(name, fields) => {
                let fields = fields.iter().map(|(name, values)| json!({ "name": name, "type": values.to_avro() }));
                return json!({ "type": "record", "name": name, "fields": fields.collect::<Json>() });
            }
        };
        avro["arg.properties"] = properties;
        avro
    }
}

fn scalar(ty: &str) -> Json {
    match ty {
        "date" => json!({ "type": "int", "logicalType": "date" }),
        "timestamp" => json!({ "type": "long", "logicalType": "timestamp-millis" }),
        "decimal" => json!({ "type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2 }),
        _ => json!({ "type": ty }),
    }
}
