//! Keeps a converter that has the worker's credentials to the subjects that the connector's owner may use.
//!
//! The rules are the registry's: `T-key` and `T-value` have the ACLs of the topic T and all other subjects those of
//! `_schemas`, an alias also needs those of its target, and a schema can be read through any subject that has it.

use std::collections::BTreeSet;

use highwater_connect_api::{AclOperation, Error, Need, Result};
use highwater_connect_net::http::{self, StatusCode};
use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{Call, Location, SCHEMAS_TOPIC, topic_of};
use highwater_http::Method;
use highwater_http::percent::encode;
use serde_json::Value;

use super::Registry;

/// The most contexts in which the subjects of a GUID are looked up.
const CONTEXTS_MAX: usize = 16;

impl Registry {
    /// Fails unless the owner may perform an operation on a subject.
    pub(in crate::registry) async fn authorize(&mut self, operation: AclOperation, subject: &str) -> Result<()> {
        self.permit.require(Need::topic(operation, topic_of(subject))).await?;
        if !self.permit.is_confined() {
            return Ok(());
        }

        let config = self.read(&format!("/config/{}", encode(subject))).await?;
        match config["alias"].as_str().filter(|target| !target.is_empty()) {
            Some(target) => self.permit.require(Need::topic(operation, topic_of(target))).await,
            None => Ok(()),
        }
    }

    /// Fails unless the owner may read the schema that a record of `subject` names.
    pub(super) async fn authorize_schema(&mut self, schema: SchemaRef, subject: &str) -> Result<()> {
        if !self.permit.is_confined() {
            return Ok(());
        }

        let mut topics = BTreeSet::new();
        for (id, context) in self.ids(schema, subject).await? {
            for location in self.send(&Call::locations(SchemaRef::Id(id), &context)).await? {
                if let Location::Subject { subject } = location {
                    topics.insert(topic_of(&subject).to_owned());
                }
            }
        }
        // Not every registry says where a schema is registered.
        if topics.is_empty() {
            return self.permit.require(Need::topic(AclOperation::Describe, SCHEMAS_TOPIC)).await;
        }

        let label = format!("of the schema {schema}");
        self.permit.require(Need::any_topic(AclOperation::Describe, topics.into_iter().collect(), label)).await
    }

    /// The ids of a schema, each with a subject that selects its context.
    async fn ids(&mut self, schema: SchemaRef, subject: &str) -> Result<Vec<(i32, String)>> {
        if let SchemaRef::Id(id) = schema {
            return Ok(vec![(id, subject.to_owned())]);
        }

        let listed = self.read(&Call::locations(schema, subject).target).await?;
        let parse = |entry: &Value| {
            let id = entry["id"].as_i64()?.try_into().ok()?;
            Some((id, format!(":{}:", entry["context"].as_str()?)))
        };
        Ok(listed.as_array().into_iter().flatten().take(CONTEXTS_MAX).filter_map(parse).collect())
    }

    /// The JSON at a path; null if there is none.
    async fn read(&mut self, target: &str) -> Result<Value> {
        let response = self.request(Method::Get, target, &[]).await?;
        let cause = format!("the schema registry responded to {target} with {}", response.status());
        match response.status() {
            StatusCode::OK => serde_json::from_slice(response.body()).map_err(Error::failed),
            StatusCode::NOT_FOUND => Ok(Value::Null),
            status if http::is_transient(status) => Err(Error::unavailable(cause)),
            _ => Err(Error::config(cause).with_remedy("Check the worker's credentials for the registry.")),
        }
    }
}
