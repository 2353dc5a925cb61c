//! Prints options from their values, so that every spelling of one gives the same text.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, DescriptorPool, DynamicMessage, EnumDescriptor, Kind, ReflectMessage, Value};

use super::edition::FEATURES_FILE;
use super::field::{self, Field};
use super::invalid;
use super::writer::{Section, Writer, quote};
use crate::SchemaError;

/// One option, with its name as it is printed.
pub(super) struct Setting {
    name: String,
    value: Literal,
}

enum Literal {
    Scalar(String),
    Message(DynamicMessage),
}

impl Setting {
    /// An option that descriptors keep elsewhere: `default` or `json_name`.
    pub(super) fn pseudo(name: &str, value: String) -> Self {
        Self { name: name.to_owned(), value: Literal::Scalar(value) }
    }

    fn write(&self, out: &mut Writer, owner: &str) -> Result<(), SchemaError> {
        out.write(&format!("{} = ", self.name));
        match &self.value {
            Literal::Scalar(text) => out.write(text),
            Literal::Message(message) => write_message(out, message, owner)?,
        }
        Ok(())
    }
}

/// Names the options of one file.
pub(super) struct OptionNames {
    /// What a relative name could find in an inner scope before it reaches the outermost one.
    inner: BTreeSet<String>,
}

impl OptionNames {
    pub(super) fn new(pool: &DescriptorPool) -> Self {
        let mut inner = BTreeSet::new();
        let mut add = |name: &str| inner.extend(name.split('.').skip(1).map(str::to_owned));
        if pool.all_extensions().len() > 0 {
            for file in pool.files() {
                add(file.package_name());
            }
            for message in pool.all_messages() {
                add(message.full_name());
            }
            for enumeration in pool.all_enums() {
                add(enumeration.full_name());
            }
            for extension in pool.all_extensions() {
                add(extension.full_name());
            }
            for service in pool.services() {
                add(service.full_name());
            }
        }
        Self { inner }
    }

    /// The options of the declaration `owner` in the order of their numbers, a repeated one once for each element.
    pub(super) fn settings(&self, options: &DynamicMessage, owner: &str) -> Result<Vec<Setting>, SchemaError> {
        let mut settings = Vec::new();
        for (field, value) in known_fields(options, owner)? {
            let name = self.name(&field);
            settings.extend(field.elements(value).iter().map(|element| {
                let value = match element {
                    Value::Message(message) => Literal::Message(message.clone()),
                    // `protox` takes `inf` in a default or a message, but not as the value of an option.
                    Value::F32(_) | Value::F64(_) => {
                        Literal::Scalar(scalar(&field.kind(), element).replace("inf", "1e999"))
                    }
                    _ => Literal::Scalar(scalar(&field.kind(), element)),
                };
                Setting { name: name.clone(), value }
            }));
        }
        Ok(settings)
    }

    fn name(&self, field: &Field) -> String {
        let Field::Extension(extension) = field else { return field.name().to_owned() };
        if extension.parent_file().name() == FEATURES_FILE {
            return "features".to_owned();
        }
        let name = extension.full_name();
        let is_shadowed = name.split('.').next().is_some_and(|first| self.inner.contains(first));
        format!("({}{name})", if is_shadowed { "." } else { "" })
    }
}

/// Writes a statement for each option.
pub(super) fn write_statements(out: &mut Writer, settings: &[Setting], owner: &str) -> Result<(), SchemaError> {
    for setting in settings {
        out.statement(Section::Options, "option ");
        setting.write(out, owner)?;
        out.write(";");
    }
    Ok(())
}

/// Writes the options of a field, an enum value or a range.
pub(super) fn write_bracketed(out: &mut Writer, settings: &[Setting], owner: &str) -> Result<(), SchemaError> {
    match settings {
        [] => {}
        [setting] => {
            out.write(" [");
            setting.write(out, owner)?;
            out.write("]");
        }
        _ => out.list([" [", "]"], settings, |out, setting| setting.write(out, owner))?,
    }
    Ok(())
}

fn known_fields<'a>(message: &'a DynamicMessage, owner: &str) -> Result<Vec<(Field, &'a Value)>, SchemaError> {
    let Some(unknown) = message.unknown_fields().next() else { return Ok(field::present(message)) };
    let number = unknown.number();
    let descriptor = message.descriptor();
    Err(invalid(
        owner,
        format!("an option sets field {number} of {}, which no import declares", descriptor.full_name()),
    ))
}

/// Writes a message in the text format. A repeated message repeats its name, since protobufjs reads no list of them.
fn write_message(out: &mut Writer, message: &DynamicMessage, owner: &str) -> Result<(), SchemaError> {
    let fields = known_fields(message, owner)?;
    let fields: Vec<_> = fields.iter().map(|(field, value)| (field, field.elements(value))).collect();
    let lines = fields.iter().flat_map(|(field, elements)| {
        let per_line = if field.message().is_some() { 1 } else { elements.len().max(1) };
        elements.chunks(per_line).map(move |elements| (*field, elements))
    });

    out.list(["{", "}"], lines, |out, (field, elements)| {
        out.write(&match (field, field.message()) {
            (Field::Extension(extension), _) => format!("[{}]: ", extension.full_name()),
            (Field::Declared(_), Some(group)) if field.is_group() => format!("{}: ", group.name()),
            (Field::Declared(_), _) => format!("{}: ", field.name()),
        });

        let write_scalar = |out: &mut Writer, element| {
            out.write(&scalar(&field.kind(), element));
            Ok(())
        };
        match elements {
            [Value::Message(message)] => write_message(out, message, owner),
            [element] if field.cardinality() != Cardinality::Repeated => write_scalar(out, element),
            _ => out.list(["[", "]"], elements, write_scalar),
        }
    })
}

/// The literal of a value that is not a message.
pub(super) fn scalar(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(value) => quote(value.as_bytes()),
        Value::Bytes(value) => quote(value),
        Value::EnumNumber(number) => {
            kind.as_enum().and_then(|enumeration| value_name(enumeration, *number)).unwrap_or(number.to_string())
        }
        Value::Message(_) | Value::List(_) | Value::Map(_) => {
            unreachable!("callers pass the elements of scalar fields")
        }
    }
}

/// The first name of a number. The library's choice among aliases depends on the order of the other values.
fn value_name(enumeration: &EnumDescriptor, number: i32) -> Option<String> {
    let proto = enumeration.enum_descriptor_proto();
    if proto.options.as_ref().is_some_and(|options| options.allow_alias()) {
        return proto.value.iter().find(|value| value.number() == number).map(|value| value.name().to_owned());
    }
    enumeration.get_value(number).map(|value| value.name().to_owned())
}
