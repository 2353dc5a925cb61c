use super::*;

const POINT: &str = "{'type':'record','name':'P','namespace':'a.b','fields':[{'name':'x','type':'int'}]}";
const LIST: &str = "{'type':'record','name':'L','fields':[{'name':'next','type':['null','L']}]}";

/// Tests write `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn encoding(schema: &str) -> JsonEncoding {
    JsonEncoding::new(&Schema::parse(&json(schema), &[]).unwrap())
}

fn encode(schema: &str, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    encoding(schema).encode(&json(text), &mut out).map(|()| out).map_err(|error| error.to_string())
}

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

#[test]
fn each_type_has_the_form_of_the_specification() {
    for (schema, text, payload) in [
        ("'null'", "null", &b""[..]),
        ("'boolean'", "true", b"\x01"),
        ("'long'", "-9223372036854775808", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ("'float'", "0.1", b"\xcd\xcc\xcc\x3d"),
        ("'double'", "'-Infinity'", b"\0\0\0\0\0\0\xf0\xff"),
        ("'string'", "'é\\n'", b"\x06\xc3\xa9\n"),
        ("'bytes'", "'é\\u0000'", b"\x04\xe9\0"),
        ("{'type':'fixed','name':'F','size':2}", "'aÿ'", b"a\xff"),
        ("{'type':'enum','name':'E','symbols':['A','B']}", "'B'", b"\x02"),
        ("{'type':'array','items':{'type':'array','items':'int'}}", "[[],[1,2]]", b"\x04\0\x04\x02\x04\0\0"),
        ("{'type':'map','values':'int'}", "{'b':1,'a':2}", b"\x04\x02b\x02\x02a\x04\0"),
        ("['string','null']", "null", b"\x02"),
        ("['null','string']", "{'string':'a'}", b"\x02\x02a"),
        (&format!("['null',{POINT}]"), "{'a.b.P':{'x':1}}", b"\x02\x02"),
        ("['null',{'type':'int','logicalType':'date'}]", "{'int':1}", b"\x02\x02"),
        ("{'type':'int','logicalType':'time-millis'}", "-1", b"\x01"),
        ("{'type':'long','logicalType':'timestamp-millis'}", "1", b"\x02"),
        ("{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}", "'\\u0000A'", b"\x04\0A"),
    ] {
        assert_eq!(encode(schema, text).as_deref(), Ok(payload), "{schema}");
        assert_eq!(encoding(schema).decode(payload), Ok(json(text)), "{schema}");
    }
}

#[test]
fn bare_values_of_unions_and_missing_fields_are_completed() {
    let defaults = "{'name':'a','type':['int','long'],'default':1},{'name':'b','type':['null','int'],'default':null}";
    for (schema, text, expected) in [
        ("['null','string']", "'a'", "{'string':'a'}"),
        ("['int','double']", "1.5", "{'double':1.5}"),
        ("['int','long']", "4000000000", "{'long':4000000000}"),
        ("['int',{'type':'array','items':['null','int']}]", "[null,1]", "{'array':[null,{'int':1}]}"),
        (&format!("['null',{POINT}]"), "{'x':1}", "{'a.b.P':{'x':1}}"),
        ("['string',{'type':'map','values':'string'}]", "{'string':'a'}", "{'string':'a'}"),
        (&record(defaults), "{}", "{'a':{'int':1},'b':null}"),
        (&record(defaults), "{'b':2,'a':{'long':3}}", "{'a':{'long':3},'b':{'int':2}}"),
    ] {
        assert_eq!(encoding(schema).decode(&encode(schema, text).unwrap()), Ok(json(expected)), "{schema}");
    }
}

#[test]
fn json_that_does_not_fit_is_rejected_with_its_place() {
    let points = format!("{{'type':'map','values':{{'type':'array','items':{POINT}}}}}");
    for (schema, text, expected) in [
        (&*points, "{'k':[{'x':1},{'x':'1'}]}", "expected int, found '1' at $.k[1].x"),
        (POINT, "{'x':2147483648}", "expected int, found 2147483648 at $.x"),
        (POINT, "{}", "the field is missing, and has no default at $.x"),
        (POINT, "{'x':1,'y':2}", "the schema has no such field at $.y"),
        ("'float'", "1e39", "expected float, found 1e39"),
        ("'bytes'", "'€'", "expected bytes as a string in ISO-8859-1, found '€'"),
        ("{'type':'fixed','name':'F','size':2}", "'a'", "expected 2 bytes as a string in ISO-8859-1, found 'a'"),
        ("{'type':'enum','name':'E','symbols':['A']}", "'B'", "expected a symbol of E, found 'B'"),
        ("['int','long']", "1", "the value may be int or long: wrap it, as in {'int': ...}"),
        ("['null','int']", "{'long':1}", "expected a branch of the union, found an object"),
    ] {
        assert_eq!(encode(schema, text), Err(json(expected)));
    }
}

#[test]
fn depth_and_size_are_limited() {
    let error = |schema: &str, payload: &[u8]| encoding(schema).decode(payload).unwrap_err().message;
    assert_eq!(error(LIST, &[2; 1000]), CodecError::too_deep().message);
    assert!(encoding(LIST).decode(&[[2; 99].as_slice(), &[0]].concat()).is_ok());
    assert_eq!(error("'int'", b"\0\0"), "the value ends after 1 of 2 bytes");
    assert!(error("{'type':'array','items':'null'}", b"\xfe\xff\xff\xff\x0f\0").contains("too many"));
    let long_name = record(&format!("{{'name':'{}','type':'null'}}", "n".repeat(10_000)));
    assert!(error(&format!("{{'type':'array','items':{long_name}}}"), b"\xd0\x0f\0").contains("too large"));

    let endless = record("{'name':'a','type':'R','default':{}}");
    assert!(encode(&endless, "{}").unwrap_err().contains("nested more than"));
    let doubling = (0..25).fold(record(""), |inner, level| {
        let name = if level == 0 { "R".to_owned() } else { format!("T{}", level - 1) };
        let fields =
            format!("{{'name':'a','type':{inner},'default':{{}}}},{{'name':'b','type':'{name}','default':{{}}}}");
        format!("{{'type':'record','name':'T{level}','fields':[{fields}]}}")
    });
    assert!(encode(&doubling, "{}").unwrap_err().contains("too large"));
}
