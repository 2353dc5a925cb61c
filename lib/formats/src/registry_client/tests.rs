use std::cell::RefCell;

use super::*;
use crate::SchemaType;

/// Responds by the target, and records each request.
struct Mock<F>(F, RefCell<Vec<String>>);

impl<F: Fn(&str) -> (u16, Value)> Transport for Mock<F> {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let request = format!("{method} {target} {}", String::from_utf8_lossy(body.unwrap_or_default()));
        self.1.borrow_mut().push(request.trim_end().to_owned());
        let (status, body) = self.0(target);
        Ok(Response::json(status, MEDIA_TYPE, &body))
    }
}

fn client<F: Fn(&str) -> (u16, Value)>(respond: F) -> RegistryClient<Mock<F>> {
    RegistryClient::new(Mock(respond, RefCell::default()))
}

/// Resolves a schema that refers to subject 0, where each subject is a number and refers to `next` of it.
fn resolve(text_bytes: usize, next: impl Fn(u32) -> Vec<u32>) -> Result<Vec<String>, String> {
    let version = |subjects: Vec<u32>| {
        let reference =
            |subject: u32| json!({ "name": format!("n{subject}"), "subject": subject.to_string(), "version": 1 });
        let references: Value = subjects.into_iter().map(reference).collect();
        json!({ "subject": "s", "version": 1, "id": 1, "schema": " ".repeat(text_bytes), "references": references })
    };
    let client = client(|target| (200, version(next(target.split('/').nth(2).unwrap().parse().unwrap()))));
    let closure =
        client.resolve(serde_json::from_value(version(vec![0])).unwrap()).map_err(|error| error.to_string())?;
    Ok(closure.dependencies().iter().map(|dependency| dependency.name.to_owned()).collect())
}

#[test]
fn a_subject_is_one_path_segment_and_a_missing_type_is_avro() {
    let client =
        client(|_| (200, json!({ "subject": "a/b", "version": 2, "id": 7, "schema": "x", "references": null })));
    let schema = client.version("a/b", Version::Latest, false).unwrap().definition;
    assert_eq!(schema, Definition::new(SchemaType::Avro, "x".to_owned()));
    assert_eq!(client.register("a/b", &schema, true), Ok(7));
    let expected = [
        "GET /subjects/a%2Fb/versions/latest?deleted=false",
        r#"POST /subjects/a%2Fb/versions?normalize=true {"schema":"x","schemaType":"AVRO"}"#,
    ];
    assert_eq!(*client.0.1.borrow(), expected);
}

#[test]
fn errors_of_the_api_are_told_from_other_responses() {
    let error = |status, body: Value| client(|_| (status, body.clone())).subjects(false).unwrap_err();
    let missing = error(404, json!({ "error_code": 40401, "message": "Subject not found." }));
    assert_eq!(missing.code(), Some(ErrorCode::SUBJECT_NOT_FOUND));
    assert_eq!(missing.to_string(), "Subject not found. (error 40401)");
    assert_eq!([ErrorCode(409), ErrorCode(40901)].map(ErrorCode::status), [409, 409]);
    assert_eq!(error(502, json!("Bad Gateway")), RegistryError::Status(502));
    assert!(matches!(error(200, json!({})), RegistryError::Malformed(_)));
}

#[test]
fn a_shared_reference_is_fetched_once_and_precedes_its_users() {
    let diamond = |subject| [vec![1, 2], vec![3], vec![3], vec![]][subject as usize].clone();
    assert_eq!(resolve(1, diamond).unwrap(), ["n3", "n1", "n2", "n0"]);
}

#[test]
fn references_that_are_circular_or_without_end_are_an_error() {
    let error = |bytes, next: fn(u32) -> Vec<u32>| resolve(bytes, next).unwrap_err();
    assert_eq!(error(1, |subject| vec![(subject + 1) % 3]), "the references are circular at version 1 of 0");
    assert!(error(1, |subject| vec![subject + 1]).ends_with("schemas at version 1 of 100"));
    assert!(error(1, |subject| (1..2000).filter(|_| subject == 0).collect()).ends_with("at version 1 of 1000"));
    assert!(error(3 << 20, |subject| vec![subject + 1]).ends_with("bytes at version 1 of 1"));
}

#[test]
fn the_cache_evicts_the_least_recently_used_schema() {
    let client = client(|target| (200, json!({ "schema": target })));
    let mut cache = SchemaCache::new(2 * 4096);
    for id in [1, 2, 1, 3, 1, 2] {
        let text = cache.get(&client, SchemaRef::Id(id), "s", |closure| Ok(closure.definition.text.clone())).unwrap();
        assert_eq!(*text, format!("/schemas/ids/{id}?subject=s"));
    }
    assert_eq!(*client.0.1.borrow(), [1, 2, 3, 2].map(|id| format!("GET /schemas/ids/{id}?subject=s")));
}

#[test]
fn references_are_fetched_from_the_context_of_their_referrer_and_once_for_each_name() {
    let referring = |references: &[(&str, &str)]| {
        let reference = |(name, subject): &(&str, &str)| json!({ "name": name, "subject": subject, "version": 1 });
        let references: Value = references.iter().map(reference).collect();
        json!({ "subject": "s", "version": 1, "id": 1, "schema": "", "references": references })
    };
    let client = client(|target| {
        let path = target.split('?').next().unwrap().replace("%3A", ":");
        let body = match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["schemas", _, _] => referring(&[("Line", "line"), ("Money", "newer")]),
            ["schemas", "ids", _, "versions"] => json!([{ "subject": ":.eu:t-value", "version": 1 }]),
            ["schemas", "guids", _, "ids"] => json!([{ "context": ".eu", "id": 1 }]),
            ["subjects", ":.eu:line", ..] => referring(&[("Money", ":.shared:money")]),
            ["subjects", ":.shared:money", ..] => referring(&[("Unit", "unit")]),
            ["subjects", ":.shared:unit", ..] => referring(&[]),
            _ => panic!("unexpected request for {target}"),
        };
        (200, body)
    });

    for schema in [SchemaRef::Id(1), SchemaRef::Guid([1; 16])] {
        let closure = client.closure(schema, "t-value").unwrap();
        let names: Vec<_> = closure.dependencies().iter().map(|dependency| dependency.name).collect();
        assert_eq!(names, ["Unit", "Money", "Line"]);
    }
}

#[test]
fn only_an_enabled_rule_of_encryption_counts() {
    for (rule_set, expected) in [
        (json!(null), false),
        (json!({"domainRules": [{"type": "CEL"}, {"type": "ENCRYPT", "disabled": true}]}), false),
        (json!({"domainRules": [{"type": "ENCRYPT"}]}), true),
        (json!({"encodingRules": [{"type": "ENCRYPT_PAYLOAD"}]}), true),
    ] {
        let version = json!({"subject": "s", "version": 1, "id": 1, "schema": "x", "ruleSet": rule_set});
        let version: SubjectVersion = serde_json::from_value(version).unwrap();
        assert_eq!(version.definition.has_encryption_rules, expected, "{rule_set}");
    }
}

#[test]
fn the_rules_of_a_configuration_count_before_a_version_has_them() {
    let rule_set = |is_disabled| json!({"domainRules": [{"name": "hide", "type": "ENCRYPT", "disabled": is_disabled}]});
    for (own, key, is_disabled, expected) in [
        (json!(null), "overrideRuleSet", false, true),
        (json!(null), "overrideRuleSet", true, false),
        (json!(null), "defaultRuleSet", false, true),
        (rule_set(true), "overrideRuleSet", false, true),
        (rule_set(true), "defaultRuleSet", false, false),
    ] {
        let client = client(|target| match target {
            "/subjects/alias/versions/latest" => (200, json!({"subject": "s", "ruleSet": own})),
            "/config/s?defaultToGlobal=true" => (200, json!({key: rule_set(is_disabled)})),
            _ => (200, json!({})),
        });
        assert_eq!(client.has_encryption_rules("alias", None), Ok(expected), "{own} {key}");
    }
}

#[test]
fn the_rules_of_an_alias_and_of_a_chosen_schema_count_too() {
    let client = client(|target| match target {
        "/subjects/alias/versions/latest" => (200, json!({"subject": "plain"})),
        "/schemas/ids/1/versions?subject=t" => (200, json!([{"subject": "cards"}])),
        "/schemas/ids/2/versions?subject=t" => (200, json!([{"subject": "cards"}, {"subject": "t"}])),
        "/config/alias?defaultToGlobal=true" | "/config/cards?defaultToGlobal=true" => {
            (200, json!({"overrideRuleSet": {"domainRules": [{"type": "encrypt"}]}}))
        }
        _ => (404, json!({"error_code": 40401, "message": "none"})),
    });
    for (subject, id, expected) in
        [("alias", None, true), ("t", None, false), ("t", Some(1), true), ("t", Some(2), false)]
    {
        assert_eq!(client.has_encryption_rules(subject, id), Ok(expected), "{subject} {id:?}");
    }
}
