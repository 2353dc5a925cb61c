//! The system's clock, random numbers and the schema registry, for the engine.

mod restricted;

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use highwater_client::SerdeError;
use highwater_formats::ParsedSchema;
use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{Definition, RegistryError, Version};
use highwater_keys::with_prefix;
use highwater_sql_engine::{Environment, Registry, Services};

pub(crate) use self::restricted::Restricted;
use crate::config::{Config, REGISTRY_AS_CALLER};

/// The registry's codes for a subject, a version and a schema that do not exist.
const NOT_FOUND: std::ops::RangeInclusive<u32> = 40401..=40403;

struct System;

#[derive(Clone)]
struct Remote(highwater_registry_serdes::Registry);

pub(crate) fn of(registry: highwater_registry_serdes::Registry) -> Services {
    Services { environment: Arc::new(System), registry: Arc::new(Remote(registry)), repairs: Arc::default() }
}

/// The registry's URLs, credentials and TLS settings, as its client names them.
pub(crate) fn registry_keys(config: &Config) -> highwater_client::Config {
    let credentials = with_prefix(config.0.properties(), "ksql.schema.registry.")
        .into_iter()
        .filter(|(key, _)| key.contains(".auth."));
    with_prefix(config.0.properties(), "ksql.").into_iter().chain(credentials).collect()
}

impl Environment for System {
    fn now_ms(&self) -> i64 {
        UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
    }

    fn random(&self) -> u64 {
        u64::from_le_bytes(highwater_os::seed().expect("the kernel has random bytes"))
    }
}

impl Registry for Remote {
    fn schema(&self, schema: SchemaRef, subject: &str) -> Result<ParsedSchema, SerdeError> {
        let closure = self.0.client().closure(schema, subject).map_err(|error| {
            let message = format!("cannot get schema {schema} from the registry: {}", explain(&error));
            if is_missing(&error) { SerdeError::new(message) } else { SerdeError::transient(message) }
        })?;
        closure.parse().map_err(SerdeError::new)
    }

    fn latest(&self, subject: &str) -> Result<Option<i32>, SerdeError> {
        let version = unless_missing(self.0.client().version(subject, Version::Latest, false), subject)?;
        Ok(version.map(|version| version.id))
    }

    fn has_encryption_rules(&self, subject: &str, id: Option<i32>) -> Result<bool, SerdeError> {
        let client = self.0.client();
        if unless_missing(client.has_encryption_rules(subject, id), subject)? == Some(true) {
            return Ok(true);
        }

        let Some(id) = id else { return Ok(false) };
        let closure = unless_missing(client.closure(SchemaRef::Id(id), subject), subject)?;
        Ok(closure.is_some_and(|closure| closure.definition.has_encryption_rules))
    }

    fn ids(&self, subject: &str) -> Result<Vec<i32>, SerdeError> {
        let client = self.0.client();
        let versions = unless_missing(client.versions(subject, false), subject)?.unwrap_or_default();
        let mut ids = Vec::new();
        for number in versions {
            let version = unless_missing(client.version(subject, Version::Number(number), false), subject)?;
            ids.extend(version.map(|version| version.id));
        }
        Ok(ids)
    }

    fn delete(&self, subject: &str) -> Result<(), SerdeError> {
        if self.latest(subject)?.is_none() {
            return Ok(());
        }
        let deleted = self.0.client().delete(subject, None, false).map(drop);
        deleted.map_err(|error| {
            SerdeError::transient(format_args!("cannot delete the subject {subject}: {}", explain(&error)))
        })
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, SerdeError> {
        // If the subjects cannot be listed, the registration reports why.
        if self.latest(subject).is_ok_and(|id| id.is_none())
            && let Ok(subjects) = self.0.client().subjects(false)
            && let Some(other) = subjects.iter().find(|other| is_in_other_context(other, subject))
        {
            return Err(SerdeError::transient(format_args!(
                "a new subject {subject} would hide the schemas of {other} from readers. Give VALUE_SCHEMA_ID or \
                 KEY_SCHEMA_ID, or register {subject} yourself if the two belong to different topics"
            )));
        }

        let id = self.0.client().register(subject, &definition_of(schema), false);
        id.map_err(|error| {
            SerdeError::transient(format_args!("cannot register the schema of {subject}: {}", explain(&error)))
        })
    }
}

fn definition_of(schema: &ParsedSchema) -> Definition {
    Definition::new(schema.kind(), schema.canonical())
}

/// An error of the registry, with advice if it has not accepted the credentials.
fn explain(error: &RegistryError) -> String {
    if *error == RegistryError::Status(401) || error.code().is_some_and(|code| code.status() == 401) {
        return format!(
            "{error}. Persistent queries need ksql.schema.registry.basic.auth.user.info. Statements send their \
             caller's credentials, only to https or loopback, unless {REGISTRY_AS_CALLER}=false"
        );
    }
    error.to_string()
}

/// Whether `qualified` is `:.CONTEXT:` followed by `subject`.
fn is_in_other_context(qualified: &str, subject: &str) -> bool {
    qualified.strip_prefix(":.").and_then(|rest| rest.split_once(':')).is_some_and(|(_, name)| name == subject)
}

fn is_missing(error: &RegistryError) -> bool {
    error.code().is_some_and(|code| NOT_FOUND.contains(&code.0))
}

/// The response to a request about a subject, or `None` if the subject or its version does not exist.
fn unless_missing<T>(response: Result<T, RegistryError>, subject: &str) -> Result<Option<T>, SerdeError> {
    match response {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(SerdeError::transient(format_args!(
            "cannot get the subject {subject} from the registry: {}",
            explain(&error)
        ))),
    }
}

#[cfg(test)]
mod tests {
    use highwater_formats::SchemaType;

    use super::*;

    /// One INSERT registered the same id in the default context, and older records were then read with its schema.
    #[test]
    fn no_subject_is_created_that_hides_one_of_another_context() {
        let registry = Remote(highwater_registry_serdes::Registry::mock());
        let schema = ParsedSchema::parse(SchemaType::Avro, r#""int""#, &[]).unwrap();
        registry.register(":.eu:orders-value", &schema).unwrap();

        assert!(registry.register("orders-value", &schema).unwrap_err().to_string().contains(":.eu:orders-value"));
        assert!(registry.register("orders-key", &schema).is_ok());
    }
}
