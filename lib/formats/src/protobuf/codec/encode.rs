//! Encodes fields in the order of their numbers, as generated code does.

use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::plan::{Element, Field, Message, Shape};
use crate::DEPTH_MAX;
use crate::model::{CodecError, Value};

type Written = Result<(), CodecError>;

pub(super) fn encode(messages: &[Message], value: &Value, out: &mut Vec<u8>) -> Written {
    Encoder { messages, out, depth: 0 }.structure(0, value)
}

struct Encoder<'a> {
    messages: &'a [Message],
    out: &'a mut Vec<u8>,
    depth: usize,
}

impl Encoder<'_> {
    fn structure(&mut self, index: usize, value: &Value) -> Written {
        let message = &self.messages[index];
        let values = match value {
            Value::Struct(values) if values.len() == message.blank.len() => values,
            _ => return Err(CodecError::mismatch(format!("a struct of {} fields", message.blank.len()), value)),
        };
        for (position, name, branches) in &message.oneofs {
            match &values[*position] {
                Value::Null => {}
                Value::Union(branch, _) if branch < branches => {}
                other => return Err(CodecError::mismatch("a branch of the oneof", other).in_field(name)),
            }
        }
        self.fields(index, |position| &values[position])
    }

    fn fields<'v>(&mut self, index: usize, value_at: impl Fn(usize) -> &'v Value) -> Written {
        if self.depth == DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.depth += 1;
        for field in &self.messages[index].fields {
            self.field(field, value_at(field.position)).map_err(|error| error.in_field(&field.name))?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn field(&mut self, field: &Field, value: &Value) -> Written {
        match (field.shape, &field.element, value) {
            (Shape::Branch(branch), _, Value::Union(set, value)) if *set == branch => self.element(field, value),
            (Shape::Branch(_), ..) | (Shape::Optional, _, Value::Null) => Ok(()),
            (Shape::Implicit, Element::Scalar(_), _) => self.unless_zero(field, value),
            (Shape::Implicit | Shape::Optional | Shape::Required, ..) => self.element(field, value),
            (Shape::Packed, _, Value::Array(elements)) if elements.is_empty() => Ok(()),
            (Shape::Packed, Element::Scalar(scalar), Value::Array(elements)) => {
                self.delimited(field.number, |encoder| each(elements, |element| scalar.write(element, encoder.out)))
            }
            (Shape::Repeated, _, Value::Array(elements)) => each(elements, |element| self.element(field, element)),
            (Shape::Map, &Element::Message(index), Value::Map(entries)) => each(entries, |(key, value)| {
                self.delimited(field.number, |encoder| encoder.fields(index, |position| [key, value][position]))
            }),
            (Shape::Repeated | Shape::Packed, ..) => Err(CodecError::mismatch("array", value)),
            (Shape::Map, ..) => Err(CodecError::mismatch("map", value)),
        }
    }

    /// The zero of every type, and nothing else, is encoded as zero bytes only; -0.0 is not.
    fn unless_zero(&mut self, field: &Field, value: &Value) -> Written {
        let start = self.out.len();
        self.element(field, value)?;
        let tag_length = encoded_len_varint(u64::from(field.number) << 3);
        if self.out[start + tag_length..].iter().all(|&byte| byte == 0) {
            self.out.truncate(start);
        }
        Ok(())
    }

    fn element(&mut self, field: &Field, value: &Value) -> Written {
        match field.element {
            Element::Scalar(ref scalar) => {
                encode_key(field.number, scalar.kind.wire_type(), self.out);
                scalar.write(value, self.out)
            }
            Element::Message(index) => self.delimited(field.number, |encoder| encoder.message(index, value)),
            Element::Group(index) => {
                encode_key(field.number, WireType::StartGroup, self.out);
                self.message(index, value)?;
                encode_key(field.number, WireType::EndGroup, self.out);
                Ok(())
            }
        }
    }

    fn message(&mut self, index: usize, value: &Value) -> Written {
        match self.messages[index].logical {
            Some(logical) => self.structure(index, &Value::Struct(logical.fields(value)?)),
            None => self.structure(index, value),
        }
    }

    /// Leaves one byte for the length, and moves the body only if that is not enough.
    fn delimited(&mut self, number: u32, body: impl FnOnce(&mut Self) -> Written) -> Written {
        encode_key(number, WireType::LengthDelimited, self.out);
        let start = self.out.len();
        self.out.push(0);
        body(self)?;
        let length = (self.out.len() - start - 1) as u64;
        let mut prefix = [0; 10];
        encode_varint(length, &mut prefix.as_mut_slice());
        self.out.splice(start..=start, prefix[..encoded_len_varint(length)].iter().copied());
        Ok(())
    }
}

fn each<T>(elements: &[T], mut write: impl FnMut(&T) -> Written) -> Written {
    for (index, element) in elements.iter().enumerate() {
        write(element).map_err(|error| error.in_element(index))?;
    }
    Ok(())
}
