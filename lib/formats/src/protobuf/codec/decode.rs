//! Decodes in two passes, since a message may come in parts: the first merges them, the second checks and converts.
//!
//! Between the two, every message is a struct, and a map is an array of its entries.

use std::collections::BTreeSet;
use std::mem;

use prost::encoding::{WireType, decode_key};

use super::plan::{Element, Field, Message, Shape};
use super::scalar::{delimited, take, varint};
use crate::DEPTH_MAX;
use crate::model::{CodecError, Value};

/// The most fields of structs that any payload may stand for. Two bytes can be a struct with all its fields left out.
const FIELDS_MAX: usize = 1 << 20;
/// What each byte of the payload adds to that.
const FIELDS_PER_BYTE_MAX: usize = 16;

/// Without `BUILD` it keeps only what a later part can change, so neither strings nor the elements of repeated fields.
/// It then accepts no more than with `BUILD`, and the value that it returns means nothing.
pub(super) fn read<const BUILD: bool>(messages: &[Message], mut payload: &[u8]) -> Result<Value, CodecError> {
    let fields_left = FIELDS_MAX + FIELDS_PER_BYTE_MAX * payload.len();
    let mut decoder = Decoder::<BUILD> { messages, fields_left, depth: 0 };
    let mut value = Value::Null;
    decoder.merge(0, &mut value, &mut payload, None)?;
    decoder.finish_struct(0, value).map(Value::Struct)
}

struct Decoder<'a, const BUILD: bool> {
    messages: &'a [Message],
    fields_left: usize,
    depth: usize,
}

impl<const BUILD: bool> Decoder<'_, BUILD> {
    /// The fields of an empty message, charged to the budget.
    fn blank(&mut self, index: usize) -> Result<Vec<Value>, CodecError> {
        let blank = &self.messages[index].blank;
        let left = self.fields_left.checked_sub(blank.len());
        self.fields_left =
            left.ok_or_else(|| CodecError::new("the payload stands for too many fields for its size"))?;
        Ok(blank.clone())
    }

    /// Reads fields into `target` until the end of `input`, or of the group with this number.
    fn merge(
        &mut self,
        index: usize,
        target: &mut Value,
        input: &mut &[u8],
        group: Option<u32>,
    ) -> Result<(), CodecError> {
        let mut values = match mem::replace(target, Value::Null) {
            Value::Struct(values) => values,
            _ => self.blank(index)?,
        };

        let fields = &self.messages[index].fields;
        self.each_field(input, group, |decoder, number, wire_type, input| {
            let Ok(found) = fields.binary_search_by_key(&number, |field| field.number) else {
                return decoder.skip(number, wire_type, input);
            };
            let field = &fields[found];
            decoder
                .field(field, wire_type, &mut values[field.position], input)
                .map_err(|error| error.in_field(&field.name))
        })?;

        *target = Value::Struct(values);
        Ok(())
    }

    fn each_field(
        &mut self,
        input: &mut &[u8],
        group: Option<u32>,
        mut read: impl FnMut(&mut Self, u32, WireType, &mut &[u8]) -> Result<(), CodecError>,
    ) -> Result<(), CodecError> {
        if self.depth == DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.depth += 1;
        while !input.is_empty() || group.is_some() {
            match decode_key(input).map_err(|_| CodecError::new("the tag of a field is incomplete or invalid"))? {
                (number, WireType::EndGroup) if group == Some(number) => break,
                (number, wire_type) => read(self, number, wire_type, input)?,
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn skip(&mut self, number: u32, wire_type: WireType, input: &mut &[u8]) -> Result<(), CodecError> {
        match wire_type {
            WireType::Varint => varint(input).map(drop),
            WireType::ThirtyTwoBit => take(input, 4).map(drop),
            WireType::SixtyFourBit => take(input, 8).map(drop),
            WireType::LengthDelimited => delimited(input).map(drop),
            WireType::StartGroup => self.each_field(input, Some(number), Self::skip),
            WireType::EndGroup => Err(CodecError::new(format!("group {number} ends without having started"))),
        }
    }

    fn field(
        &mut self,
        field: &Field,
        wire_type: WireType,
        slot: &mut Value,
        input: &mut &[u8],
    ) -> Result<(), CodecError> {
        match (field.shape, slot) {
            (_, Value::Array(elements)) => self.append(field, wire_type, elements, input),
            (Shape::Branch(branch), Value::Union(set, value)) if *set == branch => {
                self.element(field, wire_type, value, input)
            }
            (Shape::Branch(branch), slot) => {
                let mut value = Value::Null;
                self.element(field, wire_type, &mut value, input)?;
                *slot = Value::Union(branch, Box::new(value));
                Ok(())
            }
            (_, slot) => self.element(field, wire_type, slot, input),
        }
    }

    /// Numbers are accepted packed or not, whatever the schema says.
    fn append(
        &mut self,
        field: &Field,
        wire_type: WireType,
        elements: &mut Vec<Value>,
        input: &mut &[u8],
    ) -> Result<(), CodecError> {
        match &field.element {
            Element::Scalar(scalar)
                if wire_type == WireType::LengthDelimited && scalar.kind.wire_type() != wire_type =>
            {
                let mut packed = delimited(input)?;
                while !packed.is_empty() {
                    let value = scalar.read(&mut packed).map_err(|error| error.in_element(elements.len()))?;
                    if BUILD {
                        elements.push(value);
                    }
                }
            }
            Element::Scalar(_) | Element::Message(_) | Element::Group(_) => {
                let mut value = Value::Null;
                self.element(field, wire_type, &mut value, input).map_err(|error| error.in_element(elements.len()))?;
                match field.element {
                    _ if BUILD => elements.push(value),
                    // The element is not kept for the second pass, so it is checked now.
                    Element::Message(index) | Element::Group(index) => self.finish_message(index, &mut value)?,
                    Element::Scalar(_) => {}
                }
            }
        }
        Ok(())
    }

    fn element(
        &mut self,
        field: &Field,
        wire_type: WireType,
        slot: &mut Value,
        input: &mut &[u8],
    ) -> Result<(), CodecError> {
        match (&field.element, wire_type) {
            (Element::Scalar(scalar), _) if scalar.kind.wire_type() == wire_type => {
                *slot = if BUILD { scalar.read(input)? } else { scalar.read_without_text(input)? };
                Ok(())
            }
            (&Element::Message(index), WireType::LengthDelimited) => {
                self.merge(index, slot, &mut delimited(input)?, None)
            }
            (&Element::Group(index), WireType::StartGroup) => self.merge(index, slot, input, Some(field.number)),
            _ => Err(CodecError::new(format!("field {} has the wrong wire type {}", field.number, wire_type as u8))),
        }
    }

    /// The second pass over a message: checks its required fields, and converts its maps and logical types.
    fn finish_struct(&mut self, index: usize, value: Value) -> Result<Vec<Value>, CodecError> {
        let mut values = match value {
            Value::Struct(values) => values,
            _ => self.blank(index)?,
        };

        // The blank value of a map's entry adds a level that no bytes stand for, and can lead to the next.
        if self.depth > DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.depth += 1;
        for field in &self.messages[index].fields {
            self.finish_field(field, &mut values[field.position]).map_err(|error| error.in_field(&field.name))?;
        }
        self.depth -= 1;
        Ok(values)
    }

    fn finish_field(&mut self, field: &Field, slot: &mut Value) -> Result<(), CodecError> {
        if field.shape == Shape::Required && matches!(slot, Value::Null) {
            return Err(CodecError::new("the required field is missing"));
        }

        let (Element::Message(index) | Element::Group(index)) = field.element else { return Ok(()) };
        match (field.shape, slot) {
            (Shape::Map, slot) => self.finish_map(index, slot),
            (_, Value::Array(elements)) => {
                for (position, element) in elements.iter_mut().enumerate() {
                    self.finish_message(index, element).map_err(|error| error.in_element(position))?;
                }
                Ok(())
            }
            (Shape::Branch(branch), Value::Union(set, value)) if *set == branch => self.finish_message(index, value),
            (Shape::Branch(_), _) | (Shape::Optional, Value::Null) => Ok(()),
            (_, slot) => self.finish_message(index, slot),
        }
    }

    fn finish_message(&mut self, index: usize, slot: &mut Value) -> Result<(), CodecError> {
        let values = self.finish_struct(index, mem::replace(slot, Value::Null))?;
        *slot = match self.messages[index].logical {
            Some(logical) => logical.value(values)?,
            None => Value::Struct(values),
        };
        Ok(())
    }

    /// Of entries with the same key, the last counts.
    fn finish_map(&mut self, index: usize, slot: &mut Value) -> Result<(), CodecError> {
        let Value::Array(entries) = mem::replace(slot, Value::Null) else { unreachable!("a map starts as an array") };
        let mut map = Vec::new();
        let mut keys = BTreeSet::new();
        for (position, entry) in entries.into_iter().enumerate().rev() {
            let entry = self.finish_struct(index, entry).map_err(|error| error.in_element(position))?;
            let [key, value] = <[Value; 2]>::try_from(entry).expect("an entry has a key and a value");

            // Values have no order, so keys are compared by their encoding.
            let mut encoded = Vec::new();
            if let Element::Scalar(scalar) = &self.messages[index].fields[0].element {
                scalar.write(&key, &mut encoded)?;
            }
            if keys.insert(encoded) {
                map.push((key, value));
            }
        }

        map.reverse();
        *slot = Value::Map(map);
        Ok(())
    }
}
