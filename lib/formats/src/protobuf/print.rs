//! Prints a linked file as `.proto` text, in the layout of the examples in Confluent's documentation.

use prost_reflect::{Cardinality, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FileDescriptor, Kind, Syntax};
use prost_reflect::{MessageDescriptor, MethodDescriptor, OneofDescriptor, ServiceDescriptor, Value};

use super::field::{Field, camel_case, type_name};
use super::layout::{Item, Scope};
use super::options::{self, OptionNames, Setting};
use super::source::{ImportKind, Source};
use super::text::BadOctal;
use super::writer::{Section, Writer, quote};
use super::{descriptor, invalid, text};
use crate::SchemaError;

/// The highest number of a field.
const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;
/// What `max` stands for in the ranges of a message with `message_set_wire_format`.
const MESSAGE_SET_NUMBER_MAX: i64 = i32::MAX as i64 - 1;
// The numbers of two fields in `descriptor.proto`.
const MESSAGE_EXTENSION_RANGES: i32 = 5;
const RANGE_OPTIONS: u32 = 3;
const BODY: [&str; 2] = [" {", "}"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Canonical,
    Normalized,
}

type Printed = Result<(), SchemaError>;

/// Fails if the text, which may be longer and deeper than the source, is beyond the limits for reading it again.
pub(super) fn print(file: &FileDescriptor, source: &Source, form: Form) -> Result<String, SchemaError> {
    let pool = file.parent_pool();
    let has_range_options = pool
        .all_messages()
        .any(|message| message.descriptor_proto().extension_range.iter().any(|range| range.options.is_some()));
    let reflected = has_range_options.then(|| descriptor::reflect(file)).transpose()?;
    let printer = Printer { source, form, syntax: file.syntax(), names: OptionNames::new(pool), reflected };
    let mut out = Writer::default();
    printer.file(&mut out, file)?;
    let printed = out.finish();
    text::screen(&printed, BadOctal::Rejected)
        .map_err(|error| invalid("", format!("{} when it is printed", error.message)))?;
    Ok(printed)
}

struct Printer<'a> {
    source: &'a Source,
    form: Form,
    syntax: Syntax,
    names: OptionNames,
    /// The file's descriptor as a message, if it may have options on extension ranges.
    reflected: Option<DynamicMessage>,
}

impl Printer<'_> {
    fn file(&self, out: &mut Writer, file: &FileDescriptor) -> Printed {
        self.header(out, file.package_name());
        self.option_statements(out, &file.options(), file.package_name())?;
        let messages = file.messages().collect();
        let extensions = file.extensions().collect();
        let scope = Scope { name: file.package_name(), fields: Vec::new(), messages, extensions };
        self.scope(out, scope, file.enums().collect())?;

        let services = self.sorted(file.services().collect(), |service| service.name().to_owned());
        for service in &services {
            self.service(out, service)?;
        }
        Ok(())
    }

    fn header(&self, out: &mut Writer, package: &str) {
        let syntax = if self.syntax == Syntax::Proto3 { "proto3" } else { "proto2" };
        let (keyword, value) = self.source.edition.map_or(("syntax", syntax), |edition| ("edition", edition.name));
        out.statement(Section::Header, &format!("{keyword} = \"{value}\";"));
        if !package.is_empty() {
            out.statement(Section::Header, &format!("package {package};"));
        }
        for import in self.sorted(self.source.imports.iter().collect(), |import| *import) {
            let modifier = match import.kind {
                ImportKind::Plain => "",
                ImportKind::Public => "public ",
                ImportKind::Weak => "weak ",
            };
            out.statement(Section::Imports, &format!("import {modifier}{};", quote(import.name.as_bytes())));
        }
    }

    fn scope(&self, out: &mut Writer, scope: Scope<'_>, enums: Vec<EnumDescriptor>) -> Printed {
        let (items, extends) = scope.arrange(self.source, self.form)?;
        for item in &items {
            self.item(out, item)?;
        }

        let enums = self.sorted(enums, |enumeration| enumeration.name().to_owned());
        for enumeration in &enums {
            self.enumeration(out, enumeration)?;
        }

        for item in &extends {
            self.item(out, item)?;
        }
        Ok(())
    }

    fn item(&self, out: &mut Writer, item: &Item) -> Printed {
        match item {
            Item::Field(field) => self.field(out, field),
            Item::Map(field, entry) => {
                let key = self.field_type(&Field::Declared(entry.map_entry_key_field()));
                let value = self.field_type(&Field::Declared(entry.map_entry_value_field()));
                self.declaration(out, field, &format!("map<{key}, {value}> {}", field.name()))
            }
            Item::Oneof(oneof, fields) => self.oneof(out, oneof, fields),
            Item::Message(message) => {
                out.statement(Section::Types, &format!("message {}", message.name()));
                self.message_body(out, message)
            }
            Item::Extend(extensions) => self.extend(out, extensions),
        }
    }

    fn message_body(&self, out: &mut Writer, message: &MessageDescriptor) -> Printed {
        let proto = message.descriptor_proto();
        let reserved = proto.reserved_range.iter().map(|range| (range.start().into(), i64::from(range.end()) - 1));
        let fields = proto.field.iter().filter_map(|field| message.get_field(field.number() as u32));
        let scope = Scope {
            name: message.full_name(),
            fields: fields.map(Field::Declared).collect(),
            messages: message.child_messages().collect(),
            extensions: message.child_extensions().collect(),
        };
        out.block(BODY, |out| {
            self.reserved(out, reserved.collect(), &proto.reserved_name, number_max(message));
            self.option_statements(out, &message.options(), message.full_name())?;
            self.scope(out, scope, message.child_enums().collect())?;
            self.extension_ranges(out, message)
        })
    }

    fn field(&self, out: &mut Writer, field: &Field) -> Printed {
        let label = match field.cardinality() {
            Cardinality::Repeated => "repeated ",
            Cardinality::Required => "required ",
            Cardinality::Optional if field.oneof().is_some() || self.source.edition.is_some() => "",
            Cardinality::Optional if self.syntax == Syntax::Proto2 => "optional ",
            Cardinality::Optional if field.field_descriptor_proto().proto3_optional() => "optional ",
            Cardinality::Optional => "",
        };
        let head = match field.message().filter(|_| field.is_group()) {
            Some(group) => format!("{label}group {}", group.name()),
            None => format!("{label}{} {}", self.field_type(field), field.name()),
        };
        self.declaration(out, field, &head)
    }

    /// Prints `head`, which ends with the name of `field`, and all that follows it.
    fn declaration(&self, out: &mut Writer, field: &Field, head: &str) -> Printed {
        let proto = field.field_descriptor_proto();
        let mut settings = Vec::new();
        if let Some(default) = &proto.default_value {
            let literal = match field.kind() {
                Kind::Enum(_) => default.clone(),
                kind => options::scalar(&kind, &field.default_value()),
            };
            settings.push(Setting::pseudo("default", literal));
        }
        // `protoc` sets it in every descriptor.
        if proto.json_name() != camel_case(field.name()) {
            settings.push(Setting::pseudo("json_name", quote(proto.json_name().as_bytes())));
        }
        if proto.options.is_some() {
            settings.extend(self.names.settings(&field.options(), field.full_name())?);
        }

        out.statement(Section::Fields, &format!("{head} = {}", field.number()));
        options::write_bracketed(out, &settings, field.full_name())?;
        match field.message().filter(|_| field.is_group()) {
            Some(group) => self.message_body(out, &group)?,
            None => out.write(";"),
        }
        Ok(())
    }

    fn oneof(&self, out: &mut Writer, oneof: &OneofDescriptor, fields: &[Field]) -> Printed {
        out.statement(Section::Oneofs, &format!("oneof {}", oneof.name()));
        out.block(BODY, |out| {
            self.option_statements(out, &oneof.options(), oneof.full_name())?;
            for field in fields {
                self.field(out, field)?;
            }
            Ok(())
        })
    }

    fn extend(&self, out: &mut Writer, extensions: &[ExtensionDescriptor]) -> Printed {
        let first = &extensions[0];
        let written = self.source.field(first.path()).map(|field| field.extendee());
        let extendee = self.reference(written, first.containing_message().full_name());
        out.statement(Section::Extends, &format!("extend {extendee}"));
        out.block(BODY, |out| {
            for field in extensions {
                self.field(out, &Field::Extension(field.clone()))?;
            }
            Ok(())
        })
    }

    fn extension_ranges(&self, out: &mut Writer, message: &MessageDescriptor) -> Printed {
        let owner = message.full_name();
        let mut bare = Vec::new();
        let mut with_options = Vec::new();
        for (index, range) in message.descriptor_proto().extension_range.iter().enumerate() {
            let bounds = (range.start().into(), i64::from(range.end()) - 1);
            let options = self.range_options(message, index).map(|options| self.names.settings(options, owner));
            match options.transpose()?.filter(|settings| !settings.is_empty()) {
                Some(settings) => with_options.push((bounds, settings)),
                None => bare.push(bounds),
            }
        }

        for range in self.merged(bare) {
            out.statement(Section::ExtensionRanges, &format!("extensions {};", range_text(range, number_max(message))));
        }
        for ((first, last), settings) in self.sorted(with_options, |(bounds, _)| *bounds) {
            // `protox` takes no options after a single number, and a message set's highest number only as `max`.
            let is_message_set_max = last == number_max(message) && last > FIELD_NUMBER_MAX;
            let last = if is_message_set_max { "max".to_owned() } else { last.to_string() };
            out.statement(Section::ExtensionRanges, &format!("extensions {first} to {last}"));
            options::write_bracketed(out, &settings, owner)?;
            out.write(";");
        }
        Ok(())
    }

    /// The options of an extension range, for which the library has no accessor.
    fn range_options(&self, message: &MessageDescriptor, index: usize) -> Option<&DynamicMessage> {
        fn child(parent: &DynamicMessage, number: u32) -> Option<&Value> {
            parent.fields().find(|(field, _)| field.number() == number).map(|(_, value)| value)
        }
        let path = [message.path(), &[MESSAGE_EXTENSION_RANGES, index as i32]].concat();
        let range = path.chunks(2).try_fold(self.reflected.as_ref()?, |parent, step| {
            child(parent, step[0] as u32)?.as_list()?.get(step[1] as usize)?.as_message()
        })?;
        child(range, RANGE_OPTIONS)?.as_message()
    }

    fn enumeration(&self, out: &mut Writer, enumeration: &EnumDescriptor) -> Printed {
        let proto = enumeration.enum_descriptor_proto();
        let reserved = proto.reserved_range.iter().map(|range| (range.start().into(), range.end().into()));
        let values = proto.value.iter().filter_map(|value| enumeration.get_value_by_name(value.name())).zip(0..);
        // The first value is the default. Aliases keep their order, since JSON uses the first.
        let values = self.sorted(values.collect(), |(value, index)| (*index > 0, value.number()));
        out.statement(Section::Types, &format!("enum {}", enumeration.name()));
        out.block(BODY, |out| {
            self.reserved(out, reserved.collect(), &proto.reserved_name, i32::MAX.into());
            self.option_statements(out, &enumeration.options(), enumeration.full_name())?;
            for (value, _) in &values {
                let settings = self.names.settings(&value.options(), value.full_name())?;
                out.statement(Section::Fields, &format!("{} = {}", value.name(), value.number()));
                options::write_bracketed(out, &settings, value.full_name())?;
                out.write(";");
            }
            Ok(())
        })
    }

    fn service(&self, out: &mut Writer, service: &ServiceDescriptor) -> Printed {
        out.statement(Section::Services, &format!("service {}", service.name()));
        out.block(BODY, |out| {
            self.option_statements(out, &service.options(), service.full_name())?;
            let methods = self.sorted(service.methods().collect(), |method| method.name().to_owned());
            for method in &methods {
                self.method(out, method)?;
            }
            Ok(())
        })
    }

    fn method(&self, out: &mut Writer, method: &MethodDescriptor) -> Printed {
        let written = self.source.method(method.path());
        let side = |is_stream: bool, written: Option<&str>, message: MessageDescriptor| {
            format!("({}{})", if is_stream { "stream " } else { "" }, self.reference(written, message.full_name()))
        };
        let input = side(method.is_client_streaming(), written.map(|method| method.input_type()), method.input());
        let output = side(method.is_server_streaming(), written.map(|method| method.output_type()), method.output());
        out.statement(Section::Fields, &format!("rpc {} {input} returns {output}", method.name()));
        let settings = self.names.settings(&method.options(), method.full_name())?;
        if settings.is_empty() {
            out.write(";");
            return Ok(());
        }
        out.block(BODY, |out| options::write_statements(out, &settings, method.full_name()))
    }

    fn reserved(&self, out: &mut Writer, ranges: Vec<(i64, i64)>, names: &[String], max: i64) {
        for range in self.merged(ranges) {
            out.statement(Section::Reserved, &format!("reserved {};", range_text(range, max)));
        }
        let mut names = self.sorted(names.iter().collect(), |name| *name);
        names.dedup();
        for name in names {
            let is_identifier =
                name.starts_with(|first: char| !first.is_ascii_digit()) && name.chars().all(text::is_word_char);
            let name =
                if self.source.edition.is_some() && is_identifier { name.clone() } else { quote(name.as_bytes()) };
            out.statement(Section::Reserved, &format!("reserved {name};"));
        }
    }

    fn option_statements(&self, out: &mut Writer, values: &DynamicMessage, owner: &str) -> Printed {
        options::write_statements(out, &self.names.settings(values, owner)?, owner)
    }

    fn field_type(&self, field: &Field) -> String {
        let kind = field.kind();
        if !matches!(kind, Kind::Message(_) | Kind::Enum(_)) {
            return type_name(&kind).to_owned();
        }
        self.reference(self.source.field(field.path()).map(|field| field.type_name()), type_name(&kind))
    }

    /// The name of a type: as it was `written` in text, or absolute.
    fn reference(&self, written: Option<&str>, full_name: &str) -> String {
        let written = written.filter(|_| self.form == Form::Canonical && !self.source.is_descriptor());
        written.map_or_else(|| format!(".{full_name}"), str::to_owned)
    }

    fn sorted<T, K: Ord>(&self, mut items: Vec<T>, key: impl FnMut(&T) -> K) -> Vec<T> {
        if self.form == Form::Normalized {
            items.sort_by_cached_key(key);
        }
        items
    }

    /// Inclusive ranges, in the normalized form with adjacent ones joined.
    fn merged(&self, ranges: Vec<(i64, i64)>) -> Vec<(i64, i64)> {
        let mut ranges = self.sorted(ranges, |range| *range);
        ranges.dedup_by(|next, range| {
            let joins = self.form == Form::Normalized && range.1 + 1 == next.0;
            if joins {
                range.1 = next.1;
            }
            joins
        });
        ranges
    }
}

/// The number that `max` stands for in the ranges of `message`.
fn number_max(message: &MessageDescriptor) -> i64 {
    let options = message.descriptor_proto().options.as_ref();
    let is_message_set = options.is_some_and(|options| options.message_set_wire_format());
    if is_message_set { MESSAGE_SET_NUMBER_MAX } else { FIELD_NUMBER_MAX }
}

fn range_text((first, last): (i64, i64), max: i64) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
