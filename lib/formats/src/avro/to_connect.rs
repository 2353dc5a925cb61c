//! Reads the `connect.*` properties of an Avro schema.

use super::graph::{Graph, Node, NodeId, Properties, Shape};
use crate::connect::{Annotated, MAP_ENTRIES, Metadata, scrub};
use crate::json::Json;
use crate::model::{self, CodecError, Field, Kind, Type};

/// `model` is the schema of the codec.
pub(crate) fn to_connect(schema: &super::Schema, model: &model::Schema) -> Result<Annotated, CodecError> {
    let graph = &*schema.graph;
    let records = graph.nodes.iter().filter_map(|node| match &node.shape {
        Shape::Record(record) => Some((node, record)),
        _ => None,
    });
    let mut structs = Vec::new();
    for ((node, record), definition) in records.zip(model.structs()) {
        let fields = record.fields.iter().zip(definition.fields()).map(|(field, Field { name, ty })| {
            // Original names that scrub to the fields' names differ as these do.
            let original = text(&field.properties, "connect.field").filter(|original| scrub(original) == *name);
            let ty = annotate(graph, field.ty, ty)?;
            Ok(Field::new(original.unwrap_or(name), Type { doc: ty.doc.clone().or_else(|| field.doc.clone()), ..ty }))
        });
        let own = Some(definition.name()).filter(|name| !name.starts_with("io.confluent.connect.avro.ConnectDefault"));
        let name = text(&node.properties, "connect.name").or(own).unwrap_or_default();
        structs.push((name.to_owned(), fields.collect::<Result<_, CodecError>>()?));
    }
    Ok(Annotated { root: annotate(graph, graph.root, model.root())?, structs })
}

/// It recurses only into types without a name, whose depth is that of the text.
fn annotate(graph: &Graph, id: NodeId, ty: &Type) -> Result<Type, CodecError> {
    let node = &graph[id];
    let mut metadata =
        Metadata::from_properties(|name| property(&node.properties, name), "connect.name", "connect.doc");
    metadata.name = metadata.name.or_else(|| ty.name.clone());

    let kind = match (&node.shape, &ty.kind) {
        (Shape::Union(union), kind) => {
            let mut others = union.branches.iter().enumerate().filter(|&(position, _)| Some(position) != union.null);
            match (union.is_transparent(), kind) {
                (false, Kind::Union(branches)) => {
                    let branch =
                        |((_, &id), field): (_, &Field)| Ok(Field::new(&field.name, annotate(graph, id, &field.ty)?));
                    Kind::Union(others.zip(branches).map(branch).collect::<Result<_, CodecError>>()?)
                }
                _ => return others.next().map_or_else(|| Ok(ty.clone()), |(_, &id)| annotate(graph, id, ty)),
            }
        }
        (Shape::Array(id), Kind::Array(item)) => {
            if is_entry(&graph[*id]) {
                metadata.parameters.push((MAP_ENTRIES.to_owned(), String::new()));
            }
            Kind::Array(annotate(graph, *id, item)?.into())
        }
        (Shape::Map(id), Kind::Map(key, item)) => Kind::Map(key.clone(), annotate(graph, *id, item)?.into()),
        (_, Kind::Int32) if text(&node.properties, "connect.type") == Some("int8") => Kind::Int8,
        (_, Kind::Int32) if text(&node.properties, "connect.type") == Some("int16") => Kind::Int16,
        (_, kind) => kind.clone(),
    };
    Ok(Type { optional: ty.optional, default: ty.default.clone(), ..metadata.apply(kind)? })
}

fn is_entry(node: &Node) -> bool {
    node.branch_name() == "io.confluent.connect.avro.MapEntry"
        || text(&node.properties, "connect.internal.type") == Some("MapEntry")
}

fn property<'a>(properties: &'a Properties, name: &str) -> Option<&'a Json> {
    properties.iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

pub(super) fn text<'a>(properties: &'a Properties, name: &str) -> Option<&'a str> {
    property(properties, name)?.as_str()
}
