//! `DropHeaders`, `InsertHeader` and `HeaderFrom`.

use std::sync::Arc;

use highwater_connect_api::model::Schema;
use highwater_connect_api::repair::is_truncation;
use highwater_connect_api::{
    Data, Description, Header, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Side, Transform,
    find_plugin,
};
use highwater_connect_converters::header_converters;

use crate::fields::{Fields, Layout, Nulls, REPLACE_NULL, part};
use crate::keys::{names, possibly_empty};

pub(crate) const DROP_HEADERS: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.DropHeaders"],
        summary: "Removes headers.",
        keys: &[Key::new("headers", KeyType::List, "The names of the headers to remove.").required()],
    },
    create: |setup| Ok(Box::new(DropHeaders(names(&setup.config, "headers")))),
};

pub(crate) const INSERT_HEADER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.InsertHeader"],
        summary: "Adds a header with a fixed value.",
        keys: &[
            Key::new("header", KeyType::String, "The name of the header.").required(),
            Key::new(
                "value.literal",
                KeyType::String,
                "Its value, whose type is inferred as SimpleHeaderConverter does. It must be set, and may be empty.",
            ),
        ],
    },
    create: InsertHeader::create,
};

pub(crate) const HEADER_FROM: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("HeaderFrom"),
        summary: "Copies or moves fields into headers.",
        keys: &[
            Key::new("fields", KeyType::List, "The fields.").required(),
            Key::new("headers", KeyType::List, "The name of a header for each field, in the same order.").required(),
            Key::new("operation", KeyType::Choice(&["copy", "move"]), "`move` also removes the fields.").required(),
            REPLACE_NULL,
        ],
    },
    create: HeaderFrom::create,
};

struct DropHeaders(Vec<String>);

impl Transform for DropHeaders {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        record.headers.retain(|header| !self.0.contains(&header.key));
        Ok(Some(record))
    }
}

struct InsertHeader(Header);

impl InsertHeader {
    fn create(setup: &Setup) -> Result<Box<dyn Transform>> {
        let converters = header_converters();
        let simple = find_plugin(&converters, "SimpleHeaderConverter", |plugin| &plugin.description)
            .expect("plugin is built in");
        let literal = Some(possibly_empty(&setup.config, "value.literal")?).filter(|literal| *literal != "null");
        let data = (simple.create)(setup)?.decode(literal.map(|literal| literal.to_owned().into()).as_ref())?;
        Ok(Box::new(Self(Header { key: setup.config.string("header").to_owned(), data })))
    }
}

impl Transform for InsertHeader {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        record.headers.push(self.0.clone());
        Ok(Some(record))
    }
}

struct HeaderFrom {
    side: Side,
    fields: Vec<String>,
    headers: Vec<String>,
    is_move: bool,
    nulls: Nulls,
    plans: SchemaCache<Plan>,
}

struct Plan {
    /// The position and the schema of each header's field.
    sources: Vec<(usize, Arc<Schema>)>,
    /// The positions of the other fields, and the schema of a struct that has only those.
    kept: Vec<usize>,
    rest: Arc<Schema>,
}

impl HeaderFrom {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let fields = names(config, "fields");
        let headers = names(config, "headers");
        if fields.len() != headers.len() {
            return Err(Problem::new("headers", "must have as many items as fields").into());
        }

        let is_move = config.string("operation") == "move";
        let nulls = Nulls::new(config);
        Ok(Box::new(Self { side: *side, fields, headers, is_move, nulls, plans: SchemaCache::default() }))
    }

    /// The values of the headers.
    fn extract(&mut self, data: &mut Data) -> Result<Vec<Data>> {
        match Fields::of(data)? {
            Fields::Map(mut entries) => {
                let values = self.fields.iter().map(|name| Data::schemaless(entries.get(name).clone())).collect();
                if self.is_move {
                    for name in &self.fields {
                        entries.remove(name);
                    }
                }
                Ok(values)
            }
            Fields::Struct(mut row) => {
                let plan = self.plans.get(row.layout.schema, || Plan::new(row.layout, &self.fields))?;
                let value = |(position, schema): &(usize, _)| Data::new(schema, row.copy(*position, self.nulls));
                let values = plan.sources.iter().map(value).collect();
                if self.is_move {
                    row.keep(&plan.kept, self.nulls);
                    data.schema = Some(Arc::clone(&plan.rest));
                }
                Ok(values)
            }
        }
    }
}

impl Transform for HeaderFrom {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if self.side == Side::Key && is_truncation(&record) {
            return Ok(Some(record));
        }

        let values = self.extract(part(&mut record, self.side))?;
        record.headers.extend(self.headers.iter().cloned().zip(values).map(|(key, data)| Header { key, data }));
        Ok(Some(record))
    }
}

impl Plan {
    fn new(layout: Layout<'_>, names: &[String]) -> Result<Self> {
        let mut sources = Vec::new();
        for name in names {
            let position = layout.position(name)?;
            sources.push((position, layout.field_schema(position)));
        }

        let mut kept = Vec::new();
        let mut fields = Vec::new();
        for (position, field) in layout.fields().iter().enumerate() {
            if !names.contains(&field.name) {
                kept.push(position);
                fields.push(field.clone());
            }
        }
        Ok(Self { sources, kept, rest: layout.with_fields(fields)? })
    }
}
