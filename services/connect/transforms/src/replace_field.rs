//! `ReplaceField`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connect_api::model::{Field, Schema};
use highwater_connect_api::{
    Description, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Side, Transform,
};

use crate::fields::{Fields, Layout, Nulls, REPLACE_NULL, part};
use crate::keys::names;

pub(crate) const REPLACE_FIELD: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("ReplaceField"),
        summary: "Removes and renames fields.",
        keys: &[
            Key::new("exclude", KeyType::List, "The fields to remove, even if `include` has them.")
                .aliases(&["blacklist"]),
            Key::new("include", KeyType::List, "If it is set, the only fields to keep.").aliases(&["whitelist"]),
            Key::new("renames", KeyType::List, "Pairs `old:new`. `include` and `exclude` refer to the old names."),
            REPLACE_NULL,
        ],
    },
    create: ReplaceField::create,
};

struct ReplaceField {
    side: Side,
    rules: Rules,
    nulls: Nulls,
    /// The positions of the fields that are kept, and the new schema.
    plans: SchemaCache<(Vec<usize>, Arc<Schema>)>,
}

struct Rules {
    exclude: BTreeSet<String>,
    include: BTreeSet<String>,
    renames: BTreeMap<String, String>,
}

impl ReplaceField {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let pair = |item: &str| match item.split_once(':') {
            Some((old, new)) if !new.is_empty() && !new.contains(':') => Ok((old.to_owned(), new.to_owned())),
            _ => Err(Problem::new("renames", "must be pairs old:new").into()),
        };
        let rules = Rules {
            exclude: names(config, "exclude").into_iter().collect(),
            include: names(config, "include").into_iter().collect(),
            renames: config.list("renames").into_iter().map(pair).collect::<Result<_>>()?,
        };
        Ok(Box::new(Self { side: *side, rules, nulls: Nulls::new(config), plans: SchemaCache::default() }))
    }
}

impl Transform for ReplaceField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        if data.is_null() {
            return Ok(Some(record));
        }

        match Fields::of(data)? {
            Fields::Map(mut entries) => {
                let replace = |(name, value)| Some((self.rules.new_name(name)?, value));
                let kept = entries.drain().filter_map(|entry| entry.map(replace).transpose()).collect::<Result<_>>()?;
                entries.fill(kept)?;
            }
            Fields::Struct(mut row) => {
                let (kept, schema) = self.plans.get(row.layout.schema, || self.rules.plan(row.layout))?;
                row.keep(kept, self.nulls);
                data.schema = Some(Arc::clone(schema));
            }
        }
        Ok(Some(record))
    }
}

impl Rules {
    /// The name in the result, if the field is kept.
    fn new_name(&self, name: String) -> Option<String> {
        let is_kept = !self.exclude.contains(&name) && (self.include.is_empty() || self.include.contains(&name));
        is_kept.then(|| self.renames.get(&name).cloned().unwrap_or(name))
    }

    fn plan(&self, layout: Layout<'_>) -> Result<(Vec<usize>, Arc<Schema>)> {
        let replace = |(position, Field { name, ty })| Some((position, Field::new(self.new_name(name)?, ty)));
        let (kept, fields) = layout.fields().iter().cloned().enumerate().filter_map(replace).unzip();
        Ok((kept, layout.with_fields(fields)?))
    }
}
