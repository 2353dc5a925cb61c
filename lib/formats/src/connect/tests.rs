use super::*;
use crate::json::JsonCodec;
use crate::model::{Field, Kind, SchemaBuilder, Type};

fn named(name: &str, kind: Kind) -> Type {
    let parameters = [("allowed".to_owned(), "a,\"b\"".to_owned())].into();
    Type { name: Some(name.to_owned()), version: Some(1), parameters, ..Type::optional(kind) }
}

/// Like Debezium's envelope, with every kind, and with the row's struct defined twice as in one read from JSON.
fn envelope() -> (Schema, Value) {
    let mut builder = SchemaBuilder::default();
    let [root, before, after] =
        ["Envelope", "Value", "Value"].map(|name| builder.declare(format!("my-db.2024.{name}")));
    let optional = |name, kind| Field::new(name, Type::optional(kind));
    let row = vec![
        optional("tiny", Kind::Int8),
        optional("small", Kind::Int16),
        optional("first name", Kind::String),
        optional("名前", Kind::Bytes),
        optional("price", Kind::Decimal { precision: Some(9), scale: 2 }),
        optional("hundreds", Kind::Decimal { precision: None, scale: -2 }),
        optional("day", Kind::Date),
        optional("time", Kind::Time),
        optional("at", Kind::Timestamp),
        Field::new("micros", named("io.debezium.time.MicroTimestamp", Kind::Int64)),
        optional("ratios", Kind::Array(Box::new(Kind::Float32.into()))),
        optional("by_id", Kind::Map(Box::new(Kind::Int32.into()), Box::new(Kind::Float64.into()))),
        optional("by_name", Kind::Map(Box::new(Kind::String.into()), Box::new(Kind::Boolean.into()))),
    ];
    builder.define(before, row.clone());
    builder.define(after, row);
    builder.define(root, vec![optional("before", Kind::Struct(before)), optional("after", Kind::Struct(after))]);
    let schema = builder.finish(Type { version: Some(2), ..Kind::Struct(root).into() });
    let text = r#"{"before":{"ratios":[],"by_id":{},"by_name":{}},"after":{"tiny":-128,"small":0,"first name":"",
        "名前":"/wA=","price":-12.50,"hundreds":1200,"day":"1969-02-28","time":"23:59:59.999","at":-1,"micros":7,
        "ratios":[0.5],"by_id":{"3":1e300},"by_name":{"a":true}}}"#;
    let value = value(&schema, text);
    (schema, value)
}

fn value(schema: &Schema, text: &str) -> Value {
    JsonCodec::new(schema.clone()).decode(text.as_bytes()).unwrap()
}

fn text(schema: &Schema, value: &Value) -> String {
    let mut out = Vec::new();
    JsonCodec::new(schema.clone()).encode(value, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn parse(language: SchemaType, text: &str) -> ParsedSchema {
    ParsedSchema::parse(language, text, &[]).unwrap()
}

/// Reads by way of the text, as a consumer does.
fn round_trip(encoding: &Encoding, value: &Value) -> Result<(Arc<Schema>, Value), CodecError> {
    let mut payload = Vec::new();
    encoding.encode(value, &mut payload)?;
    let source = parse(encoding.target().kind(), &encoding.target().canonical());
    let decoding = Decoding::new(&source, &[0], Options { validates: true, ..Options::default() })?;
    Ok((Arc::clone(decoding.schema()), decoding.decode(&payload)?))
}

/// A captured column goes from `DATETIME(3)` to `DATETIME(6)`. Both are 64-bit integers, and only their names differ.
#[test]
fn a_column_that_changes_its_unit_is_incompatible_in_every_language() {
    for language in SchemaType::ALL {
        let table = |name: &str| {
            let mut builder = SchemaBuilder::default();
            let row = builder.declare("shop.Value");
            builder.define(row, vec![Field::new("at", named(name, Kind::Int64))]);
            let schema = builder.finish(Kind::Struct(row));
            Encoding::derive(language, &schema, Options::default()).unwrap().target().clone()
        };
        let rules = |reader: &str, writer: &str| -> Vec<&'static str> {
            table(reader).check_reads(&table(writer)).iter().map(|found| found.rule).collect()
        };
        let micros = "io.debezium.time.MicroTimestamp";

        assert_eq!(rules(micros, "io.debezium.time.Timestamp"), ["LOGICAL_TYPE_MISMATCH"], "{language}");
        assert_eq!(rules(micros, "time-micros"), ["LOGICAL_TYPE_MISMATCH"], "{language}");
        for harmless in [micros, "timestamp-micros", "com.example.Created"] {
            assert!(rules(micros, harmless).is_empty(), "{language}: {harmless}");
        }
    }
}

#[test]
fn an_envelope_keeps_its_names_types_and_values_in_every_language() {
    let (schema, value) = envelope();
    for language in SchemaType::ALL {
        for wraps_optionals in [false, true] {
            let encoding =
                Encoding::derive(language, &schema, Options { wraps_optionals, ..Options::default() }).unwrap();
            let (read, read_value) = round_trip(&encoding, &value).unwrap();
            assert_eq!(read_value, value, "{language}");
            assert_eq!(Metadata::of(&read, read.root()), Metadata::of(&schema, schema.root()), "{language}");
            let row = read.structs().iter().find(|declared| declared.name() == "my-db.2024.Value").unwrap();
            assert_eq!(row.fields(), schema.structs()[1].fields(), "{language}");
        }
    }
}

#[test]
fn avro_has_the_text_that_confluents_converter_registers() {
    let mut builder = SchemaBuilder::default();
    let id = builder.declare("db.Value");
    let state = Type { default: Some(Value::String("a".to_owned())), ..named("io.debezium.data.Enum", Kind::String) };
    let price = Type::optional(Kind::Decimal { precision: None, scale: 2 });
    builder.define(id, vec![Field::new("id", Kind::Int16), Field::new("state", state), Field::new("price", price)]);
    let schema = builder.finish(Kind::Struct(id));
    let expected = concat!(
        r#"{"type":"record","name":"Value","namespace":"db","fields":["#,
        r#"{"name":"id","type":{"type":"int","connect.type":"int16"}},"#,
        r#"{"name":"state","type":[{"type":"string","connect.version":1,"connect.parameters":{"allowed":"a,\"b\""},"#,
        r#""connect.default":"a","connect.name":"io.debezium.data.Enum"},"null"],"default":"a"},"#,
        r#"{"name":"price","type":["null",{"type":"bytes","scale":2,"precision":64,"connect.version":1,"#,
        r#""connect.parameters":{"scale":"2"},"connect.name":"org.apache.kafka.connect.data.Decimal","#,
        r#""logicalType":"decimal"}],"default":null}],"connect.name":"db.Value"}"#
    );
    for (replaces_null_with_default, state) in [(false, "null"), (true, "\"a\"")] {
        let options = Options { replaces_null_with_default, ..Options::default() };
        let encoding = Encoding::derive(SchemaType::Avro, &schema, options).unwrap();
        assert_eq!(encoding.target().canonical(), expected);
        let (read, value) =
            round_trip(&encoding, &Value::Struct(vec![Value::Int16(1), Value::Null, Value::Null])).unwrap();
        assert_eq!(*read, schema);
        assert_eq!(text(&read, &value), format!(r#"{{"id":1,"state":{state},"price":null}}"#));
    }
}

#[test]
fn foreign_schemas_are_written_by_name_and_read_as_connects_types() {
    let avro = r#"{"type":"record","name":"p.Card","fields":[
        {"name":"suit","type":{"type":"enum","name":"Suit","symbols":["CLUBS","HEARTS"]},"default":"CLUBS"},
        {"name":"rank","type":["null","string","long"]},{"name":"next","type":["null","Card"]}]}"#;
    let protobuf = r#"syntax = "proto3"; message Card { enum Suit { CLUBS = 0; HEARTS = 1; }
        Suit suit = 1; oneof value { string face = 2; sint32 rank = 3; } Card next = 4; }"#;
    let json = r##"{"type":"object","required":["rank"],"properties":{"suit":{"enum":["CLUBS","HEARTS"],
        "default":"CLUBS"},"rank":{"type":"integer"},"next":{"$ref":"#"}}}"##;
    let any = Schema::new(Kind::Any);
    let input = value(&any, r#"{"rank":7,"other":1,"next":{"suit":"HEARTS","rank":8}}"#);
    for (language, target, rank) in [
        (SchemaType::Avro, avro, r#""rank":{"string":null,"long":N}"#),
        (SchemaType::Protobuf, protobuf, r#""value_0":{"face":null,"rank":N}"#),
        (SchemaType::Json, json, r#""rank":N"#),
    ] {
        let encoding = Encoding::with_target(&any, parse(language, target), Options::default()).unwrap();
        let (schema, read) = round_trip(&encoding, &input).unwrap();
        let [first, second] = ["7", "8"].map(|number| rank.replace('N', number));
        let expected = format!(r#"{{"suit":"CLUBS",{first},"next":{{"suit":"HEARTS",{second},"next":null}}}}"#);
        assert_eq!(text(&schema, &read), expected);
        let error = round_trip(&encoding, &value(&any, r#"{"suit":"STARS","rank":1}"#)).unwrap_err();
        assert!(error.to_string().contains("suit"), "{language}: {error}");
    }
}

#[test]
fn a_scalar_is_a_whole_value_in_every_language() {
    for language in SchemaType::ALL {
        let schema = Schema::new(Kind::Int16);
        let encoding = Encoding::derive(language, &schema, Options::default()).unwrap();
        let (read, value) = round_trip(&encoding, &Value::Int16(-3)).unwrap();
        assert_eq!((read.root(), value), (schema.root(), Value::Int16(-3)));
    }
}

#[test]
fn what_a_language_cannot_express_is_an_error_that_names_the_field() {
    let check = |language, fields: &dyn Fn(Kind) -> Vec<Field>, expected: &str| {
        let mut builder = SchemaBuilder::default();
        let id = builder.declare("R");
        builder.define(id, fields(Kind::Struct(id)));
        let error = Encoding::derive(language, &builder.finish(Kind::Struct(id)), Options::default()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    };
    let array = |kind: Kind| Kind::Array(Box::new(kind.into()));
    check(SchemaType::Avro, &|_| vec![Field::new("a-b", Kind::Int8), Field::new("a b", Kind::Int8)], "both be a_b");
    check(SchemaType::Avro, &|_| vec![Field::new("it", Kind::Any)], "every value at $.it");
    check(SchemaType::Protobuf, &|_| vec![Field::new("it", array(array(Kind::Int8)))], "within another at $.it");
    check(SchemaType::Json, &|own| vec![Field::new("it", array(own))], "contains itself");
}
