//! `MaskField`. A value that cannot be masked fails its record: it never passes unmasked.

use highwater_connect_api::model::{Decimal, Kind, Value};
use highwater_connect_api::repair::is_truncation;
use highwater_connect_api::{
    Description, Error, Key, KeyType, Plugin, Problem, Record, Result, Setup, Side, Transform,
};

use crate::cast::Target;
use crate::fields::{Fields, Nulls, REPLACE_NULL, in_field, part};
use crate::keys::distinct_names;

pub(crate) const MASK_FIELD: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("MaskField"),
        summary: "Overwrites fields that are not null.",
        keys: &[
            Key::new("fields", KeyType::List, "The fields to overwrite.").required(),
            Key::new(
                "replacement",
                KeyType::String,
                "The new value of strings and numbers. Without it, a field becomes zero, false or empty.",
            ),
            REPLACE_NULL,
        ],
    },
    create: MaskField::create,
};

struct MaskField {
    side: Side,
    fields: Vec<String>,
    replacement: Option<String>,
    /// The replacement, if it is a number.
    number: Option<Decimal>,
    nulls: Nulls,
}

impl MaskField {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let replacement = config.optional("replacement").map(str::to_owned);
        if replacement.as_deref() == Some("") {
            return Err(Problem::new("replacement", "must not be empty; leave it out to get empty strings").into());
        }

        let number = replacement.as_deref().unwrap_or("0").parse().ok();
        let fields = distinct_names(config, "fields");
        Ok(Box::new(Self { side: *side, fields, replacement, number, nulls: Nulls::new(config) }))
    }

    fn mask(&self, value: &Value, kind: &Kind) -> Result<Value> {
        let number = || self.number.clone().ok_or_else(|| Error::data("the replacement is not a number"));
        let cast = |target: Target| target.cast(Value::Decimal(number()?), None);

        match (value, &self.replacement, kind) {
            (Value::Null, ..) => Ok(Value::Null),
            (Value::String(_), text, _) => Ok(Value::String(text.clone().unwrap_or_default())),
            (Value::Int8(_), ..) => cast(Target::Int8),
            (Value::Int16(_), ..) => cast(Target::Int16),
            (Value::Int32(_), ..) => cast(Target::Int32),
            (Value::Int64(_), ..) => cast(Target::Int64),
            (Value::Float32(_), ..) => cast(Target::Float32),
            (Value::Float64(_), ..) => cast(Target::Float64),
            (Value::Decimal(_), _, Kind::Decimal { precision, scale }) => {
                Ok(Value::Decimal(number()?.fit(*precision, *scale)?))
            }
            (Value::Decimal(_), ..) => number().map(Value::Decimal),
            (Value::Enum(_), Some(symbol), Kind::Enum(symbols)) => symbols
                .position(symbol)
                .map(Value::Enum)
                .ok_or_else(|| Error::data("the replacement is not in the enum")),
            (Value::Boolean(_), None, _) => Ok(Value::Boolean(false)),
            (Value::Date(_), None, _) => Ok(Value::Date(0)),
            (Value::Time(_), None, _) => Ok(Value::Time(0)),
            (Value::Timestamp(_), None, _) => Ok(Value::Timestamp(0)),
            (Value::Array(_), None, _) => Ok(Value::Array(Vec::new())),
            (Value::Map(_), None, _) => Ok(Value::Map(Vec::new())),
            (other, replacement, _) => {
                let how = if replacement.is_some() { "with" } else { "without" };
                Err(Error::data(format_args!("this {} cannot be masked {how} a replacement", other.kind_name()))
                    .with_remedy("Remove the field with the transform ReplaceField."))
            }
        }
    }
}

impl Transform for MaskField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if self.side == Side::Key && is_truncation(&record) {
            return Ok(Some(record));
        }

        match Fields::of(part(&mut record, self.side))? {
            Fields::Map(mut entries) => {
                for name in &self.fields {
                    let value = entries.slot(name);
                    *value = self.mask(value, &Kind::Any).map_err(in_field(name))?;
                }
            }
            Fields::Struct(mut row) => {
                row.resolve_nulls(self.nulls);
                for name in &self.fields {
                    let Some(position) = row.layout.find(name) else { continue };
                    let value = &mut row.values[position];
                    let field = &row.layout.fields()[position];
                    *value = self.mask(value, &field.ty.kind).map_err(in_field(name))?;
                }
            }
        }
        Ok(Some(record))
    }
}
