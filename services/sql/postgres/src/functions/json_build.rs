//! Builds JSON from SQL values. Each function for `json` has its own spacing in PostgreSQL.

use datafusion::arrow::array::{Array, AsArray as _, StructArray};

use super::json::{Json, quote};
use super::jsonb::normalize;
use super::row::Row;
use super::value::Value;
use super::{Definition, nullable, strict};
use crate::types::{Datum, PgType};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("to_json array_to_json row_to_json(any) json", |row| json(row, |builder| builder.argument(0))),
    strict("to_jsonb(any) jsonb", |row| jsonb(row, |builder| builder.argument(0))),
    nullable("json_build_array(any...) json", |row| json(row, Builder::array_of_arguments)),
    nullable("jsonb_build_array(any...) jsonb", |row| jsonb(row, Builder::array_of_arguments)),
    nullable("json_build_object(any...) json", |row| json(row, Builder::object_of_arguments)),
    nullable("jsonb_build_object(any...) jsonb", |row| jsonb(row, Builder::object_of_arguments)),
    strict("_json_agg(any) json", |row| json(row, Builder::aggregated_array)),
    strict("_jsonb_agg(any) jsonb", |row| jsonb(row, Builder::aggregated_array)),
    strict("_json_object_agg(json[]) json", |row| json(row, Builder::merged_objects)),
    strict("_jsonb_object_agg(json[]) jsonb", |row| jsonb(row, Builder::merged_objects)),
];

struct Builder<'a> {
    row: &'a Row<'a>,
    text: String,
}

type Build<'a> = fn(&mut Builder<'a>) -> Result<()>;

impl<'a> Builder<'a> {
    fn run(row: &'a Row<'a>, build: Build<'a>) -> Result<String> {
        let mut builder = Self { row, text: String::new() };
        build(&mut builder)?;
        Ok(builder.text)
    }

    fn argument(&mut self, position: usize) -> Result<()> {
        self.value(self.row.datum(position)?, self.row.type_name(position))
    }

    fn array_of_arguments(&mut self) -> Result<()> {
        self.push("[")?;
        for position in 0..self.row.len() {
            self.separate(position, ", ")?;
            self.argument(position)?;
        }
        self.push("]")
    }

    fn object_of_arguments(&mut self) -> Result<()> {
        if !self.row.len().is_multiple_of(2) {
            return Err(SqlState::INVALID_PARAMETER_VALUE.error("a JSON object needs a value for each key"));
        }

        self.push("{")?;
        for position in (0..self.row.len()).step_by(2) {
            self.separate(position, ", ")?;
            self.key(position)?;
            self.push(" : ")?;
            self.argument(position + 1)?;
        }
        self.push("}")
    }

    fn key(&mut self, position: usize) -> Result<()> {
        match self.row.datum(position)? {
            None => Err(SqlState::NULL_VALUE_NOT_ALLOWED.error("the key of a JSON object cannot be NULL")),
            Some(key)
                if is_json(self.row.type_name(position)) || matches!(key, Datum::Array(_) | Datum::Record(..)) =>
            {
                Err(SqlState::INVALID_PARAMETER_VALUE.error("the key of a JSON object must be a scalar"))
            }
            Some(key) => self.push(&quote(&scalar_text(key)?)?),
        }
    }

    fn aggregated_array(&mut self) -> Result<()> {
        let Some(Datum::Array(elements)) = self.row.datum(0)? else { return self.argument(0) };
        let separator = if elements.data_type().is_nested() { ", \n " } else { ", " };
        self.array(&elements, self.row.type_name(0), separator)
    }

    fn merged_objects(&mut self) -> Result<()> {
        let objects = self.row.elements(0);
        let members = objects.as_string::<i32>().iter().flatten().flat_map(|object| Json(object).members());

        self.push("{ ")?;
        for (index, (key, value)) in members.enumerate() {
            self.separate(index, ", ")?;
            self.push(key.0)?;
            self.push(" : ")?;
            self.push(value.0)?;
        }
        self.push(" }")
    }

    fn value(&mut self, datum: Option<Datum<'_>>, type_name: &str) -> Result<()> {
        match datum {
            None => self.push("null"),
            Some(Datum::Array(elements)) => self.array(&elements, type_name, ","),
            Some(Datum::Record(fields, index)) => self.record(fields, index),
            Some(Datum::Text(text)) if is_json(type_name) => self.push(text),
            Some(scalar) if is_unquoted(&scalar) && type_name != "oid" => self.push(&scalar_text(scalar)?),
            Some(scalar) => self.push(&quote(&scalar_text(scalar)?)?),
        }
    }

    fn array(&mut self, elements: &dyn Array, type_name: &str, separator: &str) -> Result<()> {
        self.push("[")?;
        for index in 0..elements.len() {
            // No line break precedes a NULL.
            self.separate(index, if elements.is_null(index) { separator.trim_end_matches("\n ") } else { separator })?;
            self.value(Datum::at(elements, index)?, type_name)?;
        }
        self.push("]")
    }

    fn record(&mut self, records: &StructArray, index: usize) -> Result<()> {
        self.push("{")?;
        for (position, field) in records.fields().iter().enumerate() {
            self.separate(position, ",")?;
            self.push(&quote(field.name())?)?;
            self.push(":")?;
            self.value(Datum::at(records.column(position), index)?, PgType::of(field).base.name)?;
        }
        self.push("}")
    }

    fn separate(&mut self, index: usize, separator: &str) -> Result<()> {
        self.push(if index > 0 { separator } else { "" })
    }

    fn push(&mut self, text: &str) -> Result<()> {
        self.row.append(&mut self.text, text)
    }
}

fn json<'a>(row: &'a Row<'a>, build: Build<'a>) -> Result<Value<'static>> {
    Ok(Builder::run(row, build)?.into())
}

fn jsonb<'a>(row: &'a Row<'a>, build: Build<'a>) -> Result<Value<'static>> {
    Ok(normalize(&Builder::run(row, build)?)?.into())
}

fn is_json(type_name: &str) -> bool {
    matches!(type_name, "json" | "jsonb")
}

fn is_unquoted(scalar: &Datum<'_>) -> bool {
    matches!(scalar, Datum::Boolean(_) | Datum::Integer(_) | Datum::Numeric(_))
        || matches!(scalar, Datum::Float32(number) if number.is_finite())
        || matches!(scalar, Datum::Float64(number) if number.is_finite())
}

/// The text format, but with booleans spelled out and timestamps as in ISO 8601.
fn scalar_text(scalar: Datum<'_>) -> Result<String> {
    if let Datum::Boolean(truth) = scalar {
        return Ok(truth.to_string());
    }
    if !matches!(scalar, Datum::Timestamp(..)) {
        return scalar.into_text();
    }

    let mut text = scalar.into_text()?.replacen(' ', "T", 1);
    let end = text.trim_end_matches(" BC").len();
    if text[..end - 2].ends_with(['+', '-']) {
        text.insert_str(end, ":00");
    }
    Ok(text)
}
