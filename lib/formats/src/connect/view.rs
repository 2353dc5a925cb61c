//! Replaces the types that Connect lacks.
//!
//! Every struct keeps its id and every field its position, so values are converted by position.

use std::collections::BTreeSet;

use super::projection::{Projection, Rules};
use super::{Metadata, Options, union_fields};
use crate::json::NEVER_NULL;
use crate::model::{CodecError, Field, Kind, Schema, SchemaBuilder, StructId, Type, Value};

/// The parameter of an array of structs, each with a key and a value, that stands for a map.
pub(crate) const MAP_ENTRIES: &str = "connect.map.entries";

/// The most types and enum symbols in a view. An enum's symbols are repeated wherever it is used.
const SIZE_MAX: usize = 1 << 20;
/// The most arrays of entries within each other. It ends an entry that contains itself.
const ENTRIES_DEPTH_MAX: usize = 8;

/// A schema with what its annotations say. Its structs and fields correspond to those of the codec's schema.
pub(crate) struct Annotated {
    pub root: Type,
    /// The name and the fields. A field keeps its default only if it has one here, whatever the value.
    pub structs: Vec<(String, Vec<Field>)>,
}

impl Annotated {
    pub(crate) fn plain(schema: &Schema) -> Self {
        let structs = schema.structs().iter().map(|declared| (declared.name().to_owned(), declared.fields().to_vec()));
        Self { root: schema.root().clone(), structs: structs.collect() }
    }
}

pub(super) fn lower(original: &Schema, annotated: Annotated, options: Options) -> Result<Schema, CodecError> {
    let mut builder = SchemaBuilder::default();
    let ids: Vec<StructId> = annotated.structs.iter().map(|(name, _)| builder.declare(name)).collect();
    let mut lowering = Lowering { original, annotated: &annotated, options, builder, size_left: SIZE_MAX };
    for (&id, (_, fields)) in ids.iter().zip(&annotated.structs) {
        let fields = lowering.fields(fields, 0)?;
        lowering.builder.define(id, fields);
    }
    let root = lowering.ty(&annotated.root, 0)?;
    let without_defaults = lowering.builder.finish(root);

    let projection = Projection::new(original, &without_defaults, Rules::default());
    let with_default = |before: &Type, wanted: &Type, ty: &Type| {
        let default = wanted.default.as_ref().and(before.default.as_ref()).filter(|value| **value != Value::Null);
        Type { default: default.and_then(|value| projection.convert(before, ty, value, 0).ok()), ..ty.clone() }
    };
    let mut builder = SchemaBuilder::extending(&without_defaults);
    for (&id, (_, wanted)) in ids.iter().zip(&annotated.structs) {
        let fields = original[id].fields().iter().zip(wanted).zip(without_defaults[id].fields());
        let fields = fields
            .map(|((before, wanted), field)| Field::new(&field.name, with_default(&before.ty, &wanted.ty, &field.ty)));
        builder.define(id, fields.collect());
    }
    Ok(builder.finish(with_default(original.root(), &annotated.root, without_defaults.root())))
}

struct Lowering<'a> {
    original: &'a Schema,
    annotated: &'a Annotated,
    options: Options,
    builder: SchemaBuilder,
    size_left: usize,
}

impl Lowering<'_> {
    fn fields(&mut self, fields: &[Field], entries_depth: usize) -> Result<Vec<Field>, CodecError> {
        fields.iter().map(|field| Ok(Field::new(&field.name, self.ty(&field.ty, entries_depth)?))).collect()
    }

    fn ty(&mut self, ty: &Type, entries_depth: usize) -> Result<Type, CodecError> {
        let mut lowered = Type { default: None, ..ty.clone() };
        lowered.parameters.remove(NEVER_NULL);
        let has_entries = lowered.parameters.remove(MAP_ENTRIES).is_some() && entries_depth < ENTRIES_DEPTH_MAX;
        match &ty.kind {
            Kind::Array(item) => lowered.kind = self.array(item, has_entries, entries_depth)?,
            Kind::Map(key, item) => {
                lowered.kind = Kind::Map(self.ty(key, entries_depth)?.into(), self.ty(item, entries_depth)?.into());
            }
            Kind::Enum(_) => {
                let Metadata { name, parameters, .. } = Metadata::of(self.original, ty);
                lowered.kind = Kind::String;
                lowered.name = name;
                lowered.parameters = parameters.into_iter().collect();
            }
            Kind::Union(branches) => {
                let id = self.builder.declare(Metadata::of(self.original, ty).name.unwrap_or_default());
                let fields = self.fields(&self.named(union_fields(branches)), entries_depth)?;
                self.builder.define(id, fields);
                lowered.kind = Kind::Struct(id);
                lowered.name = None;
            }
            _ => {}
        }

        let left = self.size_left.checked_sub(1 + lowered.parameters.len());
        self.size_left = left.ok_or_else(|| CodecError::new("the schema is too large in Connect's types"))?;
        Ok(lowered)
    }

    fn array(&mut self, item: &Type, has_entries: bool, entries_depth: usize) -> Result<Kind, CodecError> {
        if has_entries
            && let Kind::Struct(id) = &item.kind
            && let [key, value] = &self.annotated.structs[id.index()].1[..]
        {
            let depth = entries_depth + 1;
            return Ok(Kind::Map(self.ty(&key.ty, depth)?.into(), self.ty(&value.ty, depth)?.into()));
        }
        Ok(Kind::Array(self.ty(item, entries_depth)?.into()))
    }

    /// Branches lose their namespaces, unless two would then have one name.
    fn named(&self, mut branches: Vec<Field>) -> Vec<Field> {
        let simple = |field: &Field| field.name.rsplit('.').next().unwrap_or_default().to_owned();
        if !self.options.qualifies_branches
            && branches.iter().map(simple).collect::<BTreeSet<_>>().len() == branches.len()
        {
            for branch in &mut branches {
                branch.name = simple(branch);
            }
        }
        branches
    }
}
