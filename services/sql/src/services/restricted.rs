//! The registry of persistent queries: it has the server's credentials, and uses them only as far as an owner may.
//!
//! The subjects of a query's own topics are covered by the permissions on those. But a record can name any schema by
//! its id, and a subject can be an alias of any other.

use std::sync::Arc;

use highwater_audit::Outcome;
use highwater_client::SerdeError;
use highwater_formats::ParsedSchema;
use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::topic_of;
use highwater_http_access::Reporter;
use highwater_sql_engine::{Access, Owner, Permission, Registry};

use super::{Remote, definition_of, unless_missing};
use crate::audit;
use crate::cluster::Inquirer;

const FOREIGN_SCHEMA_REMEDY: &str =
    "an administrator can grant it, or take the query past the record with ALTER QUERY ... OWNER TO";

#[derive(Clone)]
pub(crate) struct Restricted {
    remote: Remote,
    /// Without one, nothing is restricted.
    owner: Option<Owner>,
    inquirer: Inquirer,
    audit: Reporter,
}

impl Restricted {
    pub fn new(registry: highwater_registry_serdes::Registry, inquirer: Inquirer, audit: Reporter) -> Self {
        Self { remote: Remote(registry), owner: None, inquirer, audit }
    }

    /// Fails unless the owner has access to one of some subjects. The error is transient, so no record is skipped.
    fn require_any(&self, owner: &Owner, access: Access, subjects: &[String], what: &str) -> Result<(), SerdeError> {
        let wanted = subjects.iter().map(|subject| Permission::Topic(access, topic_of(subject).to_owned()));
        if !self.inquirer.granted_to(owner, wanted.collect()).map_err(SerdeError::transient)?.is_empty() {
            return Ok(());
        }

        let message = format!("the owner {owner} lacks the permission {access:?} on {what}");
        let record = audit::of_owner(owner, "UseSchema", Outcome::Denied);
        self.audit.record(record.on("Subject", subjects.first().map_or("", String::as_str)).with_detail(&message));
        Err(SerdeError::transient(message))
    }
}

impl Registry for Restricted {
    fn schema(&self, schema: SchemaRef, subject: &str) -> Result<ParsedSchema, SerdeError> {
        let parsed = self.remote.schema(schema, subject)?;
        let Some(owner) = &self.owner else { return Ok(parsed) };

        let subjects =
            unless_missing(self.remote.0.client().subjects_with(schema, subject), subject)?.unwrap_or_default();
        if !subjects.iter().any(|other| other == subject) {
            let what = format!("a subject of the schema {schema}; {FOREIGN_SCHEMA_REMEDY}");
            self.require_any(owner, Access::Describe, &subjects, &what)?;
        }
        Ok(parsed)
    }

    fn latest(&self, subject: &str) -> Result<Option<i32>, SerdeError> {
        self.remote.latest(subject)
    }

    fn has_encryption_rules(&self, subject: &str, id: Option<i32>) -> Result<bool, SerdeError> {
        self.remote.has_encryption_rules(subject, id)
    }

    fn ids(&self, subject: &str) -> Result<Vec<i32>, SerdeError> {
        self.remote.ids(subject)
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, SerdeError> {
        let Some(owner) = &self.owner else { return self.remote.register(subject, schema) };
        let client = self.remote.0.client();

        // Usually the statement has registered it, as its caller.
        if let Ok(version) = client.look_up(subject, &definition_of(schema), false) {
            return Ok(version.id);
        }
        if let Some(target) = unless_missing(client.alias(subject), subject)?.flatten() {
            self.require_any(owner, Access::Write, &[target], &format!("the subject that {subject} is an alias of"))?;
        }
        self.remote.register(subject, schema)
    }

    fn delete(&self, subject: &str) -> Result<(), SerdeError> {
        Err(SerdeError::new(format_args!("a persistent query cannot delete the subject {subject}")))
    }

    fn restricted_to(&self, owner: &Owner) -> Option<Arc<dyn Registry>> {
        Some(Arc::new(Self { owner: Some(owner.clone()), ..self.clone() }))
    }
}
