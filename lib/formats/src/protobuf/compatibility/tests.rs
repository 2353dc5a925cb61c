use crate::protobuf::Schema;
use crate::{Dependency, INCOMPATIBILITIES_MAX};

fn proto3(text: &str, imported: &str) -> Schema {
    let imported = format!("syntax = 'proto3'; {imported}");
    Schema::parse(&format!("syntax = 'proto3'; {text}"), &[Dependency { name: "a.proto", text: &imported }]).unwrap()
}

fn reasons(reader: &Schema, writer: &Schema) -> Vec<String> {
    reader.check_reads(writer).iter().map(ToString::to_string).collect()
}

#[test]
fn every_pair_of_the_table_breaks_just_its_rules() {
    for pair in include_str!("pairs.txt").split("\n\n").skip(1) {
        let [head, writer, reader] = pair.lines().collect::<Vec<_>>()[..] else { panic!("not three lines: {pair}") };
        let words: Vec<_> = head.split(' ').collect();
        let parse = |line: &str| Schema::parse(&format!("syntax = '{}';{}", words[0], &line[1..]), &[]).unwrap();
        let reader = parse(reader);
        let writer = parse(writer);
        let rules: Vec<_> = reader.check_reads(&writer).iter().map(|found| found.rule).collect();
        assert_eq!(rules, words[1..], "{pair}");
        assert_eq!(reader.check_reads(&reader), [], "{pair}");
    }
}

#[test]
fn another_package_is_one_incompatibility() {
    let [a, b] = ["package a; message M {}", "package b; message M {}"].map(|text| proto3(text, ""));
    assert_eq!(reasons(&a, &b), [r#"PACKAGE_CHANGED at package: the reader has "a" and the writer "b""#]);
    assert!(reasons(&a, &a).is_empty());
}

#[test]
fn imported_messages_are_compared_where_a_field_leads_to_them() {
    let with = |imported| proto3("import 'a.proto'; message M { map<int32, A> a = 1; }", imported);
    let writer = with("message A { B b = 1; } message B { int32 n = 1; } message Unused {}");
    assert!(reasons(&with("message A { B b = 1; } message B { int64 n = 1; }"), &writer).is_empty());
    assert_eq!(
        reasons(&with("message A { B b = 1; } message B { string n = 1; }"), &writer),
        ["FIELD_SCALAR_KIND_CHANGED at B.n: field 1 is string for the reader and int32 for the writer"]
    );
}

#[test]
fn a_long_chain_of_shared_messages_is_walked_once_and_reports_are_limited() {
    let chain = |kind: &str| {
        let link = |n: usize| format!("message M{n} {{ M{0} a = 1; M{0} b = 2; {kind} c = 3; }}", (n + 1) % 500);
        proto3(&(0..500).map(link).collect::<String>(), "")
    };
    assert_eq!(chain("string").check_reads(&chain("int32")).len(), INCOMPATIBILITIES_MAX);
}
