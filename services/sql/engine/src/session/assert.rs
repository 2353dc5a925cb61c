//! `ASSERT`: waits until a topic or a schema exists, or does not.

use highwater_formats::framing::SchemaRef;
use highwater_sql_syntax::ast::{Assert, Asserted, Properties};
use highwater_sql_syntax::{Error, Result, fail};
use serde_json::json;

use crate::source::With;
use crate::{Entity, Output, Platform};

const ASSERT_TIMEOUT_MS_MAX: i64 = 300_000;
const ASSERT_INTERVAL_MS: i64 = 200;

pub(super) fn run(
    platform: &dyn Platform,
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
        platform.sleep(waited.min(ASSERT_INTERVAL_MS).cast_unsigned());
        if has_object(platform, object)? == *exists {
            fields["exists"] = (*exists).into();
            return Ok(Entity::new(kind, fields));
        }
        output.progress(0, 0)?;
    }
    fail!("{what} {}", if *exists { "does not exist as it is described" } else { "exists" })
}

fn has_object(platform: &dyn Platform, object: &Asserted) -> Result<bool> {
    match object {
        Asserted::Topic(name, properties) => has_topic(platform, name, properties),
        Asserted::Schema { subject, id } => has_schema(platform, subject.as_deref(), *id),
    }
}

fn has_topic(platform: &dyn Platform, name: &str, properties: &Properties) -> Result<bool> {
    let with = With::new(properties)?;
    let partitions = with.positive("PARTITIONS")?;
    let replicas = with.positive("REPLICAS")?;

    let Some(found) = platform.topics(Some(name))?.remove(name) else { return Ok(false) };
    Ok(partitions.is_none_or(|count| count == found.partitions) && replicas.is_none_or(|count| count == found.replicas))
}

fn has_schema(platform: &dyn Platform, subject: Option<&str>, id: Option<u64>) -> Result<bool> {
    let registry = &platform.services().registry;
    let id = id.map(|id| i32::try_from(id).unwrap_or(-1));
    match (subject, id) {
        (Some(subject), Some(id)) => Ok(registry.ids(subject).map_err(Error::new)?.contains(&id)),
        (Some(subject), None) => Ok(registry.latest(subject).map_err(Error::new)?.is_some()),
        (None, Some(id)) => match registry.schema(SchemaRef::Id(id), "") {
            Err(error) if error.is_transient() => Err(Error::new(error)),
            found => Ok(found.is_ok()),
        },
        (None, None) => Ok(true),
    }
}
