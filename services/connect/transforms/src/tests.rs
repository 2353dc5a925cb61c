//! What `tests/connect/transforms` cannot show: the differences from Java, the types that Java lacks, and the bounds.

use std::sync::Arc;

use highwater_connect_api::model::{Enum, Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{
    Access, Config, Data, ErrorKind, Header, Record, Result, Setup, Side, Transform, Warnings, find_plugin,
};
use highwater_connect_converters::json::{Options, Reader, Writer};
use serde_json::{Value as Json, json};

use crate::transforms;

const OPTIONS: Options = Options {
    replaces_null_with_default: false,
    decimal_format: highwater_connect_converters::json::DecimalFormat::Numeric,
};

fn create(class: &str, properties: &[(&str, &str)]) -> Result<Box<dyn Transform>> {
    let plugins = transforms();
    let plugin = find_plugin(&plugins, class, |plugin| &plugin.description).unwrap();
    let properties = properties.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let config = Config::new(properties, plugin.description.keys)?;
    let side = if class.ends_with("$Key") { Side::Key } else { Side::Value };
    (plugin.create)(&Setup {
        config,
        side,
        access: Arc::new(Access::OPERATOR),
        permit: Default::default(),
        is_trial: false,
        warnings: Warnings::default(),
    })
}

fn apply(class: &str, properties: &[(&str, &str)], value: Data) -> Result<Option<Record>> {
    create(class, properties)?.apply(Record::new("db.shop.orders".into(), Data::NULL, value))
}

/// The value that a transform returns, as JSON.
fn payload(class: &str, properties: &[(&str, &str)], value: Data) -> Json {
    print(&apply(class, properties, value).unwrap().unwrap().value)
}

fn print(data: &Data) -> Json {
    let mut text = Vec::new();
    Writer::new(OPTIONS).write(data, &mut text).unwrap();
    serde_json::from_slice(&text).unwrap()
}

fn row(fields: Vec<(&str, Kind, Value)>) -> Data {
    let mut builder = SchemaBuilder::default();
    let id = builder.declare("Row");
    builder.define(id, fields.iter().map(|(name, kind, _)| Field::new(*name, kind.clone())).collect());
    let values = fields.into_iter().map(|(.., value)| value).collect();
    Data::new(&Arc::new(builder.finish(Kind::Struct(id))), Value::Struct(values))
}

/// A change event of a table whose columns are strings.
fn change(op: &str, columns: &Json) -> Data {
    let names = columns.as_object().unwrap().keys();
    let fields: Vec<_> = names.map(|name| json!({"field": name, "type": "string"})).collect();
    let image = |name| json!({"field": name, "type": "struct", "optional": true, "name": "t.Value", "fields": fields});
    let (op_field, ts_field) = (json!({"field": "op", "type": "string"}), json!({"field": "ts_ms", "type": "int64"}));
    let schema = json!({"type": "struct", "name": "t.Envelope", "fields": [image("before"), image("after"), op_field, ts_field]});
    let payload = json!({if op == "d" { "before" } else { "after" }: columns, "op": op, "ts_ms": 5});
    Reader::new(OPTIONS).read_envelope(json!({"schema": schema, "payload": payload}).to_string().as_bytes()).unwrap()
}

fn truncation() -> Data {
    let value = Value::Struct(vec![Value::Null, Value::Null, Value::String("t".into()), Value::Int64(5)]);
    Data { value, ..change("d", &json!({"id": "1"})) }
}

fn outbox_row(route: &str, payload: &str) -> Data {
    change("c", &json!({"id": "1", "aggregatetype": route, "aggregateid": "7", "type": "Paid", "payload": payload}))
}

#[test]
fn a_chain_moves_a_column_into_the_key() {
    let value = row(vec![("id", Kind::Int32, Value::Int32(7)), ("name", Kind::String, Value::String("Ada".into()))]);
    let mut record = Record::new("users".into(), Data::NULL, value);
    for (class, key) in [("ValueToKey", "fields"), ("ExtractField$Key", "field"), ("ReplaceField$Value", "blacklist")] {
        record = create(class, &[(key, "id")]).unwrap().apply(record).unwrap().unwrap();
    }
    assert_eq!((print(&record.key), print(&record.value)), (json!(7), json!({"name": "Ada"})));
}

#[test]
fn an_early_date_keeps_its_day_as_text() {
    let value = row(vec![("born", Kind::Date, Value::Date(-1)), ("at", Kind::Timestamp, Value::Timestamp(-1))]);
    assert_eq!(
        payload("Cast$Value", &[("spec", "born:string,at:string")], value),
        json!({"born": "1969-12-31", "at": "1969-12-31T23:59:59.999Z"})
    );
}

#[test]
fn a_whole_timestamp_is_cast_to_a_plain_type() {
    let value = Data::new(&Arc::new(Schema::new(Kind::Timestamp)), Value::Timestamp(9));
    let cast = apply("Cast$Value", &[("spec", "int64")], value).unwrap().unwrap().value;
    assert_eq!(cast, Data::new(&Arc::new(Schema::new(Kind::Int64)), Value::Int64(9)));
}

#[test]
fn an_enum_is_cast_and_masked_by_its_symbols() {
    let kind = Kind::Enum(Arc::new(Enum::closed("Size", vec!["S".into(), "HIDDEN".into()])));
    let value = row(vec![("size", kind, Value::Enum(0))]);
    assert_eq!(payload("Cast$Value", &[("spec", "size:string")], value.clone()), json!({"size": "S"}));
    let mask =
        |replacement| apply("MaskField$Value", &[("fields", "size"), ("replacement", replacement)], value.clone());
    assert_eq!(print(&mask("HIDDEN").unwrap().unwrap().value), json!({"size": "HIDDEN"}));
    assert_eq!(mask("***").unwrap_err().cause, "field 'size': the replacement is not in the enum");
}

#[test]
fn a_masked_decimal_has_the_scale_of_its_schema() {
    let value =
        row(vec![("pay", Kind::Decimal { precision: None, scale: 2 }, Value::Decimal("12.34".parse().unwrap()))]);
    let masked = apply("MaskField$Value", &[("fields", "pay")], value).unwrap().unwrap().value;
    assert_eq!(masked.field("pay"), Some(&Value::Decimal("0.00".parse().unwrap())));
}

#[test]
fn an_error_names_the_field_and_not_its_value() {
    let value = row(vec![("card", Kind::String, Value::String("4111-1111".into()))]);
    let error = apply("Cast$Value", &[("spec", "card:int64")], value).unwrap_err();
    assert_eq!(error.cause, "field 'card': this string cannot be cast to int64");
}

#[test]
fn an_excluded_field_does_not_return_through_its_rename() {
    let value = row(vec![("secret", Kind::Int8, Value::Int8(1)), ("open", Kind::Int8, Value::Int8(2))]);
    assert_eq!(
        payload("ReplaceField$Value", &[("exclude", "secret"), ("renames", "secret:open")], value),
        json!({"open": 2})
    );
}

#[test]
fn flattening_a_recursive_or_exploding_schema_fails() {
    let mut builder = SchemaBuilder::default();
    let ids: Vec<_> = (0..60).map(|_| builder.declare("")).collect();
    for pair in ids.windows(2) {
        builder.define(pair[0], ["a", "b"].map(|name| Field::new(name, Type::optional(Kind::Struct(pair[1])))).into());
    }
    let list = builder.declare("List");
    builder.define(list, vec![Field::new("next", Type::optional(Kind::Struct(list)))]);
    let schema = builder.finish(Kind::Struct(list));
    let flatten = |id, fields| {
        let value =
            Data::new(&Arc::new(schema.with_root(Kind::Struct(id).into())), Value::Struct(vec![Value::Null; fields]));
        apply("Flatten$Value", &[], value).unwrap_err().cause
    };
    assert_eq!(flatten(list, 1), "the value is nested more than 100 levels deep");
    assert_eq!(flatten(ids[0], 2), "the flat names have more than 4194304 bytes");
}

#[test]
fn a_null_struct_is_flattened_to_fields_with_its_default() {
    let mut builder = SchemaBuilder::default();
    let (outer, inner) = (builder.declare("Outer"), builder.declare("Inner"));
    builder.define(inner, vec![Field::new("n", Kind::Int8)]);
    let ty = Type { default: Some(Value::Struct(vec![Value::Int8(3)])), ..Type::optional(Kind::Struct(inner)) };
    builder.define(outer, vec![Field::new("in", ty)]);
    let value = Data::new(&Arc::new(builder.finish(Kind::Struct(outer))), Value::Struct(vec![Value::Null]));
    let mut text = Vec::new();
    Writer::default().write(&apply("Flatten$Value", &[], value).unwrap().unwrap().value, &mut text).unwrap();
    assert_eq!(text, br#"{"in.n":3}"#);
}

#[test]
fn the_older_keys_for_deletes_apply_unless_the_newer_is_set() {
    let unwrap = |properties: &[(&str, &str)]| {
        let result = |value| apply("ExtractNewRecordState", properties, value).unwrap().map(|it| print(&it.value));
        [result(change("d", &json!({"id": "1"}))), result(Data::NULL)]
    };
    let (older, kept) = (("delete.handling.mode", "rewrite"), ("drop.tombstones", "false"));
    assert_eq!(unwrap(&[kept]), [Some(Json::Null), None]);
    assert_eq!(unwrap(&[older, kept]), [Some(json!({"id": "1", "__deleted": "true"})), Some(Json::Null)]);
    assert_eq!(unwrap(&[older, kept, ("delete.tombstone.handling.mode", "drop")]), [None, None]);
    assert!(create("ExtractNewRecordState", &[("drop.fields.header.name", "unchanged")]).is_err());
}

#[test]
fn each_topic_of_an_outbox_has_its_own_schema_name() {
    let mut router = create("EventRouter", &[("table.fields.additional.placement", "type:envelope")]).unwrap();
    let schema = outbox_row("", "").schema;
    for route in ["Order", "Customer"] {
        let value = Data { schema: schema.clone(), ..outbox_row(route, "{}") };
        let event = router.apply(Record::new("t".into(), Data::NULL, value)).unwrap().unwrap();
        assert_eq!(*event.topic, format!("outbox.event.{route}"));
        let name = crate::fields::Layout::root(event.value.schema.as_ref().unwrap()).unwrap().name();
        assert_eq!(name, format!("t.{route}.Value"));
    }
}

#[test]
fn objects_in_a_payload_keep_all_their_fields_and_other_json_stays_text() {
    let expand =
        |text: &str| payload("EventRouter", &[("table.expand.json.payload", "true")], outbox_row("Order", text));
    assert_eq!(
        expand(r#"{"lines": [{"item": {"a": 1}}, null, {"item": {"b": true}}]}"#),
        json!({"lines": [{"item": {"a": 1, "b": null}}, null, {"item": {"a": null, "b": true}}]})
    );
    let sparse = json!({"rows": (0..1000).map(|n| json!({format!("f{n}"): 1})).collect::<Vec<_>>()}).to_string();
    for text in ["[1]", r#"{"a": [{"n": 1}, {"n": "one"}]}"#, &sparse] {
        assert_eq!(expand(text), json!(text));
    }
}

#[test]
fn a_null_gets_its_default_only_on_request() {
    let field = json!({"field": "n", "type": "int8", "optional": true, "default": 3});
    let text = json!({"schema": {"type": "struct", "fields": [field]}, "payload": {"n": null}}).to_string();
    let value = Reader::new(OPTIONS).read_envelope(text.as_bytes()).unwrap();
    for class in ["Flatten$Value", "ReplaceField$Value"] {
        assert_eq!(payload(class, &[], value.clone()), json!({"n": null}));
        assert_eq!(payload(class, &[("replace.null.with.default", "true")], value.clone()), json!({"n": 3}));
    }
}

#[test]
fn the_exact_text_of_a_field_is_masked_removed_or_renamed_with_it() {
    let text = |json: Json| Data::schemaless(Value::String(json.to_string()));
    for (class, property, expected) in [
        ("MaskField$Value", ("fields", "a"), json!({"b": "2.0"})),
        ("ReplaceField$Value", ("exclude", "b"), json!({"a": "1.0"})),
        ("ReplaceField$Value", ("renames", "b:c"), json!({"a": "1.0", "c": "2.0"})),
        ("ExtractField$Value", ("field", "a"), json!({})),
    ] {
        let value = row(vec![("a", Kind::Int8, Value::Int8(1)), ("b", Kind::Int8, Value::Int8(2))]);
        let mut record = Record::new("t".into(), Data::NULL, value);
        record
            .headers
            .push(Header { key: "__highwater.exact".to_owned(), data: text(json!({"a": "1.0", "b": "2.0"})) });
        let result = create(class, &[property]).unwrap().apply(record).unwrap().unwrap();
        assert_eq!(result.headers[0].data, text(expected), "{class}");
    }
}

#[test]
fn the_constant_of_an_added_column_does_not_pass_a_mask() {
    let text = |json: &str| Data::schemaless(Value::String(json.to_owned()));
    let mut record = Record::new("t".into(), Data::NULL, row(vec![("a", Kind::Int8, Value::Int8(1))]));
    let data = text(r#"{"missing":{"a":"1"},"table":7}"#);
    record.headers.push(Header { key: "__highwater.columns".to_owned(), data });

    let result = create("MaskField$Value", &[("fields", "a")]).unwrap().apply(record).unwrap().unwrap();
    assert_eq!(result.headers[0].data, text(r#"{"table":7}"#));
}

#[test]
fn the_old_key_in_a_header_is_masked_with_the_key() {
    let key = |number| row(vec![("a", Kind::Int8, Value::Int8(number))]);
    let mut record = Record::new("t".into(), key(1), Data::NULL);
    record.headers.push(Header { key: "__debezium.oldkey".to_owned(), data: key(2) });

    let result = create("MaskField$Key", &[("fields", "a")]).unwrap().apply(record).unwrap().unwrap();
    assert_eq!(result.headers[0].data.value, key(0).value);
}

#[test]
fn the_path_filter_treats_a_null_as_configured_and_rejects_unparsed_text() {
    let is_kept = |behavior, value| {
        let keys =
            [("filter.condition", "$[?(@.n > 1)]"), ("filter.type", "exclude"), ("missing.or.null.behavior", behavior)];
        apply("Filter$Value", &keys, value).ok().map(|record| record.is_some())
    };
    assert_eq!(is_kept("fail", row(vec![("n", Kind::Int32, Value::Int32(2))])), Some(false));
    assert_eq!(is_kept("fail", row(vec![("n", Kind::Float64, Value::Float64(f64::NAN))])), Some(true));
    assert_eq!(is_kept("fail", Data::NULL), None);
    assert_eq!(is_kept("include", Data::NULL), Some(true));
    assert_eq!(is_kept("exclude", Data::NULL), Some(false));
    assert_eq!(is_kept("exclude", Data::schemaless(Value::String(r#"{"n": 2}"#.into()))), None);
}

#[test]
fn the_oldest_name_of_the_unwrapping_transform_drops_deletes() {
    let columns = json!({"id": "1"});
    assert_eq!(payload("UnwrapFromEnvelope", &[], change("c", &columns)), columns);
    assert!(apply("UnwrapFromEnvelope", &[], change("d", &columns)).unwrap().is_none());
    assert!(create("UnwrapFromEnvelope", &[("drop.deletes", "false")]).is_err());
}

#[test]
fn a_cast_keeps_the_value_or_fails_its_record() {
    let decimal = |text: &str| Value::Decimal(text.parse().unwrap());
    for (target, value, expected) in [
        ("int8", Value::Int32(-128), Some(Value::Int8(-128))),
        ("int8", Value::Int32(128), None),
        ("int32", Value::Int64(3_000_000_000), None),
        ("int32", Value::Float64(-1.5), Some(Value::Int32(-1))),
        ("int32", Value::Float64(f64::NAN), None),
        ("int64", Value::Int64(i64::MAX), Some(Value::Int64(i64::MAX))),
        ("int64", Value::Float64(2_f64.powi(63)), None),
        ("int64", decimal("-0.5"), Some(Value::Int64(0))),
        ("int64", decimal("9223372036854775808"), None),
        ("float32", Value::Float64(0.1), Some(Value::Float32(0.1))),
        ("float32", Value::Float64(1e300), None),
        ("float32", Value::String("1e39".into()), None),
        ("float64", decimal("1e400"), None),
        ("boolean", Value::Float64(0.5), Some(Value::Boolean(true))),
        ("boolean", Value::String("Y".into()), Some(Value::Boolean(true))),
        ("boolean", Value::String("0".into()), Some(Value::Boolean(false))),
        ("boolean", Value::String("maybe".into()), None),
    ] {
        let outcome = apply("Cast$Value", &[("spec", target)], Data::schemaless(value.clone()));
        let outcome = outcome.map(|record| record.unwrap().value.value).map_err(|error| error.kind);
        assert_eq!(outcome, expected.ok_or(ErrorKind::Data), "{value:?} to {target}");
    }
}

#[test]
fn a_date_that_java_reads_as_another_one_fails_its_record() {
    let seconds = "yyyy-MM-dd HH:mm:ss";
    for (format, target, text, expected) in [
        (seconds, "unix", "1970-1-2 0:00:10", Some(Value::Int64(86_410_000))),
        (seconds, "unix", "1970-01-02 00:00:10.000+00:00", Some(Value::Int64(86_410_000))),
        (seconds, "unix", "1970-01-02 00:00:10+02:00", None),
        (seconds, "unix", "1970-01-02 00:00:10.250", None),
        (seconds, "unix", "1970-02-30 00:00:00", None),
        (seconds, "unix", "0000-00-00 00:00:00", None),
        ("HH:mm:ss.SSSSSS", "unix", "00:00:01.250000", None),
        ("hh:mm", "unix", "13:00", Some(Value::Int64(46_800_000))),
        ("hh:mm", "unix", "12:00", None),
        ("dd/MM/yy", "Date", "02/01/1970", Some(Value::Date(1))),
        ("yyyy-MM-dd", "Date", "1970-01-02T10:30:00Z", Some(Value::Date(1))),
        ("yyyy-MM-dd", "Date", "1970-13-02", None),
    ] {
        let value = Data::schemaless(Value::String(text.into()));
        let outcome = apply("TimestampConverter$Value", &[("format", format), ("target.type", target)], value);
        let outcome = outcome.map(|record| record.unwrap().value.value).map_err(|error| error.kind);
        assert_eq!(outcome, expected.ok_or(ErrorKind::Data), "{text} as {format}");
    }

    let nanoseconds = [("target.type", "unix"), ("unix.precision", "nanoseconds")];
    assert!(apply("TimestampConverter$Value", &nanoseconds, Data::schemaless(Value::Date(200_000))).is_err());
}

#[test]
fn a_field_without_a_schema_does_not_overwrite_its_namesake() {
    let data = |text: &str| Data::schemaless(highwater_connect_converters::json::read(text.as_bytes()).unwrap());
    let error = apply("Flatten$Value", &[], data(r#"{"a.b":1,"a":{"b":2}}"#)).unwrap_err();
    assert_eq!(error.cause, "the result would have two fields called 'a.b'");

    let renames = [("renames", "a:b")];
    assert!(apply("ReplaceField$Value", &renames, data(r#"{"a":1,"b":2}"#)).is_err());
    assert_eq!(payload("ReplaceField$Value", &renames, data(r#"{"a":1,"b":null}"#)), json!({"b": 1}));
}

/// The delete was dropped, and copies kept its row.
#[test]
fn unwrapping_rejects_a_delete_without_its_old_row() {
    let value = Value::Struct(vec![Value::Null, Value::Null, Value::String("d".into()), Value::Int64(5)]);
    let delete = Data { value, ..truncation() };
    assert_eq!(apply("ExtractNewRecordState", &[], delete.clone()).unwrap_err().kind, ErrorKind::Data);
    assert!(apply("UnwrapFromEnvelope", &[], delete).unwrap().is_none());
    assert!(apply("ExtractNewRecordState", &[], truncation()).unwrap().is_none());
}

/// A truncation has no key and no row, which failed the task in `MaskField`, `HeaderFrom` and `Filter`.
#[test]
fn a_truncation_passes_the_transforms_of_keys_and_rows() {
    let filter = [("filter.condition", "$.after[?(@.id == 1)]"), ("filter.type", "include")];
    for (class, properties) in [
        ("io.confluent.connect.transforms.Filter$Key", &filter[..]),
        ("io.confluent.connect.transforms.Filter$Value", &filter),
        ("Cast$Key", &[("spec", "id:string")]),
        ("ExtractField$Key", &[("field", "id")]),
        ("Flatten$Key", &[]),
        ("HeaderFrom$Key", &[("fields", "id"), ("headers", "id"), ("operation", "move")]),
        ("HoistField$Key", &[("field", "id")]),
        ("InsertField$Key", &[("topic.field", "topic")]),
        ("MaskField$Key", &[("fields", "id")]),
        ("ReplaceField$Key", &[("exclude", "id")]),
        ("SetSchemaMetadata$Key", &[("schema.name", "Key")]),
        ("TimestampConverter$Key", &[("field", "id"), ("target.type", "unix")]),
        ("TimestampConverter$Key", &[("target.type", "unix")]),
    ] {
        assert_eq!(payload(class, properties, truncation()), print(&truncation()), "{class}");
    }
}

#[test]
fn the_truncation_of_an_outbox_is_no_event() {
    assert!(apply("EventRouter", &[], truncation()).unwrap().is_none());
}
