//! Our side of `tests/compat/avro-compatibility`: one JSON line out for each case on standard input.

use std::error::Error;
use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_formats::Dependency;
use highwater_formats::avro::{AvroCodec, Schema};
use highwater_formats::model::{self, Codec, Decimal, Kind, Type, Value};
use serde_json::{Value as Json, json};

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = io::stdout().lock();
    for line in io::stdin().lines() {
        writeln!(out, "{}", verdict(&serde_json::from_str(&line?)?)?)?;
    }
    Ok(())
}

fn verdict(case: &Json) -> Result<Json, Box<dyn Error>> {
    let dependency = Dependency { name: "dependency", text: case["dependency"].as_str().ok_or("no dependency")? };
    let parse = |role: &str| Schema::parse(case[role].as_str()?, &[dependency]).ok();
    let Some((reader, writer)) = parse("reader").zip(parse("writer")) else { return Ok(json!({"parses": false})) };
    let reasons: Vec<_> = reader.check_reads(&writer).iter().map(|found| json!([found.rule, found.path])).collect();
    let mut verdict = json!({
        "parses": true, "compatible": reasons.is_empty(), "reasons": reasons,
        "canonical": reader.canonical(), "normalized": reader.normalized(),
    });
    if let Some(text) = case["value"].as_str() {
        let codec = AvroCodec::new(&writer);
        let mut payload = Vec::new();
        let value = value(codec.schema(), codec.schema().root(), &serde_json::from_str(text)?).ok_or(text)?;
        codec.encode(&value, &mut payload)?;
        verdict["payload"] = BASE64_STANDARD.encode(payload).into();
        if let Some(theirs) = case["payload"].as_str() {
            let theirs = BASE64_STANDARD.decode(theirs)?;
            verdict["reads"] = (codec.validate(&theirs).is_ok() && codec.decode(&theirs) == Ok(value)).into();
        }
    }
    Ok(verdict)
}

/// Reads Avro's JSON encoding, in which a branch of a union is an object with the branch's name as its only key.
fn value(schema: &model::Schema, ty: &Type, json: &Json) -> Option<Value> {
    if json.is_null() {
        return Some(Value::Null);
    }
    let branch = || json.as_object()?.iter().next();
    if let Kind::Union(branches) = &ty.kind {
        let (name, inner) = branch()?;
        let position = branches.iter().position(|branch| branch.name == *name)?;
        return Some(Value::Union(position, value(schema, &branches[position].ty, inner)?.into()));
    }
    required(schema, &ty.kind, if ty.optional { branch()?.1 } else { json })
}

fn required(schema: &model::Schema, kind: &Kind, json: &Json) -> Option<Value> {
    let bytes = || json.as_str()?.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<Vec<_>>>();
    let int = || i32::try_from(json.as_i64()?).ok();
    Some(match kind {
        Kind::Boolean => Value::Boolean(json.as_bool()?),
        Kind::Int32 => Value::Int32(int()?),
        Kind::Int64 => Value::Int64(json.as_i64()?),
        Kind::Float32 => Value::Float32(json.as_f64()? as f32),
        Kind::Float64 => Value::Float64(json.as_f64()?),
        Kind::String => Value::String(json.as_str()?.to_owned()),
        Kind::Bytes => Value::Bytes(bytes()?.into()),
        Kind::Decimal { scale, .. } => Value::Decimal(Decimal::from_be_bytes(&bytes()?, *scale).ok()?),
        Kind::Date => Value::Date(int()?),
        Kind::Time => Value::Time(int()?),
        Kind::Timestamp => Value::Timestamp(json.as_i64()?),
        Kind::Enum(symbols) => Value::Enum(symbols.position(json.as_str()?)?),
        Kind::Array(ty) => {
            Value::Array(json.as_array()?.iter().map(|item| value(schema, ty, item)).collect::<Option<_>>()?)
        }
        Kind::Map(_, ty) => {
            let entry = |(key, item): (&String, _)| Some((Value::String(key.clone()), value(schema, ty, item)?));
            Value::Map(json.as_object()?.iter().map(entry).collect::<Option<_>>()?)
        }
        Kind::Struct(id) => {
            let values = schema[*id].fields().iter().map(|field| value(schema, &field.ty, &json[&field.name]));
            Value::Struct(values.collect::<Option<_>>()?)
        }
        Kind::Any | Kind::Int8 | Kind::Int16 | Kind::Union(_) => return None,
    })
}
