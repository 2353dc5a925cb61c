//! From JSON to the binary encoding, with fields in the order of their numbers.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::{self, Time, WellKnown};
use crate::DEPTH_MAX;
use crate::json::{Budget, Json, Object, excerpt, scalar, unexpected};
use crate::model::{self, CodecError, Value};
use crate::protobuf::codec::scalar::Scalar;
use crate::protobuf::edition::Features;
use crate::protobuf::field::type_name;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

type Written = Result<(), CodecError>;

pub(super) fn read(message: &MessageDescriptor, json: &Json, text_bytes: usize, out: &mut Vec<u8>) -> Written {
    Walk { out, budget: Budget::for_input(text_bytes), depth: 0 }.message(message, json)
}

struct Walk<'a> {
    out: &'a mut Vec<u8>,
    budget: Budget,
    depth: usize,
}

impl Walk<'_> {
    fn message(&mut self, message: &MessageDescriptor, json: &Json) -> Written {
        self.nested(|walk| match (WellKnown::of(message), json) {
            (None, Json::Object(object)) => walk.members(message, object.iter()),
            (Some(WellKnown::Any), Json::Object(object)) => walk.any(message, object),
            (None | Some(WellKnown::Any), _) => Err(unexpected("an object", json)),
            (Some(WellKnown::Time(time)), _) => walk.time(time, message, json),
            (Some(WellKnown::FieldMask), _) => walk.field_mask(message, json),
            (Some(WellKnown::Value), _) => walk.field(&well_known::field(message, value_field_number(json)), json),
            (Some(WellKnown::Transparent), _) => walk.field(&well_known::field(message, 1), json),
        })
    }

    fn nested(&mut self, write: impl FnOnce(&mut Self) -> Written) -> Written {
        if self.depth == DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.depth += 1;
        write(self)?;
        self.depth -= 1;
        Ok(())
    }

    fn members<'j>(
        &mut self,
        message: &MessageDescriptor,
        members: impl Iterator<Item = (&'j str, &'j Json)>,
    ) -> Written {
        self.budget.spend(message.fields().len())?;
        for (field, name, json) in set_fields(message, members)?.into_values() {
            self.field(&field, json).map_err(|error| error.in_field(excerpt(name)))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &FieldDescriptor, json: &Json) -> Written {
        match (field.kind(), json) {
            (Kind::Message(entry), Json::Object(object)) if field.is_map() => self.map(field.number(), &entry, object),
            _ if field.is_map() => Err(unexpected("an object", json)),
            (_, Json::Array(elements)) if field.is_list() => self.list(field, elements),
            _ if field.is_list() => Err(unexpected("an array", json)),
            _ if field.has_presence() => self.element(field, json),
            _ => self.unless_zero(field, &parse(field, json)?),
        }
    }

    fn list(&mut self, field: &FieldDescriptor, elements: &[Json]) -> Written {
        let is_packed = field.is_written_packed() && !elements.is_empty();
        let write = |walk: &mut Self| {
            for (index, json) in elements.iter().enumerate() {
                let written = match is_packed {
                    true => parse(field, json).and_then(|value| Scalar::of(field).write(&value, walk.out)),
                    false => walk.element(field, json),
                };
                written.map_err(|error| error.in_element(index))?;
            }
            Ok(())
        };
        if is_packed { self.delimited(field.number(), write) } else { write(self) }
    }

    fn map(&mut self, number: u32, entry: &MessageDescriptor, object: &Object) -> Written {
        let key_field = entry.map_entry_key_field();
        let value_field = entry.map_entry_value_field();
        for (key, json) in object.iter() {
            let write = |walk: &mut Self| {
                walk.scalar(&key_field, &scalar::parse(&Scalar::of(&key_field).model(), key)?)?;
                walk.element(&value_field, json)
            };
            self.delimited(number, |walk| walk.nested(write)).map_err(|error| error.in_field(excerpt(key)))?;
        }
        Ok(())
    }

    fn element(&mut self, field: &FieldDescriptor, json: &Json) -> Written {
        match field.kind() {
            Kind::Message(group) if field.is_delimited() => {
                encode_key(field.number(), WireType::StartGroup, self.out);
                self.message(&group, json)?;
                encode_key(field.number(), WireType::EndGroup, self.out);
                Ok(())
            }
            Kind::Message(message) => self.delimited(field.number(), |walk| walk.message(&message, json)),
            _ => self.scalar(field, &parse(field, json)?),
        }
    }

    fn scalar(&mut self, field: &FieldDescriptor, value: &Value) -> Written {
        encode_key(field.number(), field.kind().wire_type(), self.out);
        Scalar::of(field).write(value, self.out)
    }

    /// The zero of every type, and nothing else, is encoded as zero bytes only; -0.0 is not.
    fn unless_zero(&mut self, field: &FieldDescriptor, value: &Value) -> Written {
        let start = self.out.len();
        self.scalar(field, value)?;

        let tag_bytes = encoded_len_varint(u64::from(field.number()) << 3);
        if self.out[start + tag_bytes..].iter().all(|&byte| byte == 0) {
            self.out.truncate(start);
        }
        Ok(())
    }

    fn delimited(&mut self, number: u32, body: impl FnOnce(&mut Self) -> Written) -> Written {
        encode_key(number, WireType::LengthDelimited, self.out);
        let start = self.out.len();
        body(self)?;

        // The length is known only now, so it is appended and then rotated in front of the body.
        let length = self.out.len() - start;
        encode_varint(length as u64, self.out);
        self.out[start..].rotate_left(length);
        Ok(())
    }

    fn any(&mut self, any: &MessageDescriptor, object: &Object) -> Written {
        if object.is_empty() {
            return Ok(());
        }

        let url = object.get("@type").and_then(Json::as_str);
        let url = url.ok_or_else(|| CodecError::new("an Any needs its type URL as `@type`"))?;
        let message = well_known::packed_type(any, url)?;
        self.scalar(&well_known::field(any, 1), &Value::String(url.to_owned()))?;

        // A well-known type is under `value`; the fields of any other are beside `@type`.
        self.delimited(2, |walk| match (WellKnown::of(&message), object.get("value")) {
            (None, _) => walk.nested(|walk| walk.members(&message, object.iter().filter(|(key, _)| *key != "@type"))),
            (Some(_), Some(json)) if object.len() == 2 => {
                walk.message(&message, json).map_err(|error| error.in_field("value"))
            }
            (Some(_), _) => Err(CodecError::new(format!("an Any of {} has `@type` and `value`", message.name()))),
        })
    }

    fn time(&mut self, time: Time, message: &MessageDescriptor, json: &Json) -> Written {
        let parsed = json.as_str().and_then(|text| time.parse(text));
        let (seconds, nanos) = parsed.ok_or_else(|| unexpected(time.describe(), json))?;
        self.unless_zero(&well_known::field(message, 1), &Value::Int64(seconds))?;
        self.unless_zero(&well_known::field(message, 2), &Value::Int32(nanos))
    }

    fn field_mask(&mut self, message: &MessageDescriptor, json: &Json) -> Written {
        let text = json.as_str().filter(|text| !text.contains('_'));
        let paths = text.ok_or_else(|| unexpected("paths in camel case, separated by commas", json))?;
        let field = well_known::field(message, 1);
        for path in paths.split(',').filter(|path| !path.is_empty()) {
            self.scalar(&field, &Value::String(well_known::snake_case(path)))?;
        }
        Ok(())
    }
}

/// The fields that the members of an object set, by number, each with the name that was used.
fn set_fields<'j>(
    message: &MessageDescriptor,
    members: impl Iterator<Item = (&'j str, &'j Json)>,
) -> Result<BTreeMap<u32, (FieldDescriptor, &'j str, &'j Json)>, CodecError> {
    let mut set = BTreeMap::new();
    let mut oneofs = BTreeSet::new();
    for (name, json) in members {
        let fail = |what: &str| Err(CodecError::new(what).in_field(excerpt(name)));
        let Some(field) = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name)) else {
            return fail("the schema has no such field");
        };

        // Null leaves a field unset, unless it is a value of its type.
        if *json == Json::Null && (field.is_list() || !well_known::has_null(&field.kind())) {
            continue;
        }
        if set.contains_key(&field.number()) {
            return fail("the field is set under both of its names");
        }
        if field.field_descriptor_proto().oneof_index.is_some_and(|oneof| !oneofs.insert(oneof)) {
            return fail("another field of its oneof is set");
        }
        set.insert(field.number(), (field, name, json));
    }

    match message.fields().find(|field| field.must_be_present() && !set.contains_key(&field.number())) {
        Some(field) => Err(CodecError::new("the required field is missing").in_field(excerpt(field.json_name()))),
        None => Ok(set),
    }
}

/// The value of a field that is no message.
fn parse(field: &FieldDescriptor, json: &Json) -> Result<Value, CodecError> {
    let kind = field.kind();
    let number = |model: &model::Kind| {
        scalar::parse(model, json.as_str().or(json.as_number().map(|number| number.as_str()))?).ok()
    };

    let value = match (&kind, json) {
        (Kind::Bool, _) => json.as_bool().map(Value::Boolean),
        (Kind::String, _) => json.as_str().map(|text| Value::String(text.to_owned())),
        // Both alphabets are read.
        (Kind::Bytes, _) => json
            .as_str()
            .and_then(|text| BASE64.decode(text.replace('-', "+").replace('_', "/")).ok())
            .map(|bytes| Value::Bytes(bytes.into())),
        (Kind::Enum(_), Json::Null) => well_known::has_null(&kind).then_some(Value::Int32(0)),
        (Kind::Enum(enumeration), _) => {
            let named = json.as_str().and_then(|name| enumeration.get_value_by_name(name));
            named.map(|symbol| Value::Int32(symbol.number())).or_else(|| number(&model::Kind::Int32))
        }
        _ => number(&Scalar::of(field).model()),
    };
    value.ok_or_else(|| unexpected(excerpt(type_name(&kind)), json))
}

/// The field of `google.protobuf.Value` that holds this kind of JSON.
fn value_field_number(json: &Json) -> u32 {
    match json {
        Json::Null => 1,
        Json::Number(_) => 2,
        Json::String(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    }
}
