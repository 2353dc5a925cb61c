//! Values that are not messages, and the primitives of the wire format.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::encoding::{WireType, decode_varint, encode_varint};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind};

use crate::model::{self, CodecError, Decimal, Value};

/// The symbols of an enum. Of aliases, the first is the one that is decoded.
#[derive(Debug)]
pub(super) struct Symbols {
    model: Arc<model::Enum>,
    positions: BTreeMap<i32, usize>,
}

impl Symbols {
    pub(super) fn new(enumeration: &EnumDescriptor) -> Self {
        let values = &enumeration.enum_descriptor_proto().value;
        let names = values.iter().map(|value| value.name().to_owned()).collect();
        let numbers = values.iter().map(|value| value.number()).collect();
        Self {
            model: Arc::new(model::Enum::open(enumeration.full_name(), names, numbers)),
            positions: values.iter().enumerate().rev().map(|(position, value)| (value.number(), position)).collect(),
        }
    }
}

/// A scalar type or an enum.
#[derive(Clone, Debug)]
pub(super) struct Scalar {
    pub(super) kind: Kind,
    pub(super) symbols: Option<Arc<Symbols>>,
}

impl Scalar {
    /// The type of a field, with the values of an enum as their numbers.
    pub(super) fn of(field: &FieldDescriptor) -> Self {
        Self { kind: field.kind(), symbols: None }
    }

    pub(super) fn model(&self) -> model::Kind {
        if let Some(symbols) = &self.symbols {
            return model::Kind::Enum(symbols.model.clone());
        }
        match self.kind {
            Kind::Double => model::Kind::Float64,
            Kind::Float => model::Kind::Float32,
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => model::Kind::Int32,
            Kind::Uint64 | Kind::Fixed64 => model::Kind::Decimal { precision: Some(20), scale: 0 },
            Kind::Bool => model::Kind::Boolean,
            Kind::String => model::Kind::String,
            Kind::Bytes => model::Kind::Bytes,
            _ => model::Kind::Int64,
        }
    }

    /// The value of a field that has no presence and is left out.
    pub(super) fn zero(&self) -> Value {
        match self.kind {
            Kind::String => Value::String(String::new()),
            Kind::Bytes => Value::Bytes(Bytes::new()),
            _ => self.number(0),
        }
    }

    pub(super) fn read(&self, input: &mut &[u8]) -> Result<Value, CodecError> {
        let bits = match self.kind.wire_type() {
            WireType::Varint => varint(input)?,
            WireType::ThirtyTwoBit => little_endian(take(input, 4)?),
            WireType::SixtyFourBit => little_endian(take(input, 8)?),
            _ if self.kind == Kind::Bytes => return Ok(Value::Bytes(Bytes::copy_from_slice(delimited(input)?))),
            _ => return Ok(Value::String(string(input)?.to_owned())),
        };
        Ok(self.number(bits))
    }

    /// Like [`read`](Self::read), but a string is only checked, and reads as empty.
    pub(super) fn read_without_text(&self, input: &mut &[u8]) -> Result<Value, CodecError> {
        if self.kind == Kind::String { string(input).map(|_| self.zero()) } else { self.read(input) }
    }

    /// Narrows as a cast does, which is what makes integers of different widths compatible.
    fn number(&self, bits: u64) -> Value {
        let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        match self.kind {
            Kind::Double => Value::Float64(f64::from_bits(bits)),
            Kind::Float => Value::Float32(f32::from_bits(bits as u32)),
            Kind::Int64 | Kind::Sfixed64 => Value::Int64(bits as i64),
            Kind::Uint32 | Kind::Fixed32 => Value::Int64((bits as u32).into()),
            Kind::Uint64 | Kind::Fixed64 => Value::Decimal(Decimal::from(i128::from(bits))),
            Kind::Sint32 => Value::Int32(unzigzag((bits as u32).into()) as i32),
            Kind::Sint64 => Value::Int64(unzigzag(bits)),
            Kind::Bool => Value::Boolean(bits != 0),
            _ => match self.symbols.as_ref().and_then(|symbols| symbols.positions.get(&(bits as i32))) {
                Some(&position) => Value::Enum(position),
                None => Value::Int32(bits as i32),
            },
        }
    }

    pub(super) fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let bytes: &[u8] = match (&self.kind, value) {
            (Kind::String, Value::String(text)) => text.as_bytes(),
            (Kind::Bytes, Value::Bytes(bytes)) => bytes,
            _ => {
                let bits = self.bits(value)?;
                match self.kind.wire_type() {
                    WireType::ThirtyTwoBit => out.extend((bits as u32).to_le_bytes()),
                    WireType::SixtyFourBit => out.extend(bits.to_le_bytes()),
                    _ => encode_varint(bits, out),
                }
                return Ok(());
            }
        };
        encode_varint(bytes.len() as u64, out);
        out.extend(bytes);
        Ok(())
    }

    fn bits(&self, value: &Value) -> Result<u64, CodecError> {
        let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
        let name = || crate::protobuf::field::type_name(&self.kind);
        let bits = match (&self.kind, value) {
            (Kind::Double, Value::Float64(number)) => Some(number.to_bits()),
            (Kind::Float, Value::Float32(number)) => Some(number.to_bits().into()),
            (Kind::Int32 | Kind::Sfixed32 | Kind::Enum(_), &Value::Int32(number)) => Some(number as u64),
            (Kind::Int64 | Kind::Sfixed64, &Value::Int64(number)) => Some(number as u64),
            (Kind::Uint32 | Kind::Fixed32, &Value::Int64(number)) => u32::try_from(number).ok().map(u64::from),
            (Kind::Uint64 | Kind::Fixed64, Value::Decimal(number)) => {
                number.fit(None, 0)?.unscaled().and_then(|number| number.try_into().ok())
            }
            (Kind::Sint32, &Value::Int32(number)) => Some(zigzag(number.into())),
            (Kind::Sint64, &Value::Int64(number)) => Some(zigzag(number)),
            (Kind::Bool, &Value::Boolean(truth)) => Some(truth.into()),
            (Kind::Enum(_), &Value::Enum(position)) => {
                self.symbols.as_ref().and_then(|symbols| symbols.model.number(position)).map(|number| number as u64)
            }
            _ => return Err(CodecError::mismatch(name(), value)),
        };
        bits.ok_or_else(|| CodecError::new(format!("the value is out of range for {}", name())))
    }
}

pub(super) fn varint(input: &mut &[u8]) -> Result<u64, CodecError> {
    decode_varint(input).map_err(|_| CodecError::new("a varint is incomplete or too long"))
}

pub(super) fn take<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8], CodecError> {
    let taken = usize::try_from(length).ok().and_then(|length| input.split_off(..length));
    taken.ok_or_else(|| CodecError::new(format!("a value has {length} bytes, but only {} remain", input.len())))
}

pub(super) fn delimited<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], CodecError> {
    let length = varint(input)?;
    take(input, length)
}

fn string<'a>(input: &mut &'a [u8]) -> Result<&'a str, CodecError> {
    str::from_utf8(delimited(input)?).map_err(|_| CodecError::new("the string is not UTF-8"))
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |bits, &byte| bits << 8 | u64::from(byte))
}
