//! Tests that need no server. `tests/connect/mongodb` covers the rest.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Access, Config, Connector, Data, ErrorKind, Hosts, Record};
use mongodb::bson::{Bson, Document, RawDocumentBuf, doc, rawdoc};

use crate::convert::Documents;
use crate::model::Model;
use crate::projection::Projection;
use crate::{MongoConnector, extended_json, keys, response};

fn problems(key: &str, value: &str) -> String {
    let properties = [("database", "shop"), (key, value)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let hosts = Hosts::Only(vec!["localhost".to_owned()]);
    let access = Access { folders: Some(Vec::new()), hosts, ..Access::OPERATOR };
    let problems = match Config::new(properties.into(), keys::KEYS) {
        Ok(config) => MongoConnector.check(&config, &access),
        Err(problems) => problems,
    };
    problems.iter().map(ToString::to_string).collect()
}

fn convert(value: Value) -> Result<Document, String> {
    let record = Record::new("orders".into(), Data::NULL, Data::schemaless(value));
    Documents::of(&record).map(|documents| documents.value.unwrap()).map_err(|error| error.cause)
}

/// Why a record with this JSON is rejected, if it is.
fn rejection(properties: &[(&str, &str)], key: &str, value: Option<&str>) -> Option<String> {
    let properties = properties.iter().copied().chain([("database", "shop")]);
    let config = Config::new(properties.map(|(key, value)| (key.into(), value.into())).collect(), keys::KEYS).unwrap();
    let data = |json: &str| Data::schemaless(Value::String(json.to_owned()));
    let record = Record::new("orders".into(), data(key), value.map_or(Data::NULL, data));

    let statement = Model::new(&config).unwrap().statement(&record, Documents::of(&record).unwrap());
    statement.err().map(|error| error.cause)
}

/// A filter on only some of the key's fields replaced or deleted the document of another key.
#[test]
fn an_incomplete_business_key_is_rejected() {
    let properties = [
        ("document.id.strategy", "PartialKeyStrategy"),
        ("key.projection.type", "allowlist"),
        ("key.projection.list", "a,b.x,b.y.**,extra*"),
        ("writemodel.strategy", "ReplaceOneBusinessKeyStrategy"),
        ("delete.on.null.values", "true"),
    ];
    for value in [Some(r#"{"v": 1}"#), None] {
        assert_eq!(rejection(&properties, r#"{"a": null, "b": {"x": 1, "y": {"z": 1}}}"#, value), None);
        for (key, expected) in [
            (r#"{"a": 1}"#, "lacks b.x"),
            (r#"{"a": 1, "b": {"x": 1}}"#, "lacks b.y"),
            (r#"{"a": null, "b": {"x": null, "y": null}}"#, "are null"),
        ] {
            assert!(rejection(&properties, key, value).unwrap().contains(expected), "{key}");
        }
    }

    // An `_id` is compared as a whole, so it may lack fields.
    assert_eq!(rejection(&properties[..3], r#"{"a": 1}"#, Some("{}")), None);
}

#[test]
fn a_column_named_like_the_id_is_rejected_outside_the_key() {
    let properties = [("change.data.capture.handler", "MysqlHandler")];
    let event = Some(r#"{"op": "c", "after": {"id": 1, "_id": 2}}"#);
    assert!(rejection(&properties, r#"{"id": 1}"#, event).unwrap().contains("outside its key"));
    assert_eq!(rejection(&properties, r#"{"_id": 2}"#, event), None);
}

#[test]
fn a_rejected_uri_is_explained_without_its_password() {
    assert_eq!(problems("connection.uri", "mongodb://u:hunter2@localhost/db?retryWrites=true&authSource=admin"), "");
    for (uri, expected) in [
        ("mongodb+srv://u:hunter2@db.shop.test", "db.shop.test"),
        ("mongodb://u:1?hunter2=@localhost", "percent-encode"),
        ("mongodb://u:hunter2/@localhost", "percent-encode"),
        ("mongodb://u:hunter2", "percent-encode"),
        ("mongodb://u:hunter2@localhost,db.invalid", "connect.allowed.hosts"),
        ("mongodb://u:hunter2@absent.sock", "Unix sockets"),
        ("mongodb://localhost/?tlsCAFile=absent.pem", "connect.allowed.paths"),
        ("mongodb://localhost/?tlsCertificateKeyFile=absent.pem", "connect.allowed.paths"),
        ("mongodb://localhost/?authMechanism=MONGODB-AWS", "must be one of"),
        ("mongodb://localhost/?w=1;AUTHMECHANISM=MONGODB%2DOIDC", "must be one of"),
        ("mongodb://localhost/?proxyPassword=hunter2", "not supported"),
        ("mongodb://localhost/?w=0", "would lose records"),
        ("mongodb://localhost/?journal=false", "would lose records"),
    ] {
        let found = problems("connection.uri", uri);
        assert!(found.contains(expected) && !found.contains("hunter2"), "{uri}: {found}");
    }
}

#[test]
fn a_key_that_cannot_be_obeyed_is_rejected() {
    for (key, value) in [
        ("database", ""),
        ("collection", "system.js"),
        ("timeseries.timefield", "at"),
        ("csfle.enabled", "true"),
        ("delete.on.null.values", "true"),
        ("document.id.strategy", "com.example.FullKeyStrategy"),
        ("change.data.capture.handler", "com.mongodb.kafka.connect.sink.cdc.qlik.rdbms.RdbmsHandler"),
        ("topic.override.a.b.colection", "c"),
        ("topic.override.a.b.connection.uri", "mongodb://localhost"),
        ("topic.override.a.b.max.batch.size", "many"),
    ] {
        let found = problems(key, value);
        assert!(found.starts_with(&format!("{key}: ")), "{key}: {found}");
    }
}

#[test]
fn projections_follow_paths_and_wildcards() {
    let whole = doc! { "a": 1, "ab": { "x": 1, "y": 2 }, "c": [{ "x": 1, "y": 2 }] };
    for (projection, expected) in [
        (Projection::allowing(&["**"]), whole.clone()),
        (Projection::allowing(&["ab", "c.x"]), doc! { "ab": {}, "c": [{ "x": 1 }] }),
        (Projection::allowing(&["a*"]), doc! { "a": 1, "ab": { "x": 1, "y": 2 } }),
        (Projection::allowing(&["*.y"]), doc! { "a": 1, "ab": { "y": 2 }, "c": [{ "y": 2 }] }),
        (Projection::blocking(&["a*", "c.x"]), doc! { "c": [{ "y": 2 }] }),
        (Projection::blocking(&["*.x"]), doc! { "ab": { "y": 2 } }),
        (Projection::blocking(&["ab.**", "c"]), doc! { "a": 1, "ab": {} }),
    ] {
        let mut projected = whole.clone();
        projection.apply(&mut projected);
        assert_eq!(projected, expected);
    }
}

#[test]
fn a_map_has_the_field_order_of_javas_hash_map() {
    let entries = ["id", "age", "name"].map(|name| (Value::String(name.to_owned()), Value::Null));
    let document = convert(Value::Map(entries.into())).unwrap();
    assert_eq!(document.keys().collect::<Vec<_>>(), ["name", "id", "age"]);
}

#[test]
fn json_that_would_change_its_value_is_rejected() {
    assert_eq!(extended_json::parse("2147483648"), Ok(Bson::Int64(1 << 31)));
    for text in [
        "9223372036854775808",
        "1e999",
        r#"{"$oid": "12"}"#,
        r#"{"$date": 1, "other": 2}"#,
        r#"{"$numberDecimal": "1.00000000000000000000000000000000001"}"#,
    ] {
        assert_eq!(extended_json::parse(text).unwrap_err().kind, ErrorKind::Data, "{text}");
    }
}

#[test]
fn deep_nesting_is_rejected_before_it_exhausts_the_stack() {
    let json = "[".repeat(5000) + &"]".repeat(5000);
    let bson = (0..5000).fold(RawDocumentBuf::new(), |inner, _| rawdoc! { "a": inner });
    for value in [Value::String(json), Value::Bytes(bson.into_bytes().into())] {
        assert!(convert(value).unwrap_err().contains("100 levels"));
    }
}

#[test]
fn damaged_bson_is_an_error_and_no_panic() {
    let json = r#"{"a": [1, "x", {"$code": "f", "$scope": {"b": 1.5}}], "c": {"$binary": "AAAA", "$type": "2"},
                   "d": {"$regex": "a", "$options": "i"}, "e": {"$numberDecimal": "1"}, "f": true}"#;
    let document = convert(Value::String(json.to_owned())).unwrap();
    let intact = RawDocumentBuf::try_from(&document).unwrap().into_bytes();
    for position in 0..intact.len() {
        for byte in (0..20).chain([0x7f, 0xff]) {
            let mut damaged = intact.clone();
            damaged[position] = byte;
            if let Err(cause) = convert(Value::Bytes(damaged.into())) {
                assert!(byte != intact[position] && cause.contains("not BSON"), "{cause}");
            }
        }
    }
}

#[test]
fn only_a_durable_response_about_a_document_lets_a_record_be_skipped() {
    let failed = |code: i32| doc! { "writeErrors": [{ "index": 1, "code": code }] };
    let kind = |code| response::read(&failed(code), 2).unwrap().unwrap().error.kind;
    assert_eq!([kind(11000), kind(14031), kind(13)], [ErrorKind::Data, ErrorKind::Failed, ErrorKind::Config]);
    assert_eq!(response::read(&failed(11000), 1).unwrap_err().kind, ErrorKind::Failed);
    assert_eq!(response::read(&failed(11602), 2).unwrap_err().kind, ErrorKind::Unavailable);

    let mut unconfirmed = failed(11000);
    unconfirmed.insert("writeConcernError", doc! { "code": 64 });
    assert_eq!(response::read(&unconfirmed, 2).unwrap_err().kind, ErrorKind::Unavailable);
}
