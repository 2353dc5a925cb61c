use super::{quoted, schema};
use crate::json_schema::JsonSchemaCodec;
use crate::model::{Codec, Kind, Value};

fn round_trip(codec: &JsonSchemaCodec, document: &str) -> String {
    let mut out = Vec::new();
    codec.encode(&codec.decode(quoted(document).as_bytes()).unwrap(), &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn connects_annotations_give_types_and_order() {
    let codec = JsonSchemaCodec::new(&schema(
        "{type:object,properties:{\
         a:{connect.index:2,oneOf:[{type:`null`},{type:integer,connect.type:int8,maximum:5}]},\
         b:{connect.index:0,type:integer,title:org.apache.kafka.connect.data.Date},\
         c:{connect.index:1,type:number,title:org.apache.kafka.connect.data.Decimal,connect.parameters:{scale:`2`}}}}",
    ))
    .unwrap();
    let value = |a| Value::Struct(vec![Value::Date(3), Value::Decimal("1.50".parse().unwrap()), Value::Int8(a)]);
    assert_eq!(codec.decode(quoted("{a:1,b:3,c:1.5,d:[]}").as_bytes()), Ok(value(1)));
    assert_eq!(round_trip(&codec, "{b:3}"), quoted("{b:3,a:null}"));
    assert_eq!(codec.encode(&value(6), &mut Vec::new()).unwrap_err().path, ".a");
    assert_eq!(codec.decode(br#"{"a":6}"#).unwrap_err().path, ".a");
}

#[test]
fn valid_documents_round_trip_unchanged_without_annotations() {
    let closed = "{type:object,properties:{z:STR,next:{$ref:#},n:{type:number}},CLOSED}";
    for (text, document, is_struct) in [
        (closed, "{z:a,next:{n:0.10000000000000000000001}}", true),
        ("{type:object,properties:{a:INT}}", "{z:[null,{}],a:123456789012345678901234567890}", false),
        ("{type:object,properties:{a:{type:[string,`null`]},b:{}},CLOSED}", "{a:null}", false),
        ("{type:array,items:{$ref:#}}", "[[[[[[[[[[[[]]]]]]]]]]],[]]", false),
        ("{type:array,items:[INT,STR]}", "[1,a,true]", false),
        ("{type:object,additionalProperties:{anyOf:[INT,STR]}}", "{b:1,a:x}", false),
    ] {
        let codec = JsonSchemaCodec::new(&schema(text)).unwrap();
        assert_eq!(round_trip(&codec, document), quoted(document));
        assert_eq!(matches!(codec.schema().root().kind, Kind::Struct(_)), is_struct, "{text}");
    }
}

#[test]
fn unique_items_are_compared_by_value() {
    let codec = JsonSchemaCodec::new(&schema("{uniqueItems:true}")).unwrap();
    assert_eq!(codec.validate(br#"[[],[[]],1,"1"]"#), Ok(()));
    assert!(codec.validate(br#"[{"a":1,"b":2},{"b":2,"a":1.0}]"#).is_err());
}
