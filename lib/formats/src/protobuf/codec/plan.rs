//! Compiles a message and those that it leads to into tables, so that a record needs no look-up by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::logical::{Logical, decimal_kind};
use super::scalar::{Scalar, Symbols};
use crate::model::{self, SchemaBuilder, StructId, Type, Value};
use crate::protobuf::edition::Features;

#[derive(Debug, Default)]
pub(super) struct Message {
    /// In the order of their numbers.
    pub(super) fields: Vec<Field>,
    /// The struct of an empty payload.
    pub(super) blank: Vec<Value>,
    /// The position in the struct, the name and the number of branches of each oneof.
    pub(super) oneofs: Vec<(usize, String, usize)>,
    pub(super) logical: Option<Logical>,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    /// Its place in the struct, which the fields of a oneof share.
    pub(super) position: usize,
    pub(super) shape: Shape,
    pub(super) element: Element,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Without presence: zero is not written.
    Implicit,
    Optional,
    Required,
    /// This branch of a oneof.
    Branch(usize),
    Repeated,
    Packed,
    Map,
}

#[derive(Debug)]
pub(super) enum Element {
    Scalar(Scalar),
    Message(usize),
    Group(usize),
}

/// `timestamp` is what a `google.protobuf.Timestamp` stands for.
pub(super) fn compile(root: &MessageDescriptor, timestamp: Logical) -> (model::Schema, Vec<Message>) {
    let mut compiler = Compiler { timestamp, ..Compiler::default() };
    let root = compiler.declare(root);

    // Defining a message declares those that its fields refer to.
    let mut messages = Vec::new();
    while let Some((id, descriptor)) = compiler.declared.get(messages.len()).cloned() {
        messages.push(compiler.define(id, &descriptor));
    }
    (compiler.builder.finish(model::Kind::Struct(root)), messages)
}

#[derive(Default)]
struct Compiler {
    timestamp: Logical,
    builder: SchemaBuilder,
    declared: Vec<(StructId, MessageDescriptor)>,
    ids: BTreeMap<String, StructId>,
    enums: BTreeMap<String, Arc<Symbols>>,
}

impl Compiler {
    fn declare(&mut self, message: &MessageDescriptor) -> StructId {
        *self.ids.entry(message.full_name().to_owned()).or_insert_with(|| {
            let id = self.builder.declare(message.full_name());
            self.declared.push((id, message.clone()));
            id
        })
    }

    fn define(&mut self, id: StructId, descriptor: &MessageDescriptor) -> Message {
        let mut message = Message { logical: self.logical(descriptor), ..Message::default() };
        let mut columns: Vec<model::Field> = Vec::new();
        let mut oneofs: BTreeMap<String, (usize, Vec<model::Field>)> = BTreeMap::new();

        for field in fields_in_struct_order(descriptor) {
            let element = self.element(&field);
            let mut position = columns.len();
            let mut shape = shape(&field);
            if let Some(oneof) = field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
                // A oneof is one column, at the place of its first field.
                let (place, branches) = oneofs.entry(oneof.name().to_owned()).or_insert_with(|| {
                    columns.push(model::Field::new(oneof.name(), model::Kind::Any));
                    message.blank.push(Value::Null);
                    (position, Vec::new())
                });
                position = *place;
                shape = Shape::Branch(branches.len());
                branches.push(model::Field::new(field.name(), self.element_type(&field)));
            } else {
                columns.push(model::Field::new(field.name(), self.field_type(&field, shape)));
                message.blank.push(blank(shape, &element));
            }

            message.fields.push(Field {
                name: field.name().to_owned(),
                number: field.number(),
                position,
                shape,
                element,
            });
        }

        // The type of a oneof is known only once all its branches are.
        for (name, (position, branches)) in oneofs {
            message.oneofs.push((position, name, branches.len()));
            columns[position].ty = Type::optional(model::Kind::Union(branches));
        }

        message.fields.sort_by_key(|field| field.number);
        self.builder.define(id, columns);
        message
    }

    fn logical(&self, message: &MessageDescriptor) -> Option<Logical> {
        let logical = Logical::of(message)?;
        Some(if logical == Logical::Timestamp { self.timestamp } else { logical })
    }

    fn element(&mut self, field: &FieldDescriptor) -> Element {
        match field.kind() {
            Kind::Message(group) if field.is_delimited() => Element::Group(self.declare(&group).index()),
            Kind::Message(message) => Element::Message(self.declare(&message).index()),
            kind => Element::Scalar(self.scalar(kind)),
        }
    }

    fn scalar(&mut self, kind: Kind) -> Scalar {
        let symbols = kind.as_enum().map(|enumeration| {
            let known = self.enums.entry(enumeration.full_name().to_owned());
            known.or_insert_with(|| Arc::new(Symbols::new(enumeration))).clone()
        });
        Scalar { kind, symbols }
    }

    fn field_type(&mut self, field: &FieldDescriptor, shape: Shape) -> Type {
        match (shape, field.kind()) {
            (Shape::Map, Kind::Message(entry)) => {
                let sides = [entry.map_entry_key_field(), entry.map_entry_value_field()];
                let [key, value] = sides.map(|side| Box::new(self.element_type(&side)));
                model::Kind::Map(key, value).into()
            }
            (Shape::Repeated | Shape::Packed, _) => model::Kind::Array(Box::new(self.element_type(field))).into(),
            (Shape::Optional, _) => Type { optional: true, ..self.element_type(field) },
            (Shape::Implicit, kind) if kind.as_message().is_none() => {
                let scalar = self.scalar(kind);
                Type { default: Some(scalar.zero()), ..scalar.model().into() }
            }
            _ => self.element_type(field),
        }
    }

    fn element_type(&mut self, field: &FieldDescriptor) -> Type {
        let kind = field.kind();
        let timestamp = kind.as_message().filter(|message| self.logical(message) == Some(Logical::TimestampText));
        Type { name: timestamp.map(|message| message.full_name().to_owned()), ..self.element_kind(field).into() }
    }

    fn element_kind(&mut self, field: &FieldDescriptor) -> model::Kind {
        let Kind::Message(message) = field.kind() else { return self.scalar(field.kind()).model() };
        match (self.logical(&message), message.fields().next()) {
            (Some(Logical::Timestamp | Logical::WholeTimestamp), _) => model::Kind::Timestamp,
            (Some(Logical::TimestampText), _) => model::Kind::String,
            (Some(Logical::Decimal), _) => decimal_kind(field),
            (Some(Logical::Wrapper), Some(wrapped)) => self.scalar(wrapped.kind()).model(),
            (Some(Logical::Wrapper) | None, _) => model::Kind::Struct(self.declare(&message)),
        }
    }
}

/// The fields in the order of their declarations, except that a map's entry always has its key first.
fn fields_in_struct_order(message: &MessageDescriptor) -> Vec<FieldDescriptor> {
    let mut fields: Vec<_> = message.fields().collect();
    if !message.is_map_entry() {
        fields.sort_by_key(|field| field.path().last().copied());
    }
    fields
}

fn shape(field: &FieldDescriptor) -> Shape {
    match field {
        _ if field.is_map() => Shape::Map,
        _ if field.is_written_packed() => Shape::Packed,
        _ if field.is_list() => Shape::Repeated,
        _ if field.must_be_present() => Shape::Required,
        _ if field.has_presence() && !field.parent_message().is_map_entry() => Shape::Optional,
        _ => Shape::Implicit,
    }
}

fn blank(shape: Shape, element: &Element) -> Value {
    match (shape, element) {
        (Shape::Repeated | Shape::Packed | Shape::Map, _) => Value::Array(Vec::new()),
        (Shape::Implicit, Element::Scalar(scalar)) => scalar.zero(),
        (Shape::Implicit | Shape::Optional | Shape::Required | Shape::Branch(_), _) => Value::Null,
    }
}
