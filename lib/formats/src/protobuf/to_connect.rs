//! Reads what Confluent's options `field_meta` and `message_meta` say about Connect's types.
//!
//! As with Confluent's converter, every field is optional and has no default.

use std::collections::BTreeMap;

use prost_reflect::DynamicMessage;

use super::field::present;
use crate::connect::{Annotated, DATE_MESSAGE, Metadata, Options, TIME_MESSAGE, is_wrapper, scrub};
use crate::model::{self, CodecError, Field, Kind, Struct, Type};

pub(super) const NAME: &str = "connect.name";
pub(super) const VERSION: &str = "connect.version";
pub(super) const TYPE: &str = "connect.type";
/// A field's name before it was scrubbed.
pub(super) const FIELD: &str = "connect.field";
/// The prefix of a parameter's name.
pub(super) const PARAMETER: &str = "connect.parameters.";

type Params = BTreeMap<String, String>;

/// `model` is the schema of the codec.
pub(crate) fn to_connect(
    schema: &super::Schema,
    model: &model::Schema,
    options: Options,
) -> Result<Annotated, CodecError> {
    let reader = Reader { schema, model, options };
    let structs = model.structs().iter().map(|definition| {
        let name = reader.message_params(definition).remove(NAME).unwrap_or_else(|| definition.name().to_owned());
        Ok((name, reader.fields(definition)?))
    });
    let structs: Vec<_> = structs.collect::<Result<_, CodecError>>()?;
    let root = match (&model.structs()[0], &structs[0].1[..]) {
        (message, [only]) if is_wrapper(message.name()) => Type { optional: false, ..only.ty.clone() },
        (message, _) => reader.ty(model.root(), &reader.message_params(message))?,
    };
    Ok(Annotated { root, structs })
}

struct Reader<'a> {
    schema: &'a super::Schema,
    model: &'a model::Schema,
    options: Options,
}

impl Reader<'_> {
    fn fields(&self, message: &Struct) -> Result<Vec<Field>, CodecError> {
        let mut fields = Vec::new();
        let mut oneofs = 0..;
        for field in message.fields() {
            let Kind::Union(branches) = &field.ty.kind else {
                fields.push(self.field(message, field)?);
                continue;
            };
            let branches = branches.iter().map(|branch| self.field(message, branch)).collect::<Result<_, _>>()?;
            let indexed = oneofs.next().map(|index: usize| format!("{}_{index}", field.name));
            let indexed = indexed.filter(|name| !self.options.omits_oneof_index && message.position(name).is_none());
            let name = indexed.unwrap_or_else(|| field.name.clone());
            let union = Some(format!("io.confluent.connect.protobuf.Union.{}", field.name));
            fields.push(Field::new(name, Type { name: union, ..Type::optional(Kind::Union(branches)) }));
        }
        Ok(fields)
    }

    fn field(&self, message: &Struct, field: &Field) -> Result<Field, CodecError> {
        let descriptor = self.schema.file.parent_pool().get_message_by_name(message.name());
        let descriptor = descriptor.and_then(|message| message.get_field_by_name(&field.name));
        let params = descriptor.map(|field| params(&field.options(), "confluent.field_meta")).unwrap_or_default();
        let name = params.get(FIELD).filter(|original| scrub(original) == field.name).unwrap_or(&field.name);
        Ok(Field::new(name, Type { optional: true, ..self.ty(&field.ty, &params)? }))
    }

    fn ty(&self, ty: &Type, params: &Params) -> Result<Type, CodecError> {
        let kind = match (&ty.kind, params.get(TYPE).map(String::as_str)) {
            (Kind::Array(item), _) => return Ok(Kind::Array(self.ty(item, params)?.into()).into()),
            (Kind::Map(key, item), _) => return Ok(Kind::Map(key.clone(), self.ty(item, params)?.into()).into()),
            (Kind::Struct(id), _) if self.model[*id].name() == DATE_MESSAGE => Kind::Date,
            (Kind::Struct(id), _) if self.model[*id].name() == TIME_MESSAGE => Kind::Time,
            (Kind::Int32, Some("int8")) => Kind::Int8,
            (Kind::Int32, Some("int16")) => Kind::Int16,
            (kind, _) => kind.clone(),
        };
        let parameter =
            |(key, value): (&String, &String)| Some((key.strip_prefix(PARAMETER)?.to_owned(), value.clone()));
        let metadata = Metadata {
            name: params.get(NAME).cloned(),
            version: params.get(VERSION).and_then(|version| version.parse().ok()),
            doc: None,
            parameters: params.iter().filter_map(parameter).collect(),
        };
        metadata.apply(kind)
    }

    fn message_params(&self, message: &Struct) -> Params {
        let descriptor = self.schema.file.parent_pool().get_message_by_name(message.name());
        descriptor.map(|message| params(&message.options(), "confluent.message_meta")).unwrap_or_default()
    }
}

/// The `params` of one of Confluent's options.
pub(super) fn params(options: &DynamicMessage, name: &str) -> Params {
    let read = || {
        let settings = present(options);
        let (_, meta) = settings.iter().find(|(option, _)| option.full_name() == name)?;
        let params = meta.as_message()?.get_field_by_name("params")?;
        params
            .as_map()?
            .iter()
            .map(|(key, value)| Some((key.as_str()?.to_owned(), value.as_str()?.to_owned())))
            .collect::<Option<Params>>()
    };
    read().unwrap_or_default()
}
