use super::*;
use crate::model::SchemaBuilder;

fn codec(last: Kind, delimiter: char) -> Result<DelimitedCodec, SchemaError> {
    let mut builder = SchemaBuilder::default();
    let id = builder.declare("");
    let note = Field::new("note", Type::optional(Kind::String));
    builder.define(id, vec![Field::new("id", Kind::Int64), note, Field::new("last", last)]);
    DelimitedCodec::new(builder.finish(Kind::Struct(id)), delimiter)
}

#[test]
fn records_round_trip_with_quotes_only_where_needed() {
    for (delimiter, line, note) in [
        (',', "1,a b,1.50", Some("a b")),
        (',', "1,,1.50", None),
        (',', "1,\"\",1.50", Some("")),
        (',', "1,\"a,\"\"b\"\"\r\n\",1.50", Some("a,\"b\"\r\n")),
        ('→', "1→a,b→1.50", Some("a,b")),
        ('.', "1.a.\"1.50\"", Some("a")),
    ] {
        let codec = codec(Kind::Decimal { precision: None, scale: 2 }, delimiter).unwrap();
        let note = note.map_or(Value::Null, |note| Value::String(note.into()));
        let value = Value::Struct(vec![Value::Int64(1), note, Value::Decimal("1.50".parse().unwrap())]);
        let mut out = Vec::new();
        codec.encode(&value, &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), line);
        assert_eq!(codec.decode(line.as_bytes()).as_ref(), Ok(&value));
        assert_eq!(codec.decode(format!("\u{feff}{line}\r\n").as_bytes()), Ok(value));
    }
}

#[test]
fn bad_records_and_nested_schemas_are_refused_with_the_field() {
    for (line, error) in [
        ("1,a", "the record ends before this field at $.last"),
        ("1,a,2,", "the record has more fields than the schema"),
        ("1,\"a,2", "a quote is not closed at $.note"),
        ("1,a,2\n1,a,2", "expected the delimiter or the end of the record after the field at $.last"),
        (",a,2", "expected an int64, found `` at $.id"),
    ] {
        assert_eq!(codec(Kind::Date, ',').unwrap().validate(line.as_bytes()).unwrap_err().to_string(), error);
    }
    assert_eq!(codec(Kind::Array(Box::new(Kind::Int8.into())), ',').unwrap_err().place, "last");
    assert!(codec(Kind::Date, '"').is_err());
}
