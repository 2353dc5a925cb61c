//! The order in which the fields and nested messages of a scope are printed.
//!
//! A map or a group declares a nested message where its field stands, and so shifts the indexes of the messages after
//! it. Those indexes are in every record, so such a field is printed among the nested messages if need be.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{ExtensionDescriptor, FieldDescriptor, MessageDescriptor, OneofDescriptor};

use super::compile::ROOT;
use super::field::{Field, camel_case, present};
use super::print::Form;
use super::source::Source;
use super::{invalid, qualify};
use crate::SchemaError;

pub(super) enum Item {
    Field(Field),
    /// A field that is printed as `map<K, V>`, with the type of its entries.
    Map(Field, MessageDescriptor),
    Oneof(OneofDescriptor, Vec<Field>),
    Message(MessageDescriptor),
    /// Extensions of one message.
    Extend(Vec<ExtensionDescriptor>),
}

/// What a file or a message declares, but for enums and services.
pub(super) struct Scope<'a> {
    pub(super) name: &'a str,
    pub(super) fields: Vec<Field>,
    pub(super) messages: Vec<MessageDescriptor>,
    pub(super) extensions: Vec<ExtensionDescriptor>,
}

impl Scope<'_> {
    /// The fields and messages in their order, and the `extend` blocks that can go anywhere.
    pub(super) fn arrange(mut self, source: &Source, form: Form) -> Result<(Vec<Item>, Vec<Item>), SchemaError> {
        self.check_groups()?;
        if form == Form::Normalized {
            self.fields.sort_by_key(|field| (group_index(field), field.number()));
            self.extensions
                .sort_by_cached_key(|field| (field.containing_message().full_name().to_owned(), field.number()));
        }

        let members = members(self.name, self.fields, source, form);
        let mut nested: BTreeMap<_, _> =
            self.messages.into_iter().map(|message| (index(&message), Item::Message(message))).collect();
        for implied in members.iter().flat_map(implied_indexes) {
            nested.remove(&implied);
        }

        let mut extensions = Vec::new();
        for extension in self.extensions {
            match group_index(&Field::Extension(extension.clone())) {
                Some(index) => drop(nested.insert(index, Item::Extend(vec![extension]))),
                None => extensions.push(extension),
            }
        }

        let blocks = extensions.chunk_by(|one, next| one.containing_message() == next.containing_message());
        Ok((interleave(members, nested), blocks.map(|block| Item::Extend(block.to_vec())).collect()))
    }

    /// In text a group and its message are one declaration, but a descriptor can claim anything.
    fn check_groups(&self) -> Result<(), SchemaError> {
        let extensions = self.extensions.iter().cloned().map(Field::Extension);
        for field in self.fields.iter().cloned().chain(extensions).filter(Field::is_group) {
            let is_own = |group: MessageDescriptor| {
                group.full_name() == qualify(self.name, group.name())
                    && group.parent_file().name() == ROOT
                    && group.name().to_ascii_lowercase() == field.name()
            };
            if !field.message().is_some_and(is_own) {
                return Err(invalid(field.full_name(), "a group must have the name of a message beside it"));
            }
        }
        Ok(())
    }
}

/// The index of a message among its siblings.
fn index(message: &MessageDescriptor) -> i32 {
    *message.path().last().expect("the path of a message ends with its index")
}

fn group_index(field: &Field) -> Option<i32> {
    field.message().filter(|_| field.is_group()).as_ref().map(index)
}

/// The indexes of the messages that `item` declares by the way.
fn implied_indexes(item: &Item) -> Vec<i32> {
    match item {
        Item::Field(field) => group_index(field).into_iter().collect(),
        Item::Map(_, entry) => vec![index(entry)],
        Item::Oneof(_, fields) => fields.iter().filter_map(group_index).collect(),
        Item::Message(_) | Item::Extend(_) => Vec::new(),
    }
}

/// The fields in their order, with each oneof in the place of its first one.
fn members(scope: &str, fields: Vec<Field>, source: &Source, form: Form) -> Vec<Item> {
    let mut oneofs: BTreeMap<String, Vec<Field>> = BTreeMap::new();
    for (oneof, field) in fields.iter().filter_map(|field| Some((field.oneof()?, field))) {
        oneofs.entry(oneof.name().to_owned()).or_default().push(field.clone());
    }
    let mut entries = BTreeSet::new();
    let item = |field: Field| {
        if let Some(oneof) = field.oneof() {
            return oneofs.remove(oneof.name()).map(|fields| Item::Oneof(oneof, fields));
        }
        let entry = field.message().filter(|entry| is_implied_entry(scope, &field, entry));
        match entry.filter(|entry| form == Form::Normalized || !is_spelled_out(entry, source)) {
            Some(entry) if entries.insert(index(&entry)) => Some(Item::Map(field, entry)),
            _ => Some(Item::Field(field)),
        }
    };
    fields.into_iter().filter_map(item).collect()
}

/// Whether `entry` is just what `map<K, V>` would declare for `field`.
fn is_implied_entry(scope: &str, field: &Field, entry: &MessageDescriptor) -> bool {
    let implied_name = || qualify(scope, &(camel_case(&format!("_{}", field.name())) + "Entry"));
    if !field.is_map() || field.is_group() || entry.full_name() != implied_name() {
        return false;
    }
    let proto = entry.descriptor_proto();
    let is_bare = |field: FieldDescriptor, name: &str| {
        let proto = field.field_descriptor_proto();
        field.name() == name && field.json_name() == name && proto.options.is_none() && proto.default_value.is_none()
    };
    is_bare(entry.map_entry_key_field(), "key")
        && is_bare(entry.map_entry_value_field(), "value")
        && (proto.nested_type.len() + proto.enum_type.len() + proto.extension.len() + proto.oneof_decl.len() == 0)
        && (proto.reserved_range.len() + proto.reserved_name.len() + proto.extension_range.len() == 0)
        && present(&entry.options()).len() == 1
        && entry.options().unknown_fields().next().is_none()
}

/// Whether the text declares `entry` as a message with `option map_entry`, as that of Confluent's Java client does.
fn is_spelled_out(entry: &MessageDescriptor, source: &Source) -> bool {
    let options = source.message(entry.path()).and_then(|entry| entry.options.as_ref());
    options.is_some_and(|options| options.map_entry.is_none())
}

/// Merges `members` and the messages that are declared on their own, so that each of these, and each group, keeps its
/// index. No record names the entry of a map, so maps may take each other's indexes.
fn interleave(members: Vec<Item>, mut nested: BTreeMap<i32, Item>) -> Vec<Item> {
    let maps = members.iter().filter(|member| matches!(member, Item::Map(..)));
    let mut map_indexes: BTreeSet<i32> = maps.flat_map(implied_indexes).collect();

    // A member that implies a nested message leaves its place empty.
    let mut implying = BTreeMap::new();
    let mut places = Vec::new();
    for member in members {
        let index = match member {
            Item::Map(..) => map_indexes.pop_first(),
            _ => implied_indexes(&member).first().copied(),
        };
        match index {
            Some(index) => {
                implying.insert(index, member);
                places.push(None);
            }
            None => places.push(Some(member)),
        }
    }

    // The empty places are filled in the order of the indexes, each after the nested messages that precede it.
    let mut items = Vec::new();
    for place in places {
        if let Some(member) = place {
            items.push(member);
        } else if let Some((index, member)) = implying.pop_first() {
            while let Some(before) = nested.first_entry().filter(|entry| *entry.key() < index) {
                items.push(before.remove());
            }
            items.push(member);
        }
    }
    items.extend(nested.into_values());
    items
}
