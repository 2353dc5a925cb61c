//! Values to JSON text.

use highwater_calendar::DAY_MS;

use super::scalar::{self, Times};
use super::shape::Shape;
use super::{Dialect, NEVER_NULL, excerpt};
use crate::DEPTH_MAX;
use crate::model::{CodecError, Field, Kind, Schema, Type, Value};

pub(crate) fn encode(schema: &Schema, dialect: Dialect, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
    let times = if dialect == Dialect::Plain { Times::Iso8601 } else { Times::Numbers };
    Encoder { schema, times, out }.value(schema.root(), value, 0)
}

struct Encoder<'a> {
    schema: &'a Schema,
    times: Times,
    out: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, ty: &Type, value: &Value, depth: usize) -> Result<(), CodecError> {
        match (&ty.kind, value) {
            (kind, Value::Null) if ty.optional || *kind == Kind::Any => self.out.extend(b"null"),
            (_, Value::Array(_) | Value::Map(_) | Value::Struct(_)) if depth >= DEPTH_MAX => {
                return Err(CodecError::too_deep());
            }
            (Kind::Array(item), Value::Array(items)) => self.array(item, items, depth + 1)?,
            (Kind::Any, Value::Array(items)) => self.array(ty, items, depth + 1)?,
            (Kind::Map(key, item), Value::Map(entries)) => self.map(key, item, entries, depth + 1)?,
            (Kind::Any, Value::Map(entries)) => self.map(ty, ty, entries, depth + 1)?,
            (Kind::Struct(id), Value::Struct(values)) => self.fields(self.schema[*id].fields(), values, depth + 1)?,
            (Kind::Union(branches), Value::Union(position, value)) if *position < branches.len() => {
                self.union(branches, &branches[*position], value, depth)?;
            }
            // A payload may break the bounds of its logical type, and must be readable all the same.
            (Kind::Decimal { scale, .. }, Value::Decimal(number)) if self.times == Times::Iso8601 => {
                self.out.extend(number.fit(None, *scale).as_ref().unwrap_or(number).to_string().bytes());
            }
            (Kind::Time, &Value::Time(ms)) if self.times == Times::Iso8601 && !(0..DAY_MS).contains(&ms.into()) => {
                self.out.extend(ms.to_string().bytes());
            }
            (kind, value) => match scalar::print(kind, value, self.times)? {
                printed if printed.is_string => self.string(&printed.text),
                printed => self.out.extend(printed.text.bytes()),
            },
        }
        Ok(())
    }

    fn array(&mut self, ty: &Type, items: &[Value], depth: usize) -> Result<(), CodecError> {
        self.out.push(b'[');
        for (index, item) in items.iter().enumerate() {
            self.out.extend((index > 0).then_some(b','));
            self.value(ty, item, depth).map_err(|error| error.in_element(index))?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn map(&mut self, keys: &Type, ty: &Type, entries: &[(Value, Value)], depth: usize) -> Result<(), CodecError> {
        self.out.push(b'{');
        for (key, value) in entries {
            self.member(&scalar::print(&keys.kind, key, self.times)?.text, ty, value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn fields(&mut self, fields: &[Field], values: &[Value], depth: usize) -> Result<(), CodecError> {
        if fields.len() != values.len() {
            return Err(CodecError::new(format!("expected {} fields, found {}", fields.len(), values.len())));
        }
        self.out.push(b'{');
        for (Field { name, ty }, value) in fields.iter().zip(values) {
            if *value != Value::Null || !ty.parameters.contains_key(NEVER_NULL) {
                self.member(name, ty, value, depth)?;
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    fn union(&mut self, branches: &[Field], branch: &Field, value: &Value, depth: usize) -> Result<(), CodecError> {
        let start = self.out.len();
        // The shape is known once the value is written, and whether it needs a wrapper depends on the shape.
        self.value(&branch.ty, value, depth)?;
        let shape = Shape::of(&String::from_utf8_lossy(&self.out[start..=start]));
        // NaN is a string, and must not be read as a value of a branch whose values are strings.
        let is_mistaken =
            !shape.is_usual_for(&branch.ty.kind) && branches.iter().any(|other| shape.is_usual_for(&other.ty.kind));
        if is_mistaken || shape.is_wrapped_in(branches) {
            let text = self.out.split_off(start);
            self.out.push(b'{');
            self.key(&branch.name);
            self.out.extend(text);
            self.out.push(b'}');
        }
        Ok(())
    }

    fn member(&mut self, name: &str, ty: &Type, value: &Value, depth: usize) -> Result<(), CodecError> {
        self.key(name);
        self.value(ty, value, depth).map_err(|error| error.in_field(excerpt(name)))
    }

    fn key(&mut self, name: &str) {
        if self.out.last() != Some(&b'{') {
            self.out.push(b',');
        }
        self.string(name);
        self.out.push(b':');
    }

    fn string(&mut self, text: &str) {
        serde_json::to_writer(&mut *self.out, text).expect("writing to memory cannot fail");
    }
}
