use super::*;

fn apply_version(state: &mut State, subject: &str, id: i32) {
    let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
    let value = format!(r#"{{"id":{id},"schema":"not parsed"}}"#);
    state.apply(Some(key.as_bytes()), Some(value.as_bytes())).unwrap();
}

#[test]
fn equal_schemas_are_kept_once_and_counted_once_in_each_context() {
    let mut state = State::default();
    for subject in ["a", "b", ":.c:a"] {
        apply_version(&mut state, subject, 1);
    }
    assert_eq!(state.counts(), (3, 2));
    assert!(state.versions.values().all(|registration| Arc::strong_count(&registration.schema) == 3));
}

#[test]
fn a_record_without_a_key_is_skipped_and_its_id_is_taken() {
    let mut state = State::default();
    assert_eq!(state.apply(None, Some(br#"{"subject":"s","version":4,"id":9}"#)), Err(BadRecord::NoKey));
    assert_eq!(state.id_max(&ContextName::default()), SchemaId(9));
    assert_eq!(state.next_version(&Subject::parse("s")), Some(Version(5)));
}

#[test]
fn a_subject_is_read_back_from_its_text() {
    for text in ["a", ":.c:a", ":.c:", ":.c", ":.:a", ":.::.c:a", ":a", "a:b", ":.c:a:b", "", ":..:a"] {
        let subject = Subject::parse(text);
        assert_eq!(Subject::parse(&subject.to_string()), subject, "{text}");
        assert_eq!(ContextName::parse(&subject.context.to_string()), Some(subject.context), "{text}");
    }
}

#[test]
fn the_guid_of_a_plain_schema_is_the_md5_of_its_text() {
    let kind = highwater_formats::SchemaType::Avro;
    let text = "abc".into();
    let digest = Schema { kind, references: Vec::new(), metadata: None, rule_set: None, text }.digest();
    // From the test suite in RFC 1321.
    assert_eq!(digest.to_string(), "90015098-3cd2-4fb0-d696-3f7d28e17f72");
    assert_eq!(Guid::parse("90015098-3CD2-4fb0-d696-3f7d28e17f72"), Some(digest));
    assert_eq!(Guid::parse("+0015098-3cd2-4fb0-d696-3f7d28e17f72"), None);
}
