//! Whether one schema reads the records of another.
//!
//! Messages are matched by full name and fields by number. Every message of the writer's file is compared, since any
//! may be the type of a record, and every imported message that a field leads to. Each is compared once.
//!
//! Sources: "Updating A Message Type" in the Protobuf language guide, and Confluent's documentation of Protobuf
//! compatibility, whose rule names these are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{Cardinality, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::edition::Features;
use super::field::{Field, type_name};
use super::to_connect::{NAME, params};
use crate::{INCOMPATIBILITIES_MAX, Incompatibility, meaning};

pub(super) fn check(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    let mut comparison = Comparison::default();
    let read = reader.package_name();
    let written = writer.package_name();
    if read != written {
        // Every message has another name now, which is not worth a report each.
        comparison.report("PACKAGE_CHANGED", "package", format!("the reader has {read:?} and the writer {written:?}"));
        return comparison.found;
    }

    comparison.match_declared(reader, writer.messages().collect());
    while let Some((reader, writer)) = comparison.pending.pop_front() {
        comparison.compare_messages(&reader, &writer);
    }
    comparison.found
}

type Fields = BTreeMap<u32, Field>;

#[derive(Default)]
struct Comparison {
    found: Vec<Incompatibility>,
    /// The reader's and the writer's message of one name.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    queued: BTreeSet<String>,
}

impl Comparison {
    fn report(&mut self, rule: &'static str, path: &str, message: String) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { rule, path: path.to_owned(), message });
        }
    }

    fn enqueue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self.queued.insert(writer.full_name().to_owned()) {
            self.pending.push_back((reader, writer));
        }
    }

    /// Queues the writer's messages, nested ones too, with their namesakes in the reader's file.
    fn match_declared(&mut self, reader: &FileDescriptor, declared: Vec<MessageDescriptor>) {
        for written in declared.into_iter().filter(|message| !message.is_map_entry()) {
            let read = reader.parent_pool().get_message_by_name(written.full_name());
            let Some(read) = read.filter(|message| message.parent_file() == *reader) else {
                self.report("MESSAGE_REMOVED", written.full_name(), "the reader lacks this message".to_owned());
                continue;
            };
            self.enqueue(read, written.clone());
            self.match_declared(reader, written.child_messages().collect());
        }
    }

    fn compare_messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let read = fields(reader);
        let written = fields(writer);
        self.check_written_fields(&read, &written);
        self.check_required_fields(&read, &written);

        let successors: BTreeMap<_, _> = oneofs(reader).map(|oneof| (oneof.name().to_owned(), oneof)).collect();
        for oneof in oneofs(writer) {
            self.check_cases_kept(&oneof, successors.get(oneof.name()), &read);
        }
        for oneof in oneofs(reader) {
            self.check_exclusive(&oneof, &written);
        }
    }

    /// The reader may lack a field of the writer, unless it is required.
    fn check_written_fields(&mut self, read: &Fields, written: &Fields) {
        for (number, field) in written {
            match read.get(number) {
                Some(reading) => self.compare_fields(reading, field),
                None if is_required(field) => {
                    let message = format!("the reader lacks the required field {number}");
                    self.report("REQUIRED_FIELD_REMOVED", field.full_name(), message);
                }
                None => {}
            }
        }
    }

    /// A field that the reader requires must be required by the writer too.
    fn check_required_fields(&mut self, read: &Fields, written: &Fields) {
        for (number, field) in read.iter().filter(|(_, field)| is_required(field)) {
            if !written.get(number).is_some_and(is_required) {
                let message = format!("the reader requires field {number}, which the writer may leave out");
                self.report("REQUIRED_FIELD_ADDED", field.full_name(), message);
            }
        }
    }

    fn compare_fields(&mut self, reader: &Field, writer: &Field) {
        let path = reader.full_name();
        let difference = || {
            let read = describe(reader);
            let written = describe(writer);
            format!("field {} is {read} for the reader and {written} for the writer", reader.number())
        };

        let broken = match (reader.message(), writer.message()) {
            // The name of an entry follows that of its field, which may change.
            (Some(read), Some(written)) if reader.is_map() && writer.is_map() => {
                let [read_key, read_value] = key_and_value(&read);
                let [written_key, written_value] = key_and_value(&written);
                let broken_by_key = self.compare_types(&read_key, &written_key);
                let broken_by_value = self.compare_types(&read_value, &written_value);
                broken_by_key.or(broken_by_value)
            }
            _ => self.compare_types(reader, writer),
        };
        if let Some(rule) = broken {
            return self.report(rule, path, difference());
        }

        // Repeated numbers may be packed, which a reader of one number cannot parse.
        let is_numeric = !matches!(encoding(reader), Encoding::Bytes | Encoding::Message | Encoding::Group);
        if is_numeric && is_repeated(reader) != is_repeated(writer) {
            self.report("FIELD_NUMERIC_LABEL_CHANGED", path, difference());
        }

        if self.found.len() < INCOMPATIBILITIES_MAX
            && let Some(ours) = temporal_name(reader)
            && let Some(theirs) = temporal_name(writer)
            && meaning::differs(&ours, &theirs)
        {
            self.found.push(meaning::mismatch(path, &ours, &theirs));
        }
    }

    /// Returns the rule that the types break. If they are messages of one name, those are compared later.
    fn compare_types(&mut self, reader: &Field, writer: &Field) -> Option<&'static str> {
        let same_encoding = encoding(reader) == encoding(writer);
        match (reader.message(), writer.message()) {
            (None, None) => (!same_encoding).then_some("FIELD_SCALAR_KIND_CHANGED"),
            (Some(read), Some(written)) if same_encoding && read.full_name() == written.full_name() => {
                self.enqueue(read, written);
                None
            }
            _ if same_encoding && reader.is_map() == writer.is_map() => Some("FIELD_NAMED_TYPE_CHANGED"),
            _ => Some("FIELD_KIND_CHANGED"),
        }
    }

    /// A reader that keeps a oneof but not one of its fields cannot tell that case from none.
    fn check_cases_kept(&mut self, oneof: &OneofDescriptor, namesake: Option<&OneofDescriptor>, read: &Fields) {
        let oneof_of = |number| read.get(&number).and_then(Field::oneof);
        let renamed = || oneof.fields().find_map(|field| oneof_of(field.number()));
        let Some(successor) = namesake.cloned().or_else(renamed) else { return };

        for field in oneof.fields().filter(|field| oneof_of(field.number()).as_ref() != Some(&successor)) {
            let message = format!("the reader's oneof {} lacks field {}", successor.name(), field.number());
            self.report("ONEOF_FIELD_REMOVED", field.full_name(), message);
        }
    }

    /// The reader keeps one field of a oneof, so the writer must not be able to set two.
    fn check_exclusive(&mut self, oneof: &OneofDescriptor, written: &Fields) {
        let known: Vec<&Field> = oneof.fields().filter_map(|field| written.get(&field.number())).collect();

        // Unless all are in one oneof of the writer, some field can be set together with the anchor.
        let Some(&anchor) = known.iter().find(|field| field.oneof().is_some()).or(known.first()) else { return };
        let is_independent = |field: &&Field| {
            field.number() != anchor.number() && (field.oneof().is_none() || field.oneof() != anchor.oneof())
        };
        let Some(other) = known.into_iter().find(is_independent) else { return };

        let rule = match anchor.oneof() {
            Some(_) => "FIELD_MOVED_TO_EXISTING_ONEOF",
            None => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        };
        let message =
            format!("the writer may set both {} and {}, and the reader keeps one", anchor.name(), other.name());
        self.report(rule, oneof.full_name(), message);
    }
}

/// The groups of types within which a value can be read as any other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Varint,
    ZigZag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
    Message,
    Group,
}

fn encoding(field: &Field) -> Encoding {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Encoding::Varint,
        Kind::Sint32 | Kind::Sint64 => Encoding::ZigZag,
        Kind::Fixed32 | Kind::Sfixed32 => Encoding::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Encoding::Fixed64,
        Kind::Float => Encoding::Float,
        Kind::Double => Encoding::Double,
        Kind::String | Kind::Bytes => Encoding::Bytes,
        Kind::Message(_) if is_delimited(field) => Encoding::Group,
        Kind::Message(_) => Encoding::Message,
    }
}

fn fields(message: &MessageDescriptor) -> Fields {
    let fields = message.fields().map(Field::Declared).chain(message.extensions().map(Field::Extension));
    fields.map(|field| (field.number(), field)).collect()
}

fn oneofs(message: &MessageDescriptor) -> impl Iterator<Item = OneofDescriptor> {
    message.oneofs().filter(|oneof| !oneof.is_synthetic())
}

fn key_and_value(entry: &MessageDescriptor) -> [Field; 2] {
    [entry.map_entry_key_field(), entry.map_entry_value_field()].map(Field::Declared)
}

fn is_required(field: &Field) -> bool {
    field.cardinality() == Cardinality::Required
        || matches!(field, Field::Declared(declared) if declared.must_be_present())
}

fn is_delimited(field: &Field) -> bool {
    field.is_group() || matches!(field, Field::Declared(declared) if declared.is_delimited())
}

fn is_repeated(field: &Field) -> bool {
    field.cardinality() == Cardinality::Repeated
}

/// The time type that Connect's converter names in the field's options.
fn temporal_name(field: &Field) -> Option<String> {
    params(&field.options(), "confluent.field_meta").remove(NAME).filter(|name| meaning::is_temporal(name))
}

fn describe(field: &Field) -> String {
    if let Some(entry) = field.message().filter(|_| field.is_map()) {
        let [key, value] = key_and_value(&entry).map(|field| field.kind());
        return format!("map<{}, {}>", type_name(&key), type_name(&value));
    }
    let repeated = if is_repeated(field) { "repeated " } else { "" };
    format!("{repeated}{}{}", if is_delimited(field) { "group " } else { "" }, type_name(&field.kind()))
}

#[cfg(test)]
mod tests;
