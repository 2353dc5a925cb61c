//! The columns of a topic that is queried without a declaration.
//!
//! Invariant: an inferred column has the values of its field, unchanged. The columns come from a sample, so they are
//! read exactly, and a record that does not fit ends the query.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use highwater_formats::SchemaType;
use highwater_formats::connect::{Decoding, Options};
use highwater_formats::framing::{SchemaRef, split_message_indexes};
use highwater_formats::json::Json;
use highwater_sql_expr::common_type;
use highwater_sql_expr::logical::ConnectSchema;
use highwater_sql_syntax::ast::Name;
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Error, Result, Type};

use crate::source::{COLUMNS_MAX, Column, Encoding, Format, Part, ROWOFFSET, ROWPARTITION, ROWTIME};
use crate::topics::{self, Edge};
use crate::{Columns, Platform, Registry, Source, catalog, codec};

/// What is deeper stays JSON text.
const DEPTH_MAX: usize = 8;
/// The schemas of a sample whose fields are compared. Each may need a request to the registry.
const SCHEMAS_MAX: usize = 8;

/// How the fields of records become columns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mapping {
    /// Objects are structs with the fields of the sample. A field with the name of a pseudocolumn is left out.
    Structs,
    /// Objects of JSON without a schema are decoded as their text. A reserved name gets a trailing underscore.
    Documents,
}

/// What the columns of an undeclared topic may get wrong. Fields have the names that the records have.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// The fields that are read as text only because they are null in the sample.
    pub untyped: Vec<String>,
    /// The fields of the sample's other schemas that have no column.
    pub omitted: BTreeSet<String>,
}

/// A stream over the topic of this name, if there is one. Its columns come from the registry, or from its last records.
pub(crate) fn of_topic(platform: &dyn Platform, name: &Name) -> Result<Option<Source>> {
    let topics = platform.topics(None)?;
    let by_name: BTreeMap<_, _> = topics.iter().map(|topic| (topic.0.clone(), topic)).collect();
    let Ok((topic, info)) = catalog::find(&by_name, name, "topic") else { return Ok(None) };
    let (source, _) = of_sample(platform, &name.text, topic, info.partitions, Mapping::Structs)?;
    Ok(Some(source))
}

/// The same for a topic that is known to exist.
pub(crate) fn of_sample(
    platform: &dyn Platform,
    name: &str,
    topic: &str,
    partitions: i32,
    mapping: Mapping,
) -> Result<(Source, Gaps)> {
    let mut sample = topics::sample(platform, topic, partitions, Edge::Newest)?;
    if mapping == Mapping::Documents && sample.iter().all(|(_, record)| record.value.is_none()) {
        // The topic may end in tombstones or aborted transactions.
        sample = topics::sample(platform, topic, partitions, Edge::Oldest)?;
    }
    let keys: Vec<_> = sample.iter().filter_map(|(_, record)| record.key.as_deref()).collect();
    let values: Vec<_> = sample.iter().filter_map(|(_, record)| record.value.as_deref()).collect();

    let mut source = Source::new(name, topic, partitions);
    if !keys.is_empty() {
        add_columns(&mut source, Part::Key, of_bytes(&keys, Part::Key));
    }

    let (format, mut fields, gaps) = of_values(platform, &source, &values)?;
    fields.retain(|(name, _)| mapping == Mapping::Documents || !is_reserved(name));
    if mapping == Mapping::Documents {
        // PostgreSQL's dialect decides by their use whether numbers may be read as text.
        for (_, ty) in &mut fields {
            *ty = nulls_as_strings(ty);
        }
    }
    add_columns(&mut source, Part::Value, (format, fields));

    if mapping == Mapping::Documents
        && source.value.encoding == Encoding::Json
        && values.iter().all(|bytes| codec::schema_of_envelope(bytes).is_none())
    {
        for (_, ty) in source.value.inferred.iter_mut().flatten().filter(|(_, ty)| is_document(ty)) {
            *ty = Type::String;
        }
    }
    Ok((source, gaps))
}

/// Whether a JSON object has a number, or an array of numbers, in a field.
pub(crate) fn has_number(document: &[u8], field: &str) -> bool {
    fields_of_documents(&[document])
        .iter()
        .any(|(name, ty)| name.eq_ignore_ascii_case(field) && scalar_of(ty).is_number())
}

/// The format and the columns of a registered schema. `message` has the indexes of a message of Protobuf.
pub(crate) fn of_schema(
    registry: &dyn Registry,
    schema: SchemaRef,
    message: &[usize],
    subject: &str,
    single_name: &str,
    keeps_case: bool,
) -> Result<(Format, Columns)> {
    let parsed = registry.schema(schema, subject).map_err(Error::new)?;
    let message = if parsed.kind() == SchemaType::Protobuf { message } else { &[0] };
    let decoding = Decoding::new(&parsed, message, Options::default()).map_err(Error::new)?;
    let (columns, wraps) = codec::columns_of(decoding.schema(), single_name, keeps_case);
    let encoding = match parsed.kind() {
        SchemaType::Avro => Encoding::Avro,
        SchemaType::Protobuf => Encoding::Protobuf,
        SchemaType::Json => Encoding::JsonSr,
    };
    Ok((Format::new(encoding, wraps), columns))
}

/// The format and the fields of the values in a sample of a source's topic.
fn of_values(platform: &dyn Platform, source: &Source, values: &[&[u8]]) -> Result<(Format, Columns, Gaps)> {
    let registry = &*platform.services().registry;
    let subject = source.subject(Part::Value);
    let mut gaps = Gaps::default();
    if let Some((format, fields)) = of_registered(registry, &subject, values) {
        gaps.omitted = omitted_fields(registry, &subject, values, &fields);
        return Ok((format, fields, gaps));
    }

    let mut fields = fields_of_documents(values);
    if fields.is_empty() {
        let (format, fields) = of_bytes(values, Part::Value);
        return Ok((format, fields, gaps));
    }

    if fields.iter().any(|(_, ty)| is_untyped(ty)) {
        adopt_older_numbers(platform, source, &mut fields)?;
    }
    gaps.untyped = fields.iter().filter(|(_, ty)| is_untyped(ty)).map(|(name, _)| name.clone()).collect();
    Ok((Format::new(Encoding::Json, true), fields, gaps))
}

/// Gives fields without a type that of their numbers in the topic's first records. As text, they would sort wrongly.
fn adopt_older_numbers(platform: &dyn Platform, source: &Source, fields: &mut Columns) -> Result<()> {
    let sample = topics::sample(platform, &source.topic, source.partitions, Edge::Oldest)?;
    let values: Vec<_> = sample.iter().filter_map(|(_, record)| record.value.as_deref()).collect();
    let older: BTreeMap<_, _> = fields_of_documents(&values).into_iter().collect();

    for (name, ty) in fields.iter_mut().filter(|(_, ty)| is_untyped(ty)) {
        if let Some(found) = older.get(name)
            && !is_untyped(found)
            && scalar_of(found).is_number()
        {
            *ty = widen(ty.clone(), found.clone());
        }
    }
    Ok(())
}

/// The fields that some schemas of a sample have beyond `columns`.
fn omitted_fields(registry: &dyn Registry, subject: &str, values: &[&[u8]], columns: &Columns) -> BTreeSet<String> {
    let mut record_types = BTreeSet::new();
    let mut is_protobuf = BTreeMap::new();
    for (schema, payload) in values.iter().filter_map(|bytes| SchemaRef::split(bytes).ok()) {
        let has_indexes = *is_protobuf.entry(schema).or_insert_with(|| {
            registry.schema(schema, subject).is_ok_and(|parsed| parsed.kind() == SchemaType::Protobuf)
        });
        record_types.insert((schema, if has_indexes { message_of(payload) } else { vec![0] }));
        if record_types.len() == SCHEMAS_MAX {
            break;
        }
    }

    let mut names = BTreeSet::new();
    for (schema, message) in record_types {
        if let Ok((_, fields)) = of_schema(registry, schema, &message, subject, Part::Value.column_name(), true) {
            names.extend(fields.into_iter().map(|(name, _)| name));
        }
    }
    names.retain(|name| !columns.iter().any(|(column, _)| column.eq_ignore_ascii_case(name)));
    names
}

/// The indexes of the message in a payload of Protobuf.
fn message_of(payload: &[u8]) -> Vec<usize> {
    split_message_indexes(payload).map_or_else(|_| vec![0], |(indexes, _)| indexes)
}

/// A type itself, or that of its elements.
fn scalar_of(ty: &Type) -> &Type {
    if let Type::Array(element) = ty { element } else { ty }
}

fn is_untyped(ty: &Type) -> bool {
    *scalar_of(ty) == Type::Null
}

pub(crate) fn is_reserved(name: &str) -> bool {
    [Part::Key.column_name(), ROWTIME, ROWPARTITION, ROWOFFSET].contains(&name.to_uppercase().as_str())
}

/// Whether a type is neither a scalar nor an array of scalars.
fn is_document(ty: &Type) -> bool {
    match ty {
        Type::Array(element) => element.is_nested(),
        other => other.is_nested(),
    }
}

fn add_columns(source: &mut Source, part: Part, (format, fields): (Format, Columns)) {
    for (mut name, ty) in capitalize_fields(&fields) {
        if part == Part::Value && is_reserved(&name) {
            while fields.iter().any(|(taken, _)| taken.eq_ignore_ascii_case(&name)) {
                name.push('_');
            }
        }
        source.columns.push(Column { name, ty: nulls_as_strings(&ty), role: part.role() });
    }

    let format = Format { inferred: Some(fields), ..format };
    match part {
        Part::Key => source.key = format,
        Part::Value => source.value = format,
    }
}

/// By the newest schema in the sample, since that can read the records of older ones.
fn of_registered(registry: &dyn Registry, subject: &str, values: &[&[u8]]) -> Option<(Format, Columns)> {
    let last = SchemaRef::split(values.last()?).ok()?;
    // A version that another subject had first has a lower id than the versions before it.
    let latest = registry.latest(subject).ok().flatten().map(SchemaRef::Id);
    let framed = values.iter().filter_map(|bytes| SchemaRef::split(bytes).ok());
    let newest = framed.max_by_key(|(schema, _)| (Some(*schema) == latest, *schema))?;

    // A damaged record may seem to name a newer one.
    [newest, last].into_iter().find_map(|(schema, payload)| {
        let message = message_of(payload);
        let (mut format, columns) =
            of_schema(registry, schema, &message, subject, Part::Value.column_name(), true).ok()?;
        if let SchemaRef::Id(id) = schema {
            format.schema_id = Some(id);
        }
        Some((format, columns))
    })
}

/// The fields of the values that are JSON objects.
fn fields_of_documents(values: &[&[u8]]) -> Columns {
    let type_of = |bytes: &&[u8]| {
        let document = Json::parse(str::from_utf8(bytes).ok()?).ok()?;
        document.as_object()?;
        Some(of_json(&document, codec::schema_of_envelope(bytes).as_ref(), 0))
    };
    let Some(Type::Struct(fields)) = values.iter().filter_map(type_of).reduce(widen) else { return Columns::new() };
    fields
}

/// A single column of text or bytes.
fn of_bytes(sample: &[&[u8]], part: Part) -> (Format, Columns) {
    let is_text = sample.iter().all(|bytes| str::from_utf8(bytes).is_ok_and(|text| !text.contains('\0')));
    let ty = if is_text { Type::String } else { Type::Bytes };
    (Format::new(Encoding::Kafka, false), vec![(part.column_name().to_owned(), ty)])
}

fn of_json(json: &Json, schema: Option<&ConnectSchema>, depth: usize) -> Type {
    let scale = schema.and_then(|schema| u8::try_from(schema.decimal_scale()?).ok());
    if let Some(scale @ ..=DECIMAL_DIGITS_MAX) = scale {
        return Type::Decimal(DECIMAL_DIGITS_MAX, scale);
    }

    match json {
        Json::Null => Type::Null,
        Json::Bool(_) => Type::Boolean,
        Json::Number(number) => of_number(number.as_str()),
        Json::Array(pairs)
            if depth < DEPTH_MAX
                && let Some(map) = schema.filter(|schema| schema.kind == "map") =>
        {
            of_pairs(pairs, map, depth + 1)
        }
        Json::Array(items) if depth < DEPTH_MAX => {
            let schema = schema.and_then(|schema| schema.items.as_deref());
            Type::Array(items.iter().map(|item| of_json(item, schema, depth + 1)).fold(Type::Null, widen).into())
        }
        Json::Object(object) if depth < DEPTH_MAX => {
            let fields = object.iter().take(COLUMNS_MAX).map(|(name, value)| {
                let schema = schema.and_then(|schema| schema.field(name));
                (name.to_owned(), of_json(value, schema, depth + 1))
            });
            Type::Struct(merge_fields(Vec::new(), fields.collect()))
        }
        Json::String(_) | Json::Array(_) | Json::Object(_) => Type::String,
    }
}

/// The type of a map that Connect has written as an array of pairs.
fn of_pairs(pairs: &[Json], schema: &ConnectSchema, depth: usize) -> Type {
    let mut keys = Type::Null;
    let mut values = Type::Null;
    for pair in pairs {
        if let Json::Array(pair) = pair
            && let [key, value] = &pair[..]
        {
            keys = widen(keys, of_json(key, schema.keys.as_deref(), depth));
            values = widen(values, of_json(value, schema.items.as_deref(), depth));
        }
    }
    Type::Map(keys.into(), values.into())
}

fn of_number(text: &str) -> Type {
    let digits = text.trim_start_matches('-');
    let is_integer = digits.bytes().all(|byte| byte.is_ascii_digit());

    if text.parse::<i64>().is_ok() {
        Type::BigInt
    } else if is_integer && digits.len() <= DECIMAL_DIGITS_MAX.into() {
        Type::Decimal(DECIMAL_DIGITS_MAX, 0)
    } else if !is_integer && text.parse().is_ok_and(f64::is_finite) {
        Type::Double
    } else {
        Type::String
    }
}

/// A type for the values of both. Anything can be read as a string.
fn widen(one: Type, other: Type) -> Type {
    match (one, other) {
        (Type::Struct(fields), Type::Struct(more)) => Type::Struct(merge_fields(fields, more)),
        (Type::Array(one), Type::Array(other)) => Type::Array(widen(*one, *other).into()),
        (Type::Map(keys, values), Type::Map(more_keys, more_values)) => {
            Type::Map(widen(*keys, *more_keys).into(), widen(*values, *more_values).into())
        }
        (one, other) => common_type(&one, &other).unwrap_or(Type::String),
    }
}

/// Names that differ only in case are one field, until an object has both.
fn merge_fields(mut fields: Columns, more: Columns) -> Columns {
    let mut known = spellings(&fields);
    let added = spellings(&more);

    for (name, ty) in more {
        let capitals = name.to_uppercase();
        let has_twin = added[&capitals].len() > 1;
        let alike = known.entry(capitals).or_default();

        if let Some(&at) = alike.iter().find(|at| fields[**at].0 == name || alike.len() == 1 && !has_twin) {
            let narrow = std::mem::replace(&mut fields[at].1, Type::Null);
            fields[at].1 = widen(narrow, ty);
        } else if fields.len() < COLUMNS_MAX - 1 {
            alike.push(fields.len());
            fields.push((name, ty));
        }
    }
    fields
}

/// The positions of fields by their names in capitals.
fn spellings(fields: &Columns) -> BTreeMap<String, Vec<usize>> {
    let mut positions = BTreeMap::<_, Vec<_>>::new();
    for (at, (name, _)) in fields.iter().enumerate() {
        positions.entry(name.to_uppercase()).or_default().push(at);
    }
    positions
}

fn nulls_as_strings(ty: &Type) -> Type {
    let Ok(replaced) = ty.map_parts(|part| Ok::<_, Infallible>(nulls_as_strings(part)));
    if replaced == Type::Null { Type::String } else { replaced }
}

/// Turns names into capitals, at any depth, except those that would then be equal.
fn capitalize_fields(fields: &Columns) -> Columns {
    let spellings = spellings(fields);
    let column = |(name, ty): &(String, Type)| {
        let capitals = name.to_uppercase();
        (if spellings[&capitals].len() == 1 { capitals } else { name.clone() }, capitalize(ty))
    };
    fields.iter().map(column).collect()
}

fn capitalize(ty: &Type) -> Type {
    if let Type::Struct(fields) = ty {
        return Type::Struct(capitalize_fields(fields));
    }
    let Ok(capitalized) = ty.map_parts(|part| Ok::<_, Infallible>(capitalize(part)));
    capitalized
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    /// Queries a topic whose first record is beyond the sample.
    fn select(items: &str, first: &str, others: &str) -> Result<String, String> {
        let mut fixture = Fixture::default();
        fixture.produce_values("t", std::iter::once(first).chain([others; 1000]));

        let plain = fixture.try_rows(&format!("SELECT {items} FROM t LIMIT 1;"));
        assert_eq!(fixture.try_rows(&format!("SELECT {items} FROM t EMIT CHANGES LIMIT 1;")), plain);
        plain.map(|rows| rows.concat())
    }

    #[test]
    fn a_value_that_an_inferred_column_would_change_ends_the_query() {
        let cases = [
            (r#"{"a":2.5}"#, r#"{"a":2}"#),
            (r#"{"a":"007"}"#, r#"{"a":7}"#),
            (r#"{"a":9007199254740993}"#, r#"{"a":0.5}"#),
            (r#"{"a":1e999}"#, r#"{"a":0.5}"#),
            (r#"{"a":[{"b":1e-2}]}"#, r#"{"a":[{"b":1}]}"#),
            (r#"{"a":3}"#, r#"{"a":{"b":1}}"#),
            (r#"{"A":1,"a":2}"#, r#"{"a":2}"#),
            (r#"{"a":2,"A":1}"#, r#"{"a":2}"#),
            (r#"{"a":1234567890.1234567891}"#, r#"{"a":0.5}"#),
            (r#"{"a":1e-999}"#, r#"{"a":0.5}"#),
            (r#"{"a":{"b":1,"c":2}}"#, r#"{"a":{"b":1}}"#),
            (r#"{"a":[{"c":2}]}"#, r#"{"a":[{"b":1}]}"#),
            (r#"{"a":{"b":9}}"#, r#"{"a":{"b":null}}"#),
        ];
        for (first, others) in cases {
            let error = select("a", first, others).unwrap_err();
            assert!(error.starts_with("offset 0 of t-0") && error.ends_with("CREATE STREAM"), "{first}: {error}");
        }
    }

    #[test]
    fn a_star_does_not_leave_out_a_field_beyond_the_sample() {
        let error = select("*", r#"{"a":1,"b":2}"#, r#"{"a":2}"#).unwrap_err();
        assert!(error.contains("the field b has no column"), "{error}");
    }

    #[test]
    fn a_sum_has_the_fraction_among_its_integers() {
        let mut fixture = Fixture::default();
        fixture.produce_values("t", [r#"{"a":10}"#, r#"{"a":999.5}"#, r#"{"a":20}"#]);
        assert_eq!(fixture.rows("SELECT SUM(a) FROM t;"), ["1029.5"]);
    }

    #[test]
    fn inferred_columns_have_the_values_of_their_fields() {
        let cases = [
            ("*", r#"{"a":1,"b":null}"#, r#"{"a":2}"#, "1"),
            ("a", r#"{"a":1,"b":2}"#, r#"{"a":2}"#, "1"),
            ("s->a", r#"{"s":{"a":1,"b":2}}"#, r#"{"s":{"a":2}}"#, "1"),
            ("a", r#"{"a":0.10000000000000001}"#, r#"{"a":0.5}"#, "0.1"),
            ("a", r#"{"a":"x"}"#, r#"{"a":null}"#, "x"),
            ("a", r#"{"a":4.0}"#, r#"{"a":2}"#, "4"),
            ("a", r#"{"a":18446744073709551613}"#, r#"{"a":18446744073709551614}"#, "18446744073709551613"),
            ("`e`", r#"{"E":1}"#, r#"{"e":"x","E":2}"#, "null"),
            ("s->`e`, s->`E`", r#"{"s":{"E":1,"e":2}}"#, r#"{"s":{"e":0,"E":0}}"#, "2|1"),
            ("a", r#"{"a":1,"unused":0.5}"#, r#"{"a":2,"unused":1}"#, "1"),
        ];
        for (items, first, others, expected) in cases {
            assert_eq!(select(items, first, others).as_deref(), Ok(expected), "{first}");
        }
        assert!(select("a", "not JSON", r#"{"a":2}"#).unwrap_err().contains("offset 0 of t-0"));
    }
}
