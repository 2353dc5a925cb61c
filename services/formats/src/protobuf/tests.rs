use super::*;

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
