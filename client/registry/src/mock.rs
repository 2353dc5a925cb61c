//! A registry in memory, with the requests that a [`Format`](crate::Format) makes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use highwater_formats::ParsedSchema;
use highwater_formats::registry_client::{Definition, ErrorCode, MEDIA_TYPE, SubjectVersion, Transport};
use highwater_http::{Method, Response, percent};
use serde_json::{Value, json};

const NO_ROUTE: ErrorCode = ErrorCode(404);
const INCOMPATIBLE: ErrorCode = ErrorCode(409);
const INVALID: ErrorCode = ErrorCode(42201);

/// The mocks of `mock://NAME`.
static NAMED: Mutex<BTreeMap<String, Mock>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
pub(crate) struct Mock(Arc<Mutex<Versions>>);

/// The versions of all subjects, in the order of their registration, with canonical texts.
#[derive(Default)]
struct Versions(Vec<SubjectVersion>);

struct Rejection(ErrorCode, String);

impl Mock {
    pub fn named(name: &str) -> Self {
        let mut mocks = NAMED.lock().unwrap_or_else(PoisonError::into_inner);
        mocks.entry(name.to_owned()).or_default().clone()
    }
}

impl Transport for Mock {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let mut versions = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (status, body) = match versions.handle_request(method, target, body.unwrap_or_default()) {
            Ok(body) => (200, body),
            Err(Rejection(code, message)) => (code.status() as u16, json!({"error_code": code.0, "message": message})),
        };
        Ok(Response::new(status, MEDIA_TYPE, body.to_string().into_bytes()))
    }
}

impl Versions {
    fn handle_request(&mut self, method: Method, target: &str, body: &[u8]) -> Result<Value, Rejection> {
        let decode = |subject| percent::decode(subject).map_err(invalid);
        let path = target.split_once('?').map_or(target, |(path, _)| path);
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        match (method, &segments[..]) {
            (Method::Post, ["subjects", subject, "versions"]) => self.register(decode(subject)?, canonical(body)?),
            (Method::Post, ["subjects", subject]) => self.look_up(&decode(subject)?, &canonical(body)?),
            (Method::Get, ["subjects"]) => Ok(json!(BTreeSet::from_iter(self.0.iter().map(|known| &known.subject)))),
            (Method::Get, ["subjects", subject, "versions", "latest"]) => {
                self.latest(&decode(subject)?).map(|version| json!(version)).ok_or_else(not_found)
            }
            (Method::Get, ["schemas", "ids" | "guids", id]) => self.schema(id),
            _ => Err(Rejection(NO_ROUTE, format!("a mock registry does not support {method} {target}"))),
        }
    }

    fn register(&mut self, subject: String, definition: Definition) -> Result<Value, Rejection> {
        if let Ok(existing) = self.look_up(&subject, &definition) {
            return Ok(existing);
        }

        let latest = self.latest(&subject);
        if let Some(latest) = latest
            && let Some(reason) = parse(&definition)?.check_reads(&parse(&latest.definition)?).first()
        {
            return Err(Rejection(
                INCOMPATIBLE,
                format!("it is incompatible with version {}: {reason}", latest.version),
            ));
        }

        let version = latest.map_or(1, |latest| latest.version + 1);
        let id = match self.0.iter().find(|known| known.definition == definition) {
            Some(of_other_subject) => of_other_subject.id,
            None => self.0.iter().map(|known| known.id).max().unwrap_or(0) + 1,
        };
        self.0.push(SubjectVersion { subject, version, id, definition });
        Ok(json!({"id": id, "version": version}))
    }

    fn latest(&self, subject: &str) -> Option<&SubjectVersion> {
        self.0.iter().rfind(|known| known.subject == subject)
    }

    fn look_up(&self, subject: &str, definition: &Definition) -> Result<Value, Rejection> {
        let found = self.0.iter().find(|known| known.subject == subject && known.definition == *definition);
        found.map(|version| json!(version)).ok_or_else(not_found)
    }

    fn schema(&self, id: &str) -> Result<Value, Rejection> {
        let found = self.0.iter().find(|known| id.parse() == Ok(known.id));
        found.map(|version| json!(version.definition)).ok_or_else(not_found)
    }
}

fn canonical(body: &[u8]) -> Result<Definition, Rejection> {
    let definition: Definition = serde_json::from_slice(body).map_err(invalid)?;
    Ok(Definition { text: parse(&definition)?.canonical(), ..definition })
}

fn parse(definition: &Definition) -> Result<ParsedSchema, Rejection> {
    ParsedSchema::parse(definition.schema_type, &definition.text, &[]).map_err(invalid)
}

fn invalid(error: impl ToString) -> Rejection {
    Rejection(INVALID, error.to_string())
}

fn not_found() -> Rejection {
    Rejection(ErrorCode::SCHEMA_NOT_FOUND, "the schema is not registered".to_owned())
}

#[cfg(test)]
mod tests {
    use highwater_client::{Config, Serde, SerdeError};

    use crate::Registry;

    fn write_one(registry: &Registry, subject: &str, schema: &str) -> Result<Vec<u8>, SerdeError> {
        let mut bytes = Vec::new();
        registry.avro(subject, schema).unwrap().encode(&1, &mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn a_schema_has_one_id_and_must_be_compatible_with_its_subject() {
        let registry = Registry::mock();
        assert_eq!(write_one(&registry, "a/b", r#""int""#).unwrap(), b"\0\0\0\0\x01\x02");
        assert_eq!(write_one(&registry, "a/b", r#""long""#).unwrap(), b"\0\0\0\0\x02\x02");
        assert_eq!(write_one(&registry, "c", r#" "long" "#).unwrap(), b"\0\0\0\0\x02\x02");

        let error = write_one(&registry, "c", r#""int""#).unwrap_err();
        assert!(error.is_transient() && error.to_string().contains("incompatible with version 1"), "{error}");
    }

    #[test]
    fn only_mocks_of_one_name_share_their_schemas() {
        let config = || Config::default().set("schema.registry.url", "mock://shared");
        let read_only = Registry::new(&config().set("auto.register.schemas", "false")).unwrap();
        assert!(write_one(&read_only, "a", r#""int""#).is_err());

        let bytes = write_one(&Registry::new(&config()).unwrap(), "a", r#""int""#).unwrap();
        assert_eq!(write_one(&read_only, "a", r#""int""#).unwrap(), bytes);
        assert_eq!(read_only.avro("a", r#""long""#).unwrap().decode(&bytes), Ok(1_i64));

        let elsewhere: Result<i64, _> = Registry::mock().avro("a", r#""int""#).unwrap().decode(&bytes);
        assert!(!elsewhere.unwrap_err().is_transient());
    }
}
