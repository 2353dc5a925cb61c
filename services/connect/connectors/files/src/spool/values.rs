//! Converts cells and JSON to the types of a schema. An error names the type but not the value, which may be personal.

use highwater_calendar::{DAY_MS, iso};
use highwater_calendar_zoned::time_zone;
use highwater_connect_api::model::{Field, Kind, Schema, Struct, Type, Value};
use highwater_connect_api::{Config, Error, Problem, Result};
use highwater_connect_converters::DROP_UNKNOWN_FIELDS;
use highwater_connect_converters::dates::StrictPattern;
use highwater_formats::json::{Json, describe_kind, parse_scalar};

const FORMATS_KEY: &str = "parser.timestamp.date.formats";
const ZONE_KEY: &str = "parser.timestamp.timezone";

/// The `parser.*` keys, and `drop.unknown.fields`.
pub(super) struct Parser {
    patterns: Vec<StrictPattern>,
    reads_iso: bool,
    is_utc: bool,
    drops_unknown_fields: bool,
}

impl Parser {
    pub fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let zone = config.string(ZONE_KEY);
        time_zone(zone).map_err(|error| Problem::new(ZONE_KEY, error))?;

        let mut patterns = Vec::new();
        for pattern in config.list(FORMATS_KEY) {
            patterns.push(StrictPattern::new(pattern, zone).map_err(|error| Problem::new(FORMATS_KEY, error))?);
        }
        Ok(Self {
            patterns,
            reads_iso: !config.is_set(FORMATS_KEY),
            is_utc: zone == "UTC",
            drops_unknown_fields: config.boolean(DROP_UNKNOWN_FIELDS.name),
        })
    }

    /// The value of a cell. An empty one is null, unless it is a string.
    pub fn text(&self, ty: &Type, text: Option<&str>) -> Result<Value> {
        let text = match text {
            Some(text) if ty.kind == Kind::String => return Ok(Value::String(text.to_owned())),
            Some(text) if !text.trim().is_empty() => text.trim(),
            _ if ty.optional => return Ok(Value::Null),
            _ => {
                let missing = || Error::data("the value is missing").with_remedy("Add it, or set isOptional.");
                return ty.default.clone().ok_or_else(missing);
            }
        };

        let value = match ty.kind {
            Kind::Date | Kind::Time | Kind::Timestamp => self.temporal(&ty.kind, text),
            // In many countries 1.000 is a thousand, but 1.0 is how pandas saves a column with gaps.
            Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 if text.contains('.') && !text.ends_with(".0") => None,
            _ => parse_scalar(&ty.kind, text).ok(),
        };
        value.ok_or_else(|| mismatch(&ty.kind))
    }

    /// The value of `json` as a type of `schema`.
    pub fn json(&self, schema: &Schema, ty: &Type, json: &Json) -> Result<Value> {
        match (&ty.kind, json) {
            (_, Json::Null) => self.text(ty, None),
            (Kind::Struct(id), Json::Object(_)) => self.members(schema, &schema[*id], json).map(Value::Struct),
            (Kind::Array(item_type), Json::Array(items)) => {
                items.iter().map(|item| self.json(schema, item_type, item)).collect::<Result<_>>().map(Value::Array)
            }
            (Kind::Map(key_type, value_type), Json::Object(object)) => {
                let entry = |(key, value)| Ok((self.text(key_type, Some(key))?, self.json(schema, value_type, value)?));
                object.iter().map(entry).collect::<Result<_>>().map(Value::Map)
            }
            // Only for a timestamp is the unit of a number agreed on.
            (kind, Json::Number(number)) if !matches!(kind, Kind::Date | Kind::Time) => {
                parse_scalar(kind, number.as_str()).map_err(|_| mismatch(kind))
            }
            _ => self.text(ty, Some(&text_of(json))),
        }
    }

    /// The value of each field in a JSON object.
    pub fn members(&self, schema: &Schema, definition: &Struct, object: &Json) -> Result<Vec<Value>> {
        for (name, json) in object.as_object().into_iter().flat_map(|object| object.iter()) {
            if definition.position(name).is_none() && *json != Json::Null {
                self.drop_unknown_field(name)?;
            }
        }

        let member = |field: &Field| {
            let json = object.get(&field.name).unwrap_or(&Json::Null);
            self.json(schema, &field.ty, json).map_err(|error| error.about(format_args!("field {}", field.name)))
        };
        definition.fields().iter().map(member).collect()
    }

    /// Fails unless the value of a column or member that the schema lacks may be left out.
    pub fn drop_unknown_field(&self, name: &str) -> Result<()> {
        if self.drops_unknown_fields {
            return Ok(());
        }
        Err(Error::data(format_args!("value.schema lacks the field {name:.100}"))
            .with_remedy("Add it there, or leave it out with drop.unknown.fields=true."))
    }

    fn temporal(&self, kind: &Kind, text: &str) -> Option<Value> {
        let Some(time) = self.patterns.iter().find_map(|pattern| pattern.parse(text)) else {
            return self.iso(kind, text).filter(|_| self.reads_iso);
        };
        match kind {
            Kind::Date => time.wall_clock_ms.div_euclid(DAY_MS).try_into().ok().map(Value::Date),
            Kind::Time => time.wall_clock_ms.rem_euclid(DAY_MS).try_into().ok().map(Value::Time),
            _ => Some(Value::Timestamp(time.epoch_ms)),
        }
    }

    fn iso(&self, kind: &Kind, text: &str) -> Option<Value> {
        let has_offset = text.split_once(':').is_some_and(|(_, time)| time.contains(['Z', '+', '-']));
        match kind {
            Kind::Date => iso::parse_date(text)?.try_into().ok().map(Value::Date),
            Kind::Time => iso::parse_time(text)?.try_into().ok().map(Value::Time),
            _ => iso::parse_timestamp(text).filter(|_| self.is_utc || has_offset).map(Value::Timestamp),
        }
    }
}

/// The content of a string, or the JSON of anything else.
pub(super) fn text_of(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

fn mismatch(kind: &Kind) -> Error {
    let remedy = match kind {
        Kind::Date | Kind::Time | Kind::Timestamp => "Correct it, or add its pattern to parser.timestamp.date.formats.",
        Kind::Decimal { .. } => "Write it with a point and without grouping, and check the scale in value.schema.",
        _ => "Correct it, or change its type in value.schema.",
    };
    Error::data(format_args!("the value is not {}", describe_kind(kind))).with_remedy(remedy)
}
