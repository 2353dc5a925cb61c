//! Compiles the `arg.properties` of an Avro schema. It walks the schema's JSON together with its types.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_connect_api::model::{Codec, Kind, Schema, StructId, Type, Value};
use highwater_connect_api::{Error, Result};
use highwater_formats::json::{Json, JsonCodec, describe_kind};

use crate::numbers::Numbers;
use crate::random::SIZE_MAX;
use crate::rule::{Rule, Rules};
use crate::text::Text;

const DEFAULT_LENGTHS: Range<usize> = 8..16;
const RANDOM_UUID: &str = "[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}";

/// `json` is the canonical form of the Avro schema that `schema` was made from.
pub(crate) fn compile(schema: &Schema, json: &Json) -> Result<Rules> {
    let mut compiler = Compiler { schema, records: BTreeMap::new(), fixed_sizes: BTreeMap::new() };
    let root = compiler.rule(&schema.root().kind, json)?;
    Ok(Rules { root, records: compiler.records })
}

struct Compiler<'a> {
    schema: &'a Schema,
    records: BTreeMap<StructId, Rule>,
    /// By the type's name without its namespace.
    fixed_sizes: BTreeMap<String, usize>,
}

impl Compiler<'_> {
    fn rule(&mut self, kind: &Kind, json: &Json) -> Result<Rule> {
        if let Some(branches) = json.as_array() {
            return self.union(kind, branches);
        }
        let properties = member(json, "arg.properties");
        if *kind == Kind::String {
            if *properties == Json::Null && member(json, "logicalType").as_str() == Some("uuid") {
                return Text::matching(RANDOM_UUID, None).map(Rule::Text);
            }
            return self.string(properties);
        }

        // A type with options is compiled too, since it may define types that are used elsewhere.
        check_names(kind, properties)?;
        let generated = self.generated(kind, json, properties)?;
        let rule = self.options(kind, properties)?.unwrap_or(generated);
        match kind {
            Kind::Struct(id) if json.get("fields").is_some() => {
                self.records.insert(*id, rule);
                Ok(Rule::Record(*id))
            }
            _ => Ok(rule),
        }
    }

    fn generated(&mut self, kind: &Kind, json: &Json, properties: &Json) -> Result<Rule> {
        let lengths = lengths(properties)?.unwrap_or(DEFAULT_LENGTHS);
        Ok(match kind {
            Kind::Boolean => boolean(properties)?,
            Kind::Bytes => Rule::Bytes(self.fixed_size(json).map_or(lengths, |size| size..size + 1)),
            Kind::Array(item) => Rule::Array(lengths, self.rule(&item.kind, member(json, "items"))?.into()),
            Kind::Map(_, value) => {
                let keys = self.string(member(properties, "keys"))?;
                Rule::Map(lengths, keys.into(), self.rule(&value.kind, member(json, "values"))?.into())
            }
            Kind::Struct(id) => self.record(*id, json)?,
            Kind::Enum(symbols) if symbols.symbols().is_empty() => return Err(Error::config("the enum has no symbol")),
            Kind::Enum(symbols) => Rule::Enum(symbols.symbols().len()),
            // Avro's null is a union without branches.
            Kind::Union(_) => Rule::Constant(Value::Null, 0),
            _ => Rule::Numbers(Numbers::new(kind, properties)?),
        })
    }

    fn record(&mut self, id: StructId, json: &Json) -> Result<Rule> {
        let Some(definitions) = member(json, "fields").as_array() else { return Ok(Rule::Record(id)) };
        let mut rules = Vec::new();
        for (field, definition) in self.schema[id].fields().iter().zip(definitions) {
            let rule = self.rule(&field.ty.kind, member(definition, "type"));
            rules.push(rule.map_err(|error| error.about(format_args!("field {}", field.name)))?);
        }
        Ok(Rule::Fields(rules))
    }

    fn union(&mut self, kind: &Kind, branches: &[Json]) -> Result<Rule> {
        let is_null = |branch: &Json| branch.get("type").unwrap_or(branch).as_str() == Some("null");
        let mut rules = Vec::new();
        for (position, branch) in branches.iter().filter(|branch| !is_null(branch)).enumerate() {
            rules.push(match kind {
                Kind::Union(fields) => Rule::Branch(position, self.rule(&fields[position].ty.kind, branch)?.into()),
                _ => self.rule(kind, branch)?,
            });
        }
        if branches.iter().any(is_null) {
            rules.push(Rule::Constant(Value::Null, 0));
        }
        if rules.is_empty() { Err(Error::config("the union has no branch")) } else { Ok(Rule::OneOf(rules)) }
    }

    fn string(&self, properties: &Json) -> Result<Rule> {
        check_names(&Kind::String, properties)?;
        let text = |name| {
            let invalid = || Error::config(format_args!("{name} must be a string"));
            properties.get(name).map(|json| json.as_str().ok_or_else(invalid)).transpose()
        };

        let rule = if let Some(options) = self.options(&Kind::String, properties)? {
            options
        } else if properties.get("iteration").is_some() {
            Rule::Numbers(Numbers::new(&Kind::String, properties)?)
        } else if let Some(pattern) = text("regex")? {
            Rule::Text(Text::matching(pattern, lengths(properties)?)?)
        } else {
            Rule::Text(Text::letters(lengths(properties)?.unwrap_or(DEFAULT_LENGTHS)))
        };
        Ok(Rule::Affixed(
            text("prefix")?.unwrap_or_default().into(),
            rule.into(),
            text("suffix")?.unwrap_or_default().into(),
        ))
    }

    fn options(&self, kind: &Kind, properties: &Json) -> Result<Option<Rule>> {
        let Some(options) = properties.get("options") else { return Ok(None) };
        let Some(options) = options.as_array().filter(|options| !options.is_empty()) else {
            return Err(Error::config("options must be an array of at least one value; a file is not supported"));
        };

        let codec = JsonCodec::new(self.schema.with_root(Type::from(kind.clone())));
        let mut rules = Vec::new();
        for option in options {
            let text = option.to_string();
            let value = codec.decode(text.as_bytes()).map_err(|error| Error::config(error).about("options"))?;
            rules.push(Rule::Constant(value, text.len()));
        }
        Ok(Some(Rule::OneOf(rules)))
    }

    /// The size of a `fixed` that `json` defines or refers to.
    fn fixed_size(&mut self, json: &Json) -> Option<usize> {
        let name = json.get("name").unwrap_or(json).as_str()?.rsplit('.').next()?;
        if let Some(size) = member(json, "size").as_i64() {
            self.fixed_sizes.insert(name.to_owned(), size.try_into().ok()?);
        }
        self.fixed_sizes.get(name).copied()
    }
}

/// The member of an object; null if there is none.
pub(crate) fn member<'a>(json: &'a Json, name: &str) -> &'a Json {
    json.get(name).unwrap_or(&Json::Null)
}

/// Rejects the properties that would have no effect.
fn check_names(kind: &Kind, properties: &Json) -> Result<()> {
    let allowed: &[&str] = match kind {
        Kind::Boolean => &["options", "iteration", "odds"],
        Kind::String => &["options", "iteration", "regex", "length", "prefix", "suffix"],
        Kind::Bytes | Kind::Array(_) => &["options", "length"],
        Kind::Map(..) => &["options", "length", "keys"],
        Kind::Struct(_) | Kind::Enum(_) | Kind::Union(_) => &["options"],
        _ => &["options", "iteration", "range"],
    };
    check_members(properties, &format!("arg.properties of {}", describe_kind(kind)), allowed)?;

    let methods = ["options", "iteration", "range", "regex", "odds"];
    let given: Vec<_> = methods.into_iter().filter(|name| properties.get(name).is_some()).collect();
    if given.len() > 1 {
        return Err(Error::config(format_args!("{} exclude each other", given.join(" and "))));
    }
    Ok(())
}

/// Checks that `json` is null, or an object with some of the `allowed` members.
pub(crate) fn check_members(json: &Json, subject: &str, allowed: &[&str]) -> Result<()> {
    if *json == Json::Null
        || json.as_object().is_some_and(|object| object.iter().all(|(name, _)| allowed.contains(&name)))
    {
        return Ok(());
    }
    Err(Error::config(format_args!("{subject} must be an object with only {}", allowed.join(", "))))
}

fn lengths(properties: &Json) -> Result<Option<Range<usize>>> {
    let Some(length) = properties.get("length") else { return Ok(None) };
    let invalid = || Error::config(format_args!("length must be from 0 to {SIZE_MAX}, with min below max"));
    let number = |json: &Json| {
        json.as_i64().and_then(|number| number.try_into().ok()).filter(|number| *number <= SIZE_MAX).ok_or_else(invalid)
    };
    if length.as_object().is_none() {
        return number(length).map(|exact| Some(exact..exact + 1));
    }

    check_members(length, "length", &["min", "max"])?;
    let start = length.get("min").map_or(Ok(0), number)?;
    let end = length.get("max").map_or(Ok(start + DEFAULT_LENGTHS.len()), number)?;
    if start < end { Ok(Some(start..end)) } else { Err(invalid()) }
}

fn boolean(properties: &Json) -> Result<Rule> {
    if let Some(iteration) = properties.get("iteration") {
        check_members(iteration, "iteration", &["start"])?;
        let first = member(iteration, "start").as_bool();
        return first.map(Rule::Alternating).ok_or_else(|| Error::config("start must be true or false"));
    }
    let odds = properties.get("odds").map_or(Some(0.5), Json::as_f64).filter(|odds| (0.0..=1.0).contains(odds));
    odds.map(Rule::Odds).ok_or_else(|| Error::config("odds must be a number from 0 to 1"))
}
