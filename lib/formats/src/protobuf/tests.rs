use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorProto, FileOptions, UninterpretedOption};

use super::*;

const EVERYTHING: &str = include_str!("everything.proto");

fn parse(text: &str) -> Schema {
    Schema::parse(text, &[]).unwrap()
}

fn proto3(text: &str) -> Schema {
    parse(&format!("syntax = \"proto3\"; {text}"))
}

fn descriptor_of(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(STANDARD.decode(schema.serialized()).unwrap().as_slice()).unwrap()
}

#[track_caller]
fn check_rejected(text: &str, dependencies: &[Dependency<'_>], expected: &str) {
    let error = Schema::parse(text, dependencies).map(drop).expect_err(expected).to_string();
    assert!(error.contains(expected), "{error:?} lacks {expected:?}");
}

#[test]
fn the_canonical_text_has_the_layout_of_confluents_examples() {
    let other = Dependency { name: "other.proto", text: "syntax='proto3';package com.acme;message OtherRecord{}" };
    let text = "syntax='proto3'; /* why */ package com.acme; import 'other.proto';
        message MyRecord{string f1=1; // first
        OtherRecord f2=2;}";
    let expected = "syntax = \"proto3\";\npackage com.acme;\n\nimport \"other.proto\";\n\n\
        message MyRecord {\n  string f1 = 1;\n  OtherRecord f2 = 2;\n}\n";
    let schema = Schema::parse(text, &[other]).unwrap();
    assert_eq!(schema.canonical(), expected);
    assert_eq!(Schema::parse(&schema.serialized(), &[other]).unwrap().canonical(), schema.normalized());
}

#[test]
fn printing_loses_nothing_of_text_or_descriptor() {
    let schema = parse(EVERYTHING);
    assert_eq!(schema.canonical(), EVERYTHING);
    assert_eq!(parse(&format!("\u{feff}{}", EVERYTHING.replace('\n', "\r\n"))).canonical(), EVERYTHING);
    let from_descriptor = parse(&schema.serialized());
    assert_eq!(from_descriptor.serialized(), schema.serialized());
    assert_eq!(from_descriptor.normalized(), schema.normalized());
    let normalized = parse(&schema.normalized());
    assert_eq!((normalized.normalized(), normalized.canonical()), (schema.normalized(), schema.normalized()));
}

#[test]
fn every_spelling_has_one_normalized_text() {
    let one = proto3(
        "package p; import 'google/type/date.proto'; import 'confluent/meta.proto';
        option go_package = 'g'; option java_package = 'j';
        message M {
          reserved 7, 8, 9; reserved 'y', 'x';
          optional M a_b = 1 [(confluent.field_meta) = { doc: 'd' params { key: 'k' } params { key: 'l' } }];
          oneof o { E c = 2; google.type.Date d = 3; }
          map<string, M> e = 4; map<int32, E> f = 5;
          message N {}
        }
        enum E { Z = 0; A = 1; B = 2; } enum F { Y = 0; }",
    );
    let other = proto3(
        r#"option java_package = "\x6a"; package p; /* a /* b */ option go_package = "" "g";
        import "confluent/meta.proto"; import "google/type/date.proto";
        enum F { Y = 0; } enum E { Z = 0; B = 0x2; A = 1; }
        message M {
          map<int32, .p.E> f = 5; repeated EEntry e = 4;
          message EEntry { option map_entry = true; string key = 1; p.M value = 2; }
          message N {}
          oneof o { .google.type.Date d = 3; p.E c = 2; }
          optional .p.M a_b = 1 [json_name = "aB", (.confluent.field_meta).params = { key: "l" },
            (confluent.field_meta).params = { key: "k" }, (confluent.field_meta).doc = "d"];
          reserved "x", "y"; reserved 7 to 9;
        }"#,
    );
    assert_eq!(one.normalized(), other.normalized());
    assert_eq!(parse(&other.serialized()).normalized(), one.normalized());
    assert!(other.canonical().contains("option map_entry = true;"));
}

#[test]
fn orders_that_have_meaning_are_kept() {
    for (one, other) in [
        ("message A {} message B {}", "message B {} message A {}"),
        ("message M { map<bool, M> m = 1; message A {} }", "message M { message A {} map<bool, M> m = 1; }"),
        ("enum E { A = 1; B = 2; }", "enum E { B = 2; A = 1; }"),
    ] {
        assert_ne!(parse(one).normalized(), parse(other).normalized());
    }
}

#[test]
fn every_built_in_file_can_be_imported() {
    let imports: String = builtin::FILES.iter().map(|(name, _)| format!("import '{name}';")).collect();
    let schema = proto3(&format!("{imports} message M {{ confluent.type.Decimal a = 1; google.type.Money b = 2; }}"));
    assert_eq!(descriptor_of(&schema).dependency.len(), builtin::FILES.len());
}

#[test]
fn confluents_options_need_no_import_and_survive_its_package() {
    let schema = proto3("package io.confluent.x; message M { int32 a = 1 [(confluent.field_meta).tags = 'PII']; }");
    assert!(schema.canonical().contains("import \"confluent/meta.proto\";"));
    assert!(schema.canonical().contains("[(.confluent.field_meta) = {"));
}

#[test]
fn public_imports_are_transitive_and_others_are_not() {
    let descriptor = parse("message C {}").serialized();
    let files = |b| [("c", descriptor.as_str()), ("b", b), ("a", "import public 'b';")];
    let dependencies = |b| files(b).map(|(name, text)| Dependency { name, text });
    let text = "import 'a'; message M { optional C c = 1; }";
    assert_eq!(descriptor_of(&Schema::parse(text, &dependencies("import public 'c';")).unwrap()).dependency, ["a"]);
    check_rejected(text, &dependencies("import 'c';"), "'C' is not defined at line 1, column 34");
    check_rejected(text, &dependencies("import 'a';"), r#"the import "a" is circular at "b""#);
    check_rejected(text, &dependencies("\nmessage {"), r#"at line 2, column 9 of "b""#);
}

#[test]
fn bad_text_is_rejected_with_its_reason() {
    let options = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 5000; }";
    let many = |count: usize, item: fn(usize) -> String| (1..=count).map(item).collect::<String>();
    let ranges = many(7100, |n| format!("reserved {n};"));
    let fields = many(7100, |n| format!("bool f{n}=1{n:05};"));
    for (text, expected) in [
        (" \n", "empty"),
        ("garbage", "neither .proto text nor"),
        ("edition = '2022';", "the edition must be 2023 or 2024"),
        ("import 'Cargo.toml';", "neither a reference nor built in"),
        ("import 'google/type/date.proto'; import 'google/type/date.proto';", "imported twice"),
        ("message M {\n  optional int32 a = ;\n}", "at line 2, column 22"),
        ("option a = 'b\n';", "not closed at line 1, column 12"),
        ("message M { optional int32 a = 0088; }", "cannot have the digits 8 and 9 at line 1, column 32"),
        ("message M { optional int32 a = 1 [default = 08]; }", "cannot have the digits 8 and 9"),
        ("message M { optional int32 a = 1 [default = a1e-0088]; }", "cannot have the digits 8 and 9"),
        ("message M { optional int32 a = 1 [default = a.e-0088]; }", "cannot have the digits 8 and 9"),
        ("message M { optional int32 a = 1 [default = -019e]; }", "cannot have the digits 8 and 9"),
        (&" ".repeat(10 << 20), "more than 1048576 bytes"),
        (&"message M {".repeat(10_000), "nested more than 32"),
        (&format!("{options} option (r) = {{ {} }};", "r < ".repeat(10_000)), "nested more than 32"),
        (&format!("{options} option (r){} = {{}};", ".(r).r".repeat(10_000)), "more than 32 dots"),
        (&format!("{options} option (r) = {{ [a.b/R] {{}} }};"), "an Any in an option"),
        (&format!("{options} extend google.protobuf.FileOptions {{ optional bool b = 5000; }}"), "already has"),
        (&format!("message {0} {{ message {0} {{}} }}", "M".repeat(300)), "more than 512 bytes"),
        (&format!("message M {{ extensions {}99 to 99 [a = 1]; }}", many(20, |n| format!("{n},"))), "share"),
        (&format!("syntax = 'proto3'; message M {{ {ranges} {fields} }}"), "too many fields and ranges"),
        ("message M { option map_entry = true; }", "a map entry must have"),
        ("message M { reserved 1 to 5, 5; }", "overlaps"),
        ("message M { reserved 'a'; optional bool a = 1; }", "is reserved at M"),
        ("package google.protobuf; message FileOptions {}", "built in"),
    ] {
        check_rejected(text, &[], expected);
    }
}

#[test]
fn only_integers_with_a_leading_zero_are_octal() {
    for number in ["017", "0.9", "1.089", ".089", "089.5", "089e1", "0089E-1", "1e-09", "1.e+009"] {
        let text = format!("message M {{ optional double a0089 = 1 [default = {number}]; }} // 0089");
        Schema::parse(&text, &[]).expect(number);
    }
}

#[test]
fn a_bad_octal_number_is_decimal_in_a_nonstandard_schema_and_in_a_reference() {
    let import = Dependency { name: "e.proto", text: "enum E { A = 09; }" };
    let text = "import 'e.proto';
        message M { optional int32 a = 08 [default = -0089]; optional E e = 011 [(undeclared) = 08]; }";
    check_rejected(text, &[import], "cannot have the digits 8 and 9");
    Schema::parse("import 'e.proto'; message M { optional E e = 1; }", &[import]).unwrap();

    let schema = Schema::parse_nonstandard(text, &[import]).unwrap();
    assert_eq!(schema.canonical(), text);
    let fields = descriptor_of(&schema).message_type.remove(0).field;
    assert_eq!((fields[0].number(), fields[0].default_value(), fields[1].number()), (8, "-89", 9));

    let printable = Schema::parse_nonstandard("message M { optional bool a = 08; }", &[]).unwrap();
    assert_eq!(printable.canonical(), parse("message M { optional bool a = 8; }").canonical());
}

/// Release aa540a3 read `08` as 0, and decoded records with these schemas.
#[test]
fn a_bad_octal_number_is_zero_where_only_that_is_valid() {
    let numbers = |schema: Schema| -> Vec<_> {
        let enumeration = schema.file.parent_pool().get_enum_by_name("E").unwrap();
        enumeration.enum_descriptor_proto().value.iter().map(|value| value.number()).collect()
    };

    for (text, expected) in [
        ("syntax = 'proto3'; enum E { X = 08; Y = 1; }", [0, 1]),
        ("enum E { X = 010; Y = 08; }", [8, 0]),
        ("enum E { X = 09999999999; Y = 1; }", [0, 1]),
        ("option (undeclared) = { a: 09am }; enum E { X = 0; Y = 1; }", [0, 1]),
        ("syntax = 'proto3'; enum E { X = 08 [(undeclared) = 1]; Y = 1; }", [0, 1]),
    ] {
        check_rejected(text, &[], "cannot have the digits 8 and 9");
        assert_eq!(numbers(Schema::parse_nonstandard(text, &[]).expect(text)), expected, "{text}");

        let imports = [Dependency { name: "e", text }];
        let importer = "import 'e'; message M { optional E e = 1; }";
        let parse = if text.contains("undeclared") { Schema::parse_nonstandard } else { Schema::parse };
        assert_eq!(numbers(parse(importer, &imports).expect(text)), expected, "{text}");
    }

    Schema::parse_nonstandard("syntax = 'proto3'; enum E { X = 018; }", &[]).unwrap_err();
}

/// A second attempt in the same pool lost extensions of earlier imports, and printing the option then panicked.
#[test]
fn a_reference_that_is_read_again_leaves_the_options_of_others_declared() {
    let fields: String = (0..60).map(|index| format!("optional int32 o{index} = {};", 50_000 + index)).collect();
    let options =
        format!("import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions {{ {fields} }}");
    let imports = [
        Dependency { name: "options", text: &options },
        Dependency { name: "e", text: "syntax = 'proto3'; enum E { X = 08; }" },
    ];

    let text = "import 'options'; import 'e'; message M { optional E e = 1 [(o59) = 7]; }";
    assert!(Schema::parse(text, &imports).unwrap().canonical().contains("(o59) = 7"));
}

#[test]
fn the_ranges_of_a_message_set_keep_their_ends() {
    let ends = |schema: &Schema| {
        let message = descriptor_of(schema).message_type.remove(0);
        let extensions = message.extension_range.iter().map(|range| range.end());
        extensions.chain(message.reserved_range.iter().map(|range| range.end())).collect::<Vec<_>>()
    };

    for (range, end) in [
        ("extensions 4 to 536870911", 1 << 29),
        ("extensions 4 to max", i32::MAX),
        ("extensions 4 to max [verification = UNVERIFIED]", i32::MAX),
        ("reserved 4 to 536870911", 1 << 29),
        ("reserved 4 to max", i32::MAX),
    ] {
        let schema = parse(&format!("message M {{ option message_set_wire_format = true; {range}; }}"));
        for form in [schema.canonical(), schema.normalized(), schema.serialized()] {
            assert_eq!(ends(&parse(&form)), [end], "{range}");
        }
    }
}

#[test]
fn only_a_message_set_has_ranges_beyond_the_field_numbers() {
    // The descriptor of `message M { extensions 4 to 2147483646 [verification = UNVERIFIED]; }`.
    let descriptor = b"\x22\x11\x0a\x01M\x2a\x0c\x08\x04\x10\xff\xff\xff\xff\x07\x1a\x02\x18\x01";
    check_rejected(&STANDARD.encode(descriptor), &[], "message numbers must be between");
}

#[test]
fn bad_descriptors_are_rejected_with_their_reason() {
    type Damage = fn(&mut FileDescriptorProto);
    let cases: [(Damage, &str); 9] = [
        (|file| file.syntax = Some("editions".into()), "does not name its edition"),
        (|file| file.syntax = Some("proto4".into()), "unknown syntax"),
        (|file| file.public_dependency = vec![3], "no import with the index 3"),
        (|file| file.message_type[0].name = Some("M {} message N".into()), "not a valid name"),
        (|file| file.message_type[0].field[0].default_value = Some("\\777".into()), "not escaped"),
        (|file| file.message_type[0].field[0].r#type = None, "has no type at M.a"),
        (|file| file.message_type[0].field[1].set_type(Type::Group), "a group must have"),
        (
            |file| {
                let uninterpreted_option = vec![UninterpretedOption::default()];
                file.options = Some(FileOptions { uninterpreted_option, ..FileOptions::default() });
            },
            "uninterpreted",
        ),
        (
            |file| {
                let wrap =
                    |inner, _| DescriptorProto { name: Some("M".into()), nested_type: inner, ..Default::default() };
                file.message_type = (0..95).fold(Vec::new(), |inner, level| vec![wrap(inner, level)]);
            },
            "nested more than 32",
        ),
    ];
    for (damage, expected) in cases {
        let mut file = descriptor_of(&parse("message M { optional bytes a = 1; optional M m = 2; }"));
        damage(&mut file);
        check_rejected(&STANDARD.encode(file.encode_to_vec()), &[], expected);
    }
}

#[test]
fn the_deepest_schema_and_long_tokens_fit_the_stack() {
    let option = format!("option (r) = {{ {}{} }};", "r {".repeat(15), "}".repeat(15));
    let deep = format!(
        "import 'google/protobuf/descriptor.proto'; message R {{ optional R r = 1; }}
        extend google.protobuf.MessageOptions {{ optional R r = 5000; }} {0}{option}{1} {2}{3}",
        "message M {".repeat(16),
        "}".repeat(16),
        "message N {".repeat(32),
        "}".repeat(32),
    );
    assert_eq!(parse(&parse(&deep).serialized()).normalized(), parse(&deep).normalized());
    for long in ["a".repeat(100_000), "é".repeat(50_000)] {
        let text =
            format!("// {long}\noption java_package = '{long}'; option (confluent.file_meta) = {{ doc: '{long}' }};");
        assert_eq!(parse(&text).canonical().matches(&long).count(), 2);
    }
}

#[test]
fn damaged_input_is_rejected_or_gives_text_that_reads_back() {
    let descriptor = STANDARD.decode(parse(EVERYTHING).serialized()).unwrap();
    let damaged = |bytes: &[u8], index: usize| {
        let mut bytes = bytes.to_vec();
        bytes[index] ^= 1 << (index % 7);
        bytes
    };
    let descriptors = (0..descriptor.len()).step_by(13).map(|index| STANDARD.encode(damaged(&descriptor, index)));
    let texts = (0..EVERYTHING.len()).step_by(23).map(|index| damaged(EVERYTHING.as_bytes(), index));
    for input in descriptors.chain(texts.filter_map(|text| String::from_utf8(text).ok())) {
        if let Ok(schema) = Schema::parse(&input, &[]) {
            assert_eq!(parse(&schema.canonical()).canonical(), schema.canonical(), "{input}");
        }
    }
}
