//! The binary encoding of one message of a schema.
//!
//! A message is a struct, a oneof an optional union in the place of its first field, and a field with presence is
//! optional. Unknown fields and extensions are skipped. A known field with the wrong wire type is an error.

mod decode;
mod encode;
mod json;
mod logical;
mod plan;
mod scalar;

use prost_reflect::prost_types::field_descriptor_proto::Type as FieldType;
use prost_reflect::{FieldDescriptor, MessageDescriptor};

pub(crate) use self::json::JsonMapping;
use self::logical::Logical;
use super::{Schema, qualify};
use crate::avro::FieldAliases;
use crate::model::{self, Codec, CodecError, Value};

/// Converts between the payloads of one message and values.
#[derive(Debug)]
pub struct MessageCodec {
    schema: model::Schema,
    /// By the index of their struct. The first is that of the payload.
    messages: Vec<plan::Message>,
}

impl Schema {
    /// The codec of the message at these indexes: that of a top-level message, then those of nested ones.
    pub fn codec(&self, indexes: &[usize]) -> Result<MessageCodec, CodecError> {
        self.codec_with(indexes, Logical::Timestamp)
    }

    /// Like [`codec`](Self::codec), but it rejects a timestamp that it would cut to milliseconds.
    pub(crate) fn strict_codec(&self, indexes: &[usize]) -> Result<MessageCodec, CodecError> {
        self.codec_with(indexes, Logical::WholeTimestamp)
    }

    /// Like [`codec`](Self::codec), but a timestamp is a string in ISO 8601, which keeps its nanoseconds. Its
    /// type has the name `google.protobuf.Timestamp`.
    pub fn exact_codec(&self, indexes: &[usize]) -> Result<MessageCodec, CodecError> {
        self.codec_with(indexes, Logical::TimestampText)
    }

    fn codec_with(&self, indexes: &[usize], timestamp: Logical) -> Result<MessageCodec, CodecError> {
        let (schema, messages) = plan::compile(&self.message(indexes)?, timestamp);
        Ok(MessageCodec { schema, messages })
    }

    /// The full name of the message at these indexes.
    pub fn message_name(&self, indexes: &[usize]) -> Option<String> {
        Some(self.message(indexes).ok()?.full_name().to_owned())
    }

    /// The indexes of the message with this name, which may lack the package.
    pub fn message_indexes(&self, name: &str) -> Result<Vec<usize>, CodecError> {
        let is_own = |message: &MessageDescriptor| message.parent_file() == self.file;
        let find = |name: &str| self.file.parent_pool().get_message_by_name(name).filter(is_own);
        let message = find(name).or_else(|| find(&qualify(self.file.package_name(), name)));
        let message = message.ok_or_else(|| CodecError::new(format!("the schema has no message {name:?}")))?;
        Ok(message.path().chunks(2).map(|step| step[1] as usize).collect())
    }

    /// The fields that have another name in another version, by their numbers. One without a name is missing there.
    pub fn field_aliases(&self, other: &Self, is_other_older: bool) -> FieldAliases {
        let mut aliases = FieldAliases::new();
        for message in self.file.parent_pool().all_messages() {
            let Some(counterpart) = other.file.parent_pool().get_message_by_name(message.full_name()) else { continue };
            let (older, newer) = if is_other_older { (&counterpart, &message) } else { (&message, &counterpart) };
            let is_renumbered = is_renumbered(older, newer);

            for field in message.fields() {
                let same =
                    counterpart.get_field(field.number()).filter(|same| widened_type(same) == widened_type(&field));
                let namesake = counterpart.get_field_by_name(field.name());
                let goes_by_name = match (&same, namesake) {
                    (_, Some(namesake)) if is_renumbered || namesake.number() == field.number() => true,
                    (Some(same), _) => is_renumbered && message.get_field_by_name(same.name()).is_some(),
                    // A field that has only changed its number is still found, unless the other one is known here.
                    (None, namesake) => namesake.is_none_or(|namesake| message.get_field(namesake.number()).is_none()),
                };

                if !goes_by_name {
                    let names = Vec::from_iter(same.map(|same| same.name().to_owned()));
                    aliases.entry(message.full_name().to_owned()).or_default().insert(field.name().to_owned(), names);
                }
            }
        }
        aliases
    }

    /// Indexes count the entry types of maps, as a descriptor does. Confluent's Java serializer leaves them out if its
    /// schema says `map<K, V>`. No record is a map's entry, so indexes that lead to one are counted in that way.
    fn message(&self, indexes: &[usize]) -> Result<MessageDescriptor, CodecError> {
        let find = |counts: fn(&MessageDescriptor) -> bool| {
            let (&first, nested) = indexes.split_first()?;
            let top = self.file.messages().nth(first)?;
            nested.iter().try_fold(top, |parent, &index| parent.child_messages().filter(counts).nth(index))
        };
        let is_declared = |message: &MessageDescriptor| !message.is_map_entry();
        let message = find(|_| true).filter(is_declared).or_else(|| find(is_declared));
        message.ok_or_else(|| CodecError::new(format!("the schema has no message at {indexes:?}")))
    }
}

/// Whether a converter has numbered the fields anew after a column was dropped or inserted, so that only their names
/// count. A single field with a higher number is taken for a name that was used again.
fn is_renumbered(older: &MessageDescriptor, newer: &MessageDescriptor) -> bool {
    let is_dense =
        |message: &MessageDescriptor| message.fields().zip(1..).all(|(field, number)| field.number() == number);
    let numbers: Vec<_> = older
        .fields()
        .filter_map(|field| Some((field.number(), newer.get_field_by_name(field.name())?.number())))
        .collect();

    let keeps_order = numbers.is_sorted_by_key(|(_, new)| new);
    let has_lowered = numbers.iter().any(|(old, new)| new < old);
    let raised = numbers.iter().filter(|(old, new)| new > old).count();
    is_dense(older) && is_dense(newer) && keeps_order && (has_lowered || raised > 1)
}

impl Codec for MessageCodec {
    fn schema(&self) -> &model::Schema {
        &self.schema
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        decode::read::<true>(&self.messages, payload)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        encode::encode(&self.messages, value, out)
    }

    /// Only an invalid payload is decoded: that gives the error's place, and forgives a branch that another replaces.
    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        /// A decoded value can take hundreds of times the memory of its payload.
        const DECODED_BYTES_MAX: usize = 64 << 10;

        match decode::read::<false>(&self.messages, payload) {
            Err(_) if payload.len() <= DECODED_BYTES_MAX => self.decode(payload).map(drop),
            outcome => outcome.map(drop),
        }
    }
}

/// A field's type. Integers of variable length that have the same encoding have one type.
fn widened_type(field: &FieldDescriptor) -> FieldType {
    match field.field_descriptor_proto().r#type() {
        FieldType::Int32 | FieldType::Uint32 | FieldType::Uint64 => FieldType::Int64,
        FieldType::Sint32 => FieldType::Sint64,
        other => other,
    }
}

#[cfg(test)]
mod tests;
