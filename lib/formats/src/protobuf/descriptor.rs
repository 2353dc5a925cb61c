//! The serialized form of a schema: a `FileDescriptorProto` in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_key, encode_varint, skip_field};
use prost::{DecodeError, Message};
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use prost_types::FileDescriptorProto;

use super::edition::{self, Edition};
use super::field::{self, Field};
use super::invalid;
use super::source::{Import, ImportKind};
use crate::SchemaError;

/// The name in a serialized schema. A schema has none of its own, and clients replace it with that of the reference.
const FILE_NAME: &str = "default";

/// Whether `input` is meant as a descriptor: text has a `;` or a `{`, unless it is all comment.
pub(super) fn is_base64(input: &str) -> bool {
    let input = input.trim();
    !input.starts_with('/') && input.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte))
}

/// Returns the descriptor, and the encoding of its declarations: all but its name, imports and source locations.
pub(super) fn decode(input: &str) -> Result<(FileDescriptorProto, Vec<u8>, Option<Edition>), SchemaError> {
    let encoded: String = input.split_whitespace().collect();
    let (bytes, edition) = edition::lower_descriptor(STANDARD.decode(encoded).map_err(not_a_descriptor)?)?;
    let mut imports = Vec::new();
    let mut declarations = Vec::new();
    let mut rest = bytes.as_slice();
    while !rest.is_empty() {
        let (number, field) = next_field(&mut rest).map_err(not_a_descriptor)?;
        match number {
            1 | 9 => {}
            3 | 10 | 11 => imports.extend(field),
            2 | 4..=8 | 12 => declarations.extend(field),
            _ => return Err(not_a_descriptor(format!("unknown field {number}"))),
        }
    }
    let mut proto = FileDescriptorProto::decode(declarations.as_slice()).map_err(not_a_descriptor)?;
    proto.merge(imports.as_slice()).map_err(not_a_descriptor)?;
    Ok((proto, declarations, edition))
}

pub(super) fn next_field<'a>(rest: &mut &'a [u8]) -> Result<(u32, &'a [u8]), DecodeError> {
    let start = *rest;
    let (number, wire_type) = decode_key(rest)?;
    skip_field(wire_type, number, rest, DecodeContext::default())?;
    Ok((number, &start[..start.len() - rest.len()]))
}

pub(super) fn not_a_descriptor(reason: impl std::fmt::Display) -> SchemaError {
    invalid("", format!("the schema is neither .proto text nor a FileDescriptorProto in base64: {reason}"))
}

/// The descriptor of `file` as a message, with its custom options.
pub(super) fn reflect(file: &FileDescriptor) -> Result<DynamicMessage, SchemaError> {
    // Custom options are known only to the file's own pool, which then has `descriptor.proto` too.
    let own = file.parent_pool().get_message_by_name("google.protobuf.FileDescriptorProto");
    let descriptor = own.unwrap_or_else(|| FileDescriptorProto::default().descriptor());
    DynamicMessage::decode(descriptor, file.encode_to_vec().as_slice()).map_err(not_a_descriptor)
}

pub(super) fn serialize(file: &FileDescriptor, imports: &[Import], edition: Option<Edition>) -> String {
    let mut proto = reflect(file).expect("text within the limits on nesting has a descriptor that can be decoded");
    let indexes = |kind| {
        let of_kind = imports.iter().zip(0..).filter(|(import, _)| import.kind == kind);
        Value::List(of_kind.map(|(_, index)| Value::I32(index)).collect())
    };
    let names = imports.iter().map(|import| Value::String(import.name.clone()));
    proto.set_field_by_name("name", Value::String(FILE_NAME.to_owned()));
    proto.set_field_by_name("dependency", Value::List(names.collect()));
    proto.set_field_by_name("public_dependency", indexes(ImportKind::Public));
    proto.set_field_by_name("weak_dependency", indexes(ImportKind::Weak));
    let encoded = encode(&proto);
    STANDARD.encode(match edition {
        Some(edition) => edition::restore_descriptor(&encoded, edition),
        None => encoded,
    })
}

/// Encodes like the library, except that maps are in the order of their keys and not of a hash table.
fn encode(message: &DynamicMessage) -> Vec<u8> {
    let mut out = Vec::new();
    for (field, value) in field::present(message) {
        if field.kind().as_message().is_none() {
            let mut alone = DynamicMessage::new(message.descriptor());
            match &field {
                Field::Declared(field) => alone.set_field(field, value.clone()),
                Field::Extension(extension) => alone.set_extension(extension, value.clone()),
            }
            out.extend(alone.encode_to_vec());
            continue;
        }
        for nested in field.elements(value).iter().filter_map(Value::as_message).map(encode) {
            if field.is_group() {
                encode_key(field.number(), WireType::StartGroup, &mut out);
                out.extend(nested);
                encode_key(field.number(), WireType::EndGroup, &mut out);
            } else {
                encode_key(field.number(), WireType::LengthDelimited, &mut out);
                encode_varint(nested.len() as u64, &mut out);
                out.extend(nested);
            }
        }
    }
    out
}
