//! `ASSERT`: waits until a topic or a schema exists, or does not.

use highwater_formats::framing::SchemaRef;
use highwater_sql_syntax::ast::{Assert, Asserted};
use highwater_sql_syntax::{Error, Result, fail};
use serde_json::json;

use super::Execution;
use crate::source::With;
use crate::{Entity, Output};

const ASSERT_TIMEOUT_MS_MAX: i64 = 300_000;
const ASSERT_INTERVAL_MS: i64 = 200;

impl Execution<'_> {
    pub(super) fn assert(
        &self,
        Assert { exists, object, timeout }: &Assert,
        output: &mut dyn Output,
    ) -> Result<Entity> {
        let (what, kind, mut fields) = match object {
            Asserted::Topic(name, _) => (format!("the topic {name}"), "assert_topic", json!({"topicName": name})),
            Asserted::Schema { subject, id } => {
                ("the schema".to_owned(), "assert_schema", json!({"subject": subject, "id": id}))
            }
        };
        for waited in (0..=timeout.unwrap_or(1000).min(ASSERT_TIMEOUT_MS_MAX)).step_by(ASSERT_INTERVAL_MS as usize) {
            self.platform.sleep(waited.min(ASSERT_INTERVAL_MS).cast_unsigned());
            if self.exists(object)? == *exists {
                fields["exists"] = (*exists).into();
                return Ok(Entity::new(kind, fields));
            }
            output.progress(0, 0)?;
        }
        fail!("{what} {}", if *exists { "does not exist as it is described" } else { "exists" })
    }

    fn exists(&self, object: &Asserted) -> Result<bool> {
        let registry = &self.platform.services().registry;
        let (subject, id) = match object {
            Asserted::Topic(name, properties) => {
                let (with, found) = (With::new(properties)?, self.platform.topics(Some(name))?.remove(name));
                let (partitions, replicas) = (with.positive("PARTITIONS")?, with.positive("REPLICAS")?);
                return Ok(found.is_some_and(|it| {
                    partitions.is_none_or(|n| n == it.partitions) && replicas.is_none_or(|n| n == it.replicas)
                }));
            }
            Asserted::Schema { subject, id } => (subject, id.map(|it| i32::try_from(it).unwrap_or(-1))),
        };
        let has_subject =
            subject.as_ref().map_or(Ok(true), |it| registry.latest(it).map(|it| it.is_some())).map_err(Error::new)?;
        match id.map(|id| registry.schema(SchemaRef::Id(id))) {
            Some(Err(error)) if error.is_transient() => Err(Error::new(error)),
            found => Ok(has_subject && found.is_none_or(|it| it.is_ok())),
        }
    }
}
