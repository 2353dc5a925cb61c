use highwater_connect_api::model::Value;
use highwater_connect_api::{Pattern, Record};
use serde_json::{Value as Json, json};

use super::*;
use crate::quickstarts::QUICKSTARTS;
use crate::random::Random;

fn records(key: &str, value: &str, count: u64) -> Result<Vec<Record>> {
    let properties = [("kafka.topic", "t"), (key, value)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let generator = Generator::new(&Config::new(properties.into(), KEYS)?, &Access::OPERATOR)?;
    (0..count).map(|iteration| generator.record(&"t".into(), &mut Random::new(7, 0, iteration))).collect()
}

fn values(ty: &Json, count: u64) -> Result<Vec<Value>> {
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": "v", "type": ty}]});
    let records = records("schema.string", &schema.to_string(), count)?;
    Ok(records.iter().map(|record| record.value.field("v").unwrap().clone()).collect())
}

fn annotated(ty: &str, properties: Json) -> Json {
    json!({"type": ty, "arg.properties": properties})
}

#[test]
fn every_quickstart_has_varied_records_with_keys() {
    for quickstart in QUICKSTARTS {
        let records = records("quickstart", quickstart.name, 10).unwrap();
        assert!(records.iter().any(|record| record.value != records[0].value), "{}", quickstart.name);
        assert_eq!(records[0].value.field(quickstart.key), Some(&records[0].key.value));
    }
}

#[test]
fn an_iteration_steps_exactly_and_restarts() {
    let cases = [
        ("int", json!({"start": 1, "restart": 4, "initial": 2}), [2, 3, 1, 2].map(Value::Int32)),
        ("long", json!({"start": 1, "restart": -2}), [1, 0, -1, 1].map(Value::Int64)),
        ("double", json!({"start": 0, "step": 0.1}), [0.0, 0.1, 0.2, 0.3].map(Value::Float64)),
        ("boolean", json!({"start": false}), [false, true, false, true].map(Value::Boolean)),
    ];
    for (ty, iteration, expected) in cases {
        assert_eq!(values(&annotated(ty, json!({"iteration": iteration})), 4).unwrap(), expected);
    }
}

#[test]
fn values_obey_their_properties() {
    let fixed = json!({"type": "fixed", "name": "F", "size": 0});
    let cases = [
        (annotated("int", json!({"range": {"min": 3, "max": 5}})), r"Int32\([34]\)"),
        (
            annotated("string", json!({"regex": r"\d+(a|bc)", "length": 4, "prefix": "x"})),
            r#"String\("x[0-9]{2}([0-9]a|bc)"\)"#,
        ),
        (json!({"type": "string", "logicalType": "uuid"}), r#"String\("[0-9a-f]{8}(-[0-9a-f]{4}){4}[0-9a-f]{8}"\)"#),
        (annotated("boolean", json!({"odds": 1})), r"Boolean\(true\)"),
        (json!(["null", annotated("long", json!({"options": [7]}))]), r"Null|Int64\(7\)"),
        (json!(["int", "null", "boolean"]), r"Null|Struct\(\[(Int32.*, Null|Null, Boolean.*)\]\)"),
        (json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}), r#"String\("[AB]"\)"#),
        (
            json!({"type": "map", "values": fixed, "arg.properties": {"keys": {"options": ["k"]}}}),
            r#"Map\(\[\(String\("k"\), Bytes\(b""\)\)\]\)"#,
        ),
        (json!(["null", "R"]), r"(Struct\(\[)*Null(\]\))*"),
    ];
    for (ty, expected) in cases {
        let pattern = Pattern::new(expected).unwrap();
        for value in values(&ty, 30).unwrap() {
            assert!(pattern.matches(&format!("{value:?}")).unwrap(), "{ty}: {value:?}");
        }
    }
}

#[test]
fn impossible_schemas_are_errors() {
    let cases = [
        (annotated("int", json!({"range": {"min": 5, "max": 5}})), "field v: min must be below max"),
        (annotated("int", json!({"range": {"max": 1e12}})), "supported range"),
        (annotated("int", json!({"iteration": {"start": 1, "step": 0}})), "step must lead"),
        (annotated("int", json!({"regex": "1"})), "only options, iteration, range"),
        (annotated("int", json!({"options": []})), "at least one"),
        (annotated("string", json!({"options": [null]})), "expected a string"),
        (annotated("string", json!({"regex": "[a&&b]"})), "without characters"),
        (annotated("string", json!({"regex": "a".repeat(999), "length": 1})), "takes more than"),
        (json!("R"), "nested too deeply"),
        (json!([]), "no branch"),
    ];
    for (ty, expected) in cases {
        let error = values(&ty, 1).unwrap_err();
        assert!(error.cause.contains(expected), "{error}");
    }
}
