//! From the binary encoding to JSON.
//!
//! A message may come in parts, and its fields in any order. So each message is first split into the occurrences of
//! its fields, which are then printed in the order of their numbers.

use std::collections::BTreeMap;

use prost::encoding::{WireType, decode_key};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::{self, Time, WellKnown};
use crate::DEPTH_MAX;
use crate::json::scalar::{self, Times};
use crate::json::{Printer, Sink, excerpt};
use crate::model::{self, CodecError, Value};
use crate::protobuf::codec::scalar::{Scalar, delimited, take, varint};
use crate::protobuf::edition::Features;
use crate::protobuf::field::camel_case;

type Printed = Result<(), CodecError>;

/// The most occurrences that are held at once while text goes to a sink. They take 48 MiB.
const STREAMED_OCCURRENCES_MAX: usize = 2 << 20;
/// The memory of a map's entry or a field mask's path while it is printed, in occurrences.
const ENTRY_COST: usize = 4;

/// Returns the text that `sink` has not received.
pub(super) fn print(message: &MessageDescriptor, payload: &[u8], sink: Option<Sink<'_>>) -> Result<String, CodecError> {
    let occurrences_left = if sink.is_some() { STREAMED_OCCURRENCES_MAX } else { usize::MAX };
    let mut walk = Walk { out: Printer::for_payload(payload, sink), depth: 0, occurrences_left };
    walk.message(message, &[payload])?;
    Ok(walk.out.finish())
}

/// One tag of a payload, with its value.
#[derive(Clone, Copy)]
struct Occurrence<'a> {
    number: u32,
    wire_type: WireType,
    /// For a group, its fields without the closing tag.
    bytes: &'a [u8],
}

/// The occurrences that count in one message, sorted by number and otherwise in their order.
struct Fields<'a>(Vec<Occurrence<'a>>);

impl<'a> Fields<'a> {
    fn split(message: &MessageDescriptor, parts: &[&'a [u8]], occurrences_max: usize) -> Result<Self, CodecError> {
        let mut occurrences = Vec::new();
        for mut input in parts.iter().copied() {
            while !input.is_empty() {
                if occurrences.len() == occurrences_max {
                    return Err(too_many_fields());
                }
                let (number, wire_type) = tag(&mut input)?;
                occurrences.push(Occurrence { number, wire_type, bytes: value(number, wire_type, &mut input, 0)? });
            }
        }

        Self::retain_effective(message, &mut occurrences);
        occurrences.sort_by_key(|occurrence| occurrence.number);
        Ok(Self(occurrences))
    }

    /// Drops unknown fields. Of a oneof, only the last branch counts, and only since another one was set.
    fn retain_effective(message: &MessageDescriptor, occurrences: &mut Vec<Occurrence<'a>>) {
        // The walk is backwards. A oneof's entry becomes `None` at the first occurrence of another branch.
        let mut last_branches = BTreeMap::new();
        occurrences.reverse();
        occurrences.retain(|&Occurrence { number, .. }| {
            let Some(field) = message.get_field(number) else { return false };
            let Some(oneof) = field.field_descriptor_proto().oneof_index else { return true };
            let last = last_branches.entry(oneof).or_insert(Some(number));
            *last = last.filter(|&last| last == number);
            last.is_some()
        });
        occurrences.reverse();
    }

    fn of(&self, number: u32) -> &[Occurrence<'a>] {
        let from = &self.0[self.0.partition_point(|occurrence| occurrence.number < number)..];
        &from[..from.partition_point(|occurrence| occurrence.number == number)]
    }

    fn scalar(&self, field: &FieldDescriptor) -> Result<Value, CodecError> {
        last_scalar(field, self.of(field.number()))
    }
}

struct Walk<'s> {
    out: Printer<'s>,
    depth: usize,
    /// How many more occurrences the open messages may hold.
    occurrences_left: usize,
}

impl Walk<'_> {
    fn message(&mut self, message: &MessageDescriptor, parts: &[&[u8]]) -> Printed {
        self.within(message, parts, |walk, fields| match WellKnown::of(message) {
            None => {
                walk.out.raw("{")?;
                walk.members(message, fields)?;
                walk.out.raw("}")
            }
            Some(WellKnown::Any) => walk.any(message, fields),
            Some(WellKnown::Time(time)) => walk.time(time, message, fields),
            Some(WellKnown::FieldMask) => walk.field_mask(message, fields),
            Some(WellKnown::Value) => match fields.0.first() {
                Some(set) => walk.field(&well_known::field(message, set.number), fields.of(set.number)),
                None => walk.out.raw("null"),
            },
            Some(WellKnown::Transparent) => walk.field(&well_known::field(message, 1), fields.of(1)),
        })
    }

    /// Calls `print` with the fields of a message, one level deeper.
    fn within(
        &mut self,
        message: &MessageDescriptor,
        parts: &[&[u8]],
        print: impl FnOnce(&mut Self, &Fields<'_>) -> Printed,
    ) -> Printed {
        if self.depth == DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.out.budget.spend(message.fields().len())?;
        let occurrences_left = self.occurrences_left;
        let fields = Fields::split(message, parts, occurrences_left)?;

        self.occurrences_left = occurrences_left.saturating_sub(fields.0.capacity());
        self.depth += 1;
        print(self, &fields)?;
        self.depth -= 1;
        self.occurrences_left = occurrences_left;
        Ok(())
    }

    /// Accounts for entries until the end of the open message.
    fn hold_entries(&mut self, count: usize) -> Printed {
        self.occurrences_left = self.occurrences_left.checked_sub(count * ENTRY_COST).ok_or_else(too_many_fields)?;
        Ok(())
    }

    fn members(&mut self, message: &MessageDescriptor, fields: &Fields<'_>) -> Printed {
        for field in message.fields() {
            let printed = match fields.of(field.number()) {
                [] if field.must_be_present() => Err(CodecError::new("the required field is missing")),
                [] if field.has_presence() => Ok(()),
                occurrences => self.out.key(field.json_name()).and_then(|()| self.field(&field, occurrences)),
            };
            printed.map_err(|error| error.in_field(excerpt(field.json_name())))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &FieldDescriptor, occurrences: &[Occurrence<'_>]) -> Printed {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => self.map(field, &entry, occurrences),
            _ if field.is_list() => self.list(field, occurrences),
            _ => self.single(field, occurrences),
        }
    }

    fn single(&mut self, field: &FieldDescriptor, occurrences: &[Occurrence<'_>]) -> Printed {
        let Kind::Message(message) = field.kind() else {
            return self.scalar(&field.kind(), &last_scalar(field, occurrences)?);
        };
        let parts: Result<Vec<_>, _> = occurrences.iter().map(|occurrence| contents(field, occurrence)).collect();
        self.message(&message, &parts?)
    }

    /// Numbers are accepted packed or not, whatever the schema says.
    fn list(&mut self, field: &FieldDescriptor, occurrences: &[Occurrence<'_>]) -> Printed {
        let element = Scalar::of(field);
        let mut index = 0;

        self.out.raw("[")?;
        for &(mut occurrence) in occurrences {
            if occurrence.wire_type == WireType::LengthDelimited && element.kind.wire_type() != occurrence.wire_type {
                let mut packed = delimited(&mut occurrence.bytes)?;
                while !packed.is_empty() {
                    self.out.element()?;
                    let value = element.read(&mut packed).map_err(|error| error.in_element(index))?;
                    self.scalar(&element.kind, &value)?;
                    index += 1;
                }
            } else {
                self.out.element()?;
                self.single(field, &[occurrence]).map_err(|error| error.in_element(index))?;
                index += 1;
            }
        }
        self.out.raw("]")
    }

    /// Of entries with the same key, the last counts.
    fn map(&mut self, field: &FieldDescriptor, entry: &MessageDescriptor, occurrences: &[Occurrence<'_>]) -> Printed {
        self.hold_entries(occurrences.len())?;

        let key_field = entry.map_entry_key_field();
        let value_field = entry.map_entry_value_field();
        let mut entries = BTreeMap::new();
        for occurrence in occurrences {
            let bytes = contents(field, occurrence)?;
            let key = Fields::split(entry, &[bytes], self.occurrences_left)?.scalar(&key_field)?;
            entries.insert(scalar::print(&model::Kind::Any, &key, Times::Numbers)?.text.into_owned(), bytes);
        }

        self.out.raw("{")?;
        for (key, bytes) in entries {
            self.out.key(&key)?;
            self.within(entry, &[bytes], |walk, fields| walk.single(&value_field, fields.of(value_field.number())))
                .map_err(|error| error.in_field(excerpt(&key)))?;
        }
        self.out.raw("}")
    }

    fn scalar(&mut self, kind: &Kind, value: &Value) -> Printed {
        match (kind, value) {
            (Kind::Enum(_), _) if well_known::has_null(kind) => self.out.raw("null"),
            (Kind::Enum(enumeration), &Value::Int32(number)) => match enumeration.get_value(number) {
                Some(symbol) => self.out.string(symbol.name()),
                None => self.out.scalar(value),
            },
            (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, Value::Int64(number)) => self.out.string(&number.to_string()),
            (_, Value::Decimal(unsigned)) => self.out.string(&unsigned.to_string()),
            _ => self.out.scalar(value),
        }
    }

    fn any(&mut self, any: &MessageDescriptor, fields: &Fields<'_>) -> Printed {
        let url_field = well_known::field(any, 1);
        let payload_field = well_known::field(any, 2);
        let payload = match fields.of(2).last() {
            Some(occurrence) => contents(&payload_field, occurrence)?,
            None => &[],
        };
        let Value::String(url) = fields.scalar(&url_field)? else { unreachable!("the fields of Any were checked") };
        if url.is_empty() && payload.is_empty() {
            return self.out.raw("{}");
        }

        let message = well_known::packed_type(any, &url)?;
        self.out.raw("{")?;
        self.out.key("@type")?;
        self.out.string(&url)?;
        if WellKnown::of(&message).is_some() {
            self.out.key("value")?;
            self.message(&message, &[payload]).map_err(|error| error.in_field("value"))?;
        } else {
            self.within(&message, &[payload], |walk, fields| walk.members(&message, fields))?;
        }
        self.out.raw("}")
    }

    fn time(&mut self, time: Time, message: &MessageDescriptor, fields: &Fields<'_>) -> Printed {
        let [seconds, nanos] = [1, 2].map(|number| fields.scalar(&well_known::field(message, number)));
        let Value::Int64(seconds) = seconds? else { unreachable!("the fields of a time were checked") };
        let Value::Int32(nanos) = nanos? else { unreachable!("the fields of a time were checked") };

        let out_of_range = || CodecError::new(format!("{seconds} s and {nanos} ns are not a valid {}", message.name()));
        self.out.string(&time.print(seconds, nanos).ok_or_else(out_of_range)?)
    }

    fn field_mask(&mut self, message: &MessageDescriptor, fields: &Fields<'_>) -> Printed {
        self.hold_entries(fields.of(1).len())?;

        let field = well_known::field(message, 1);
        let mut paths = Vec::new();
        let unprintable = || CodecError::new("a path of the field mask has no JSON form");
        for occurrence in fields.of(1) {
            let path = str::from_utf8(contents(&field, occurrence)?).map_err(|_| unprintable())?;
            let camel = camel_case(path);
            // A reader must get the same path back.
            if well_known::snake_case(&camel) != path || path.contains(',') {
                return Err(unprintable());
            }
            paths.push(camel);
        }
        self.out.string(&paths.join(","))
    }
}

fn last_scalar(field: &FieldDescriptor, occurrences: &[Occurrence<'_>]) -> Result<Value, CodecError> {
    let scalar = Scalar::of(field);
    occurrences.iter().try_fold(scalar.zero(), |_, &(mut occurrence)| {
        if occurrence.wire_type != scalar.kind.wire_type() {
            return Err(wrong_wire_type(&occurrence));
        }
        scalar.read(&mut occurrence.bytes)
    })
}

/// The bytes of a message, a group or a string.
fn contents<'a>(field: &FieldDescriptor, occurrence: &Occurrence<'a>) -> Result<&'a [u8], CodecError> {
    match (field.is_delimited(), occurrence.wire_type) {
        (true, WireType::StartGroup) => Ok(occurrence.bytes),
        (false, WireType::LengthDelimited) => delimited(&mut { occurrence.bytes }),
        _ => Err(wrong_wire_type(occurrence)),
    }
}

fn too_many_fields() -> CodecError {
    CodecError::new("the message has too many fields and elements for the memory limit")
}

fn wrong_wire_type(occurrence: &Occurrence<'_>) -> CodecError {
    CodecError::new(format!("field {} has the wrong wire type {}", occurrence.number, occurrence.wire_type as u8))
}

fn tag(input: &mut &[u8]) -> Result<(u32, WireType), CodecError> {
    decode_key(input).map_err(|_| CodecError::new("the tag of a field is incomplete or invalid"))
}

/// Splits off the value that follows a tag.
fn value<'a>(number: u32, wire_type: WireType, input: &mut &'a [u8], depth: usize) -> Result<&'a [u8], CodecError> {
    let start = *input;
    match wire_type {
        WireType::Varint => _ = varint(input)?,
        WireType::ThirtyTwoBit => _ = take(input, 4)?,
        WireType::SixtyFourBit => _ = take(input, 8)?,
        WireType::LengthDelimited => _ = delimited(input)?,
        WireType::StartGroup if depth == DEPTH_MAX => return Err(CodecError::too_deep()),
        WireType::StartGroup => loop {
            let fields = &start[..start.len() - input.len()];
            match tag(input)? {
                (end, WireType::EndGroup) if end == number => return Ok(fields),
                (number, wire_type) => value(number, wire_type, input, depth + 1)?,
            };
        },
        WireType::EndGroup => return Err(CodecError::new(format!("group {number} ends without having started"))),
    }
    Ok(&start[..start.len() - input.len()])
}
