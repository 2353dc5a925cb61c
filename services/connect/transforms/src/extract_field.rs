//! `ExtractField`, with the paths of KIP-821.

use std::sync::Arc;

use highwater_connect_api::model::{Schema, Value};
use highwater_connect_api::{
    Data, Description, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Side, Transform,
};

use crate::fields::{Entries, Layout, Nulls, REPLACE_NULL, declared, needs_fields, part, take};

pub(crate) const EXTRACT_FIELD: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("ExtractField"),
        summary: "Replaces the key or value with one of its fields.",
        keys: &[
            Key::new("field", KeyType::String, "The field to extract.").required(),
            Key::new(
                "field.syntax.version",
                KeyType::Choice(&["V1", "V2"]),
                "With `V2`, dots in `field` lead into nested fields, and a name that has a dot stands in backticks.",
            )
            .default("V1"),
            REPLACE_NULL,
        ],
    },
    create: ExtractField::create,
};

struct ExtractField {
    side: Side,
    /// The structs or maps that lead to the field.
    parents: Vec<String>,
    field: String,
    nulls: Nulls,
    schemas: SchemaCache<Arc<Schema>>,
}

impl ExtractField {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let field = config.string("field");
        let mut parents = match config.string("field.syntax.version") {
            "V1" => vec![field.to_owned()],
            _ => steps(field).ok_or_else(|| Problem::new("field", "has a backtick that is not closed"))?,
        };
        let field = parents.pop().expect("a path has a step");
        Ok(Box::new(Self { side: *side, parents, field, nulls: Nulls::new(config), schemas: SchemaCache::default() }))
    }

    fn extract_from_struct(&mut self, schema: &Arc<Schema>, mut value: Value) -> Result<Data> {
        let take_field = |layout: Layout<'_>, mut value, position, nulls| match value {
            Value::Null => Result::Ok(Value::Null),
            _ => Ok(layout.row(&mut value)?.take(position, nulls)),
        };

        let mut layout = Layout::root(schema)?;
        for parent in &self.parents {
            let position = layout.position(parent)?;
            value = take_field(layout, value, position, Nulls::Default)?;
            layout = layout.nested(position)?;
        }

        let position = layout.position(&self.field)?;
        let schema = self.schemas.get(schema, || Ok(layout.field_schema(position)))?;
        Ok(Data::new(schema, take_field(layout, value, position, self.nulls)?))
    }

    fn extract_from_map(&self, value: Value) -> Result<Value> {
        self.parents.iter().chain([&self.field]).try_fold(value, |value, step| match value {
            Value::Null => Ok(Value::Null),
            Value::Map(mut entries) => Ok(Entries(&mut entries).remove(step)),
            other => Err(needs_fields(&other)),
        })
    }
}

impl Transform for ExtractField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        let value = take(&mut data.value);
        *data = match declared(data.schema.as_ref()) {
            Some(schema) => self.extract_from_struct(schema, value)?,
            None => Data::schemaless(self.extract_from_map(value)?),
        };
        Ok(Some(record))
    }
}

/// Splits a path at the dots that are not in backticks.
fn steps(path: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    let mut pieces = path.split('.');
    while let Some(piece) = pieces.next() {
        let Some(mut piece) = piece.strip_prefix('`') else {
            steps.push(piece.to_owned());
            continue;
        };

        let mut step = String::new();
        // Only a backtick before a dot or the end closes the name, so only there does it need a backslash.
        while !piece.ends_with('`') || piece.ends_with("\\`") {
            step.extend(piece.strip_suffix("\\`").map_or([piece, "."], |start| [start, "`."]));
            piece = pieces.next()?;
        }
        steps.push(step + &piece[..piece.len() - 1]);
    }
    Some(steps)
}
