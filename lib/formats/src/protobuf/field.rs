//! A field or an extension, for which `prost-reflect` has two types without a public trait.

use std::borrow::Cow;
use std::collections::BTreeMap;

use prost_reflect::{Cardinality, DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, Value};
use prost_reflect::{MessageDescriptor, OneofDescriptor};
use prost_types::FieldDescriptorProto;

#[derive(Clone, Debug)]
pub(super) enum Field {
    Declared(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

macro_rules! delegate {
    ($($method:ident -> $result:ty),+ $(,)?) => {$(
        pub(super) fn $method(&self) -> $result {
            match self {
                Self::Declared(field) => field.$method(),
                Self::Extension(extension) => extension.$method(),
            }
        }
    )+};
}

impl Field {
    delegate! {
        name -> &str,
        full_name -> &str,
        path -> &[i32],
        number -> u32,
        kind -> Kind,
        cardinality -> Cardinality,
        is_group -> bool,
        is_map -> bool,
        default_value -> Value,
        options -> DynamicMessage,
        field_descriptor_proto -> &FieldDescriptorProto,
    }

    /// Its oneof, unless that only stands for `optional` in proto3.
    pub(super) fn oneof(&self) -> Option<OneofDescriptor> {
        match self {
            Self::Declared(field) => field.containing_oneof().filter(|oneof| !oneof.is_synthetic()),
            Self::Extension(_) => None,
        }
    }

    /// Its type, if that is a message, a group or the entry of a map.
    pub(super) fn message(&self) -> Option<MessageDescriptor> {
        self.kind().as_message().cloned()
    }

    /// A value of this field as a list: its elements, its entries in the order of their keys, or itself.
    pub(super) fn elements<'a>(&self, value: &'a Value) -> Cow<'a, [Value]> {
        match (value, self.message()) {
            (Value::List(elements), _) => Cow::Borrowed(elements),
            (Value::Map(map), Some(entry_type)) => {
                let entries = map.iter().collect::<BTreeMap<_, _>>().into_iter().map(|(key, value)| {
                    let mut entry = DynamicMessage::new(entry_type.clone());
                    entry.set_field_by_number(1, key.clone().into());
                    entry.set_field_by_number(2, value.clone());
                    Value::Message(entry)
                });
                Cow::Owned(entries.collect())
            }
            _ => Cow::Borrowed(std::slice::from_ref(value)),
        }
    }
}

/// The fields and extensions that are set in `message`, in the order of their numbers.
pub(super) fn present(message: &DynamicMessage) -> Vec<(Field, &Value)> {
    let declared = message.fields().map(|(field, value)| (Field::Declared(field), value));
    let extensions = message.extensions().map(|(extension, value)| (Field::Extension(extension), value));
    let mut fields: Vec<_> = declared.chain(extensions).collect();
    fields.sort_by_key(|(field, _)| field.number());
    fields
}

/// The keyword of a scalar type, or the full name of a message or an enum.
pub(super) fn type_name(kind: &Kind) -> &str {
    match kind {
        Kind::Double => "double",
        Kind::Float => "float",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Sint32 => "sint32",
        Kind::Sint64 => "sint64",
        Kind::Fixed32 => "fixed32",
        Kind::Fixed64 => "fixed64",
        Kind::Sfixed32 => "sfixed32",
        Kind::Sfixed64 => "sfixed64",
        Kind::Bool => "bool",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Message(message) => message.full_name(),
        Kind::Enum(enumeration) => enumeration.full_name(),
    }
}

/// `name` without underscores and with a capital after each: a field's default name in JSON.
pub(super) fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut letters = part.chars();
        result.extend(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters));
    }
    result
}
