mod payloads;
mod soundness;

use serde_json::{Value, json};

use super::validator::Validator;
use super::*;

/// JSON from a text without quotes. A word in backticks is a string whatever it looks like.
fn quoted(text: &str) -> String {
    let mut out = String::new();
    for piece in text.split_inclusive(['{', '}', '[', ']', ':', ',']) {
        let word = piece.trim_end_matches(['{', '}', '[', ']', ':', ',']);
        out += &match word {
            "INT" => quoted("{type:integer}"),
            "STR" => quoted("{type:string}"),
            "CLOSED" => quoted("additionalProperties:false"),
            "V4" => r#""$schema":"http://json-schema.org/draft-04/schema#""#.to_owned(),
            "V19" => r#""$schema":"https://json-schema.org/draft/2019-09/schema""#.to_owned(),
            "V20" => r#""$schema":"https://json-schema.org/draft/2020-12/schema""#.to_owned(),
            _ if word.is_empty() || Json::parse(word).is_ok() => word.to_owned(),
            _ => format!("{:?}", word.trim_matches('`')),
        };
        out += &piece[word.len()..];
    }
    out
}

fn schema(text: &str) -> Schema {
    Schema::parse(&quoted(text), &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn from_value(value: &Value) -> Schema {
    Schema::parse(&value.to_string(), &[]).unwrap()
}

fn validate(schema: &Schema, document: &str) -> Result<(), String> {
    let document = keywords::to_value(&Json::parse(&quoted(document)).unwrap());
    let validator = Validator::for_payloads(&schema.graph).map_err(|error| error.to_string())?;
    validator.validate(&document).map_err(|error| error.to_string())
}

/// Definitions `0` to `length`, each made from a reference to the next. The root is the first.
fn chain(length: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let reference = |index: usize| json!({"$ref": format!("#/$defs/{index}")});
    let links = (0..length).map(|index| (index.to_string(), link(reference(index + 1))));
    let definitions: Value = links.chain([(length.to_string(), last)]).collect();
    json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "$defs": definitions, "$ref": "#/$defs/0"})
}

#[test]
fn each_rule_separates_a_pair_of_schemas() {
    let mut wrong = Vec::new();
    for line in include_str!("tests/pairs.txt").lines().filter(|line| !line.starts_with('#')) {
        let [old, new, forth, back] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        for (reader, writer, rule) in [(new, old, forth), (old, new, back), (old, old, "-"), (new, new, "-")] {
            let found = schema(reader).check_reads(&schema(writer));
            if !(found.iter().any(|found| found.rule == rule) || (rule == "-" && found.is_empty())) {
                wrong.push(format!("{reader} reads {writer}: expected {rule}, found {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_proof_that_rests_on_a_refuted_assumption_is_discarded() {
    let with = |x: &str, root: &str| {
        let a = format!("{{type:object,properties:{{b:{{$ref:#/definitions/b}},x:{x}}}}}");
        let definitions = format!("a:{a},b:{{items:{{$ref:#/definitions/a}}}}");
        schema(&format!("{{definitions:{{{definitions}}},properties:{{p:{root},q:{{$ref:#/definitions/b}}}}}}"))
    };
    let reader = with("INT", "{anyOf:[{$ref:#/definitions/a},{}]}");
    let found = reader.check_reads(&with("STR", "{$ref:#/definitions/a}"));
    assert_eq!(
        found.iter().map(|found| found.path.as_str()).collect::<Vec<_>>(),
        ["#/definitions/a/properties/x/type"]
    );
}

#[test]
fn references_reach_dependencies_by_name_and_by_id() {
    let text = r#"{"$id":"https://example.com/a/order","properties":{"a":{"$ref":"my money.json#/x/a%20~1"},
        "b":{"$ref":"../money#low"}}}"#;
    let with = |limit: u8| {
        let money = json!({"$id": "https://example.com/money", "x": {"a /": {"type": "string"}},
            "definitions": {"low": {"$id": "#low", "maximum": limit}}});
        Schema::parse(text, &[Dependency { name: "my money.json", text: &money.to_string() }]).unwrap()
    };
    assert_eq!(validate(&with(5), "{a:x,b:5}"), Ok(()));
    assert_eq!(validate(&with(5), "{a:1}").unwrap_err(), "value is not of type \"string\" at $.a");
    assert_eq!(with(4).check_reads(&with(5))[0].path, "my money.json#/definitions/low/maximum");
}

#[test]
fn a_dynamic_reference_is_bound_by_the_root() {
    let tree = quoted("{V20,$dynamicAnchor:node,items:{$dynamicRef:#node}}");
    let text = quoted("{V20,$dynamicAnchor:node,$ref:tree,maxItems:1}");
    let narrow = Schema::parse(&text, &[Dependency { name: "tree", text: &tree }]).unwrap();
    assert_eq!(validate(&narrow, "[[1]]"), Ok(()));
    assert!(validate(&narrow, "[[1,2]]").unwrap_err().ends_with(" at $[0]"));
}

#[test]
fn invalid_schemas_are_refused_with_their_place() {
    let long_chain = chain(5000, |next| next, json!({})).to_string();
    for (text, message, place) in [
        ("{\n,", "invalid JSON", "line 2 column 1"),
        ("[]", "meta-schema", "#"),
        (&quoted("{properties:{a:{type:strin}}}"), "meta-schema", "#/properties/a/type"),
        (&quoted("{$ref:#/x,x:{type:1}}"), "meta-schema", "#/x/type"),
        (r#"{"items":{"$ref":"file:///no/such/schema.json"}}"#, "names nothing", "#/items"),
        (r#"{"$ref":"https://example.invalid/a"}"#, "names nothing", "#"),
        (&quoted("{items:{anyOf:[{not:{$ref:#/items}}]}}"), "consumes no part", "#/items"),
        (&long_chain, "more than 100 levels", "#/$defs/100"),
        (&" ".repeat(SCHEMA_BYTES_MAX + 1), "larger than", ""),
    ] {
        let error = Schema::parse(text, &[]).unwrap_err();
        assert!(error.message.contains(message) && error.place == place, "expected {message} at {place}: {error}");
    }
}

#[test]
fn spellings_of_one_schema_are_normalized_alike() {
    let text = quoted("{required:[b,a],type:[object],properties:{enum:{enum:[2,1.0]}},default:{required:[b,a]}}");
    let parsed = Schema::parse(&format!("\u{feff}{}", text.replace(',', ",\r\n ")), &[]).unwrap();
    let normal = "{default:{required:[b,a]},properties:{enum:{enum:[1,2]}},required:[a,b],type:object}";
    assert_eq!(parsed.canonical(), text);
    assert_eq!(parsed.normalized(), quoted(normal));
    assert_eq!(schema(normal).normalized(), quoted(normal));
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    for (open, close, depth) in [("{items:", "}", 99), ("{not:", "}", 98), ("{anyOf:[", "]}", 49)] {
        let nested = |leaf: &str| schema(&format!("{}{leaf}{}", open.repeat(depth), close.repeat(depth)));
        assert_eq!(nested("{type:number}").check_reads(&nested("INT")), []);
        assert_eq!(nested("INT").normalized(), nested("INT").canonical());
        assert!(validate(&nested("INT"), &format!("{}a{}", "[".repeat(depth), "]".repeat(depth))).is_err());
    }
}

#[test]
fn a_comparison_stops_at_its_limits_unless_the_schemas_are_equal() {
    let long = |last| from_value(&chain(250, |next| json!({"properties": {"a": next}}), last));
    let old = long(json!({"maximum": 1}));
    let new = long(json!({"maximum": 2}));
    assert_eq!(old.check_reads(&old), []);
    assert_eq!(new.check_reads(&old)[0].rule, "COMPARISON_TOO_COMPLEX");
    assert_eq!(validate(&new, "{a:{a:1}}"), Ok(()));
    // The long pattern makes each case dear, so that the test reaches the limit soon.
    let cases = vec![json!({"anyOf": [{"minimum": 1}, {"maximum": 0}]}); 40];
    let unions = from_value(&json!({"allOf": cases, "pattern": "a".repeat(20_000)}));
    assert_eq!(schema("STR").check_reads(&unions)[0].rule, "COMPARISON_TOO_COMPLEX");
}

#[test]
fn validation_is_not_exponential_in_references() {
    for keyword in ["allOf", "anyOf", "oneOf"] {
        let doubling = |next| json!({keyword: [next, next], "unevaluatedProperties": false});
        let doubled = from_value(&chain(30, doubling, json!({"properties": {"a": {"type": "integer"}}})));
        assert_eq!(validate(&doubled, "{a:1}").is_ok(), keyword != "oneOf");
        assert!(validate(&doubled, "{a:x}").is_err());
        let recursive = schema(&format!("{{type:array,{keyword}:[{{items:{{$ref:#}}}},{{items:{{$ref:#}}}}]}}"));
        let open = "[".repeat(90);
        let close = "]".repeat(90);
        assert!(validate(&recursive, &format!("{open}1{close}")).is_err());
        assert!(validate(&recursive, &format!("[{open}{close},1]")).is_err());
    }
}

#[test]
fn validation_is_not_exponential_in_unevaluated_keywords() {
    let in_place = |next| json!({"anyOf": [{"type": "null"}, next], "unevaluatedItems": false});
    let tall = from_value(&chain(12, in_place, json!({"type": "array", "items": {"$ref": "#"}})));
    assert_eq!(validate(&tall, "[[[]]]"), Ok(()));
    assert!(validate(&tall, "[[[1]]]").is_err());
    let in_property = |next| json!({"allOf": [{"properties": {"a": next}}], "unevaluatedProperties": false});
    let deep = from_value(&chain(40, in_property, json!({"type": "string"})));
    let nested = |leaf: &str| format!("{}{leaf}{}", "{a:".repeat(40), "}".repeat(40));
    assert_eq!(validate(&deep, &nested("x")), Ok(()));
    assert!(validate(&deep, &nested("1")).is_err());
}

#[test]
fn a_document_may_be_as_deep_as_its_schema_leaves_stack_for() {
    let link = |next| json!({"anyOf": [{"type": "null"}, {"type": "array", "allOf": [next]}]});
    let tall = from_value(&chain(3, link, json!({"unevaluatedItems": {"$ref": "#"}, "allOf": [true]})));
    let nested = |depth: usize, leaf: &str| format!("{}{leaf}{}", "[".repeat(depth), "]".repeat(depth));
    assert_eq!(validate(&tall, &nested(37, "")), Ok(()));
    assert!(validate(&tall, &nested(37, "1")).is_err());
    assert!(validate(&tall, &nested(38, "")).unwrap_err().starts_with("nested more than 37 levels"));
}

#[test]
fn patterns_are_matched_in_linear_time_or_refused() {
    let with = |pattern: &str| from_value(&json!({"pattern": pattern}));
    assert!(validate(&with("^(a+)+$"), &format!("{}b", "a".repeat(10_000))).unwrap_err().contains("does not match"));
    for pattern in ["((a{999}){999}){999}b+", &("(".repeat(2000) + &")".repeat(2000))] {
        let error = validate(&with(pattern), "a").unwrap_err();
        assert!(error.starts_with("the pattern"), "{error}");
    }
}

#[test]
fn patterns_mean_what_they_do_in_javascript() {
    for (pattern, matching, other) in [
        (r"^(?!tmp\_)\w+$", "a_b", "tmp_a"),
        (r"(?<!\.bak)$", "a.txt", "a.bak"),
        (r"^(.)\1$", "aa", "ab"),
        (r"^(?=.*\d)[\w-+]{2,}$", "a-1", "a-٣"),
        (r"^\${[^]+}$", "${a}", "$a"),
        (r"^\p{L}{1,60}-x$", "é-x", "1-x"),
    ] {
        let accepts = |schema: Value, documents: [Value; 2]| {
            let validator = Validator::for_payloads(&from_value(&schema).graph).unwrap();
            documents.map(|document| validator.validate(&document).is_ok())
        };
        assert_eq!(accepts(json!({"pattern": pattern}), [json!(matching), json!(other)]), [true, false], "{pattern}");
        let objects = [json!({matching: 1}), json!({other: 1})];
        assert_eq!(accepts(json!({"patternProperties": {pattern: false}}), objects), [false, true], "{pattern}");
    }
}

#[test]
fn a_match_that_reaches_the_step_limit_is_not_a_mismatch() {
    let pattern = r"^((?!c)a|a|aa)+\1$";
    let slow = "a".repeat(50) + "b";
    for (schema, document) in [
        (json!({"items": {"not": {"pattern": pattern}}}), format!("[{slow}]")),
        (json!({"patternProperties": {pattern: false}}), format!("{{{slow}:1}}")),
    ] {
        assert!(validate(&from_value(&schema), &document).unwrap_err().contains("takes too many steps"));
    }
}

#[test]
fn a_reference_may_name_a_meta_schema() {
    for draft in ["draft-04", "draft-07", "draft/2019-09", "draft/2020-12"] {
        let schema = from_value(&json!({"items": {"$ref": format!("https://json-schema.org/{draft}/schema#")}}));
        assert_eq!(validate(&schema, "[{not:INT}]"), Ok(()));
        assert!(validate(&schema, "[{not:{type:1}}]").is_err(), "{draft}");
    }
}

#[test]
fn the_lenient_policy_allows_only_optional_properties_in_open_objects() {
    for (writer, reader, is_compatible) in [
        ("{items:{properties:{a:INT}}}", "{items:{properties:{b:STR}}}", true),
        ("{oneOf:[STR,{type:object}]}", "{oneOf:[STR,{type:object,properties:{b:STR}}]}", true),
        ("{}", "{properties:{b:STR},required:[b]}", false),
        ("{anyOf:[STR,{properties:{b:INT}}]}", "{properties:{b:STR}}", false),
        ("{additionalProperties:INT}", "{properties:{b:STR}}", false),
    ] {
        assert!(!schema(reader).check_reads(&schema(writer)).is_empty());
        assert_eq!(schema(reader).check_reads_leniently(&schema(writer)).is_empty(), is_compatible, "{reader}");
    }
}
