//! Creates indices, data streams and mappings. What the user or a template has defined is never changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use highwater_connect_api::{Error, Object, Record, Result};
use highwater_connect_net::http::{Method, StatusCode};
use highwater_http::percent::encode;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::cluster::{Cluster, Reply};
use crate::mapping;
use crate::settings::{DataStream, Settings};

/// The most topics whose targets are remembered. A transform can make any number of topics.
const TOPICS_MAX: usize = 4096;

/// The targets that are known to exist, by topic.
#[derive(Default)]
pub(crate) struct Indices(BTreeMap<Arc<str>, Target>);

struct Target {
    name: Rc<str>,
    /// Whether it was prepared for a record with a schema.
    is_mapped: bool,
}

impl Indices {
    /// Returns the name of the record's target, once that is ready for the record.
    pub(crate) async fn prepare(
        &mut self,
        cluster: &mut Cluster,
        settings: &Settings,
        record: &Record,
    ) -> Result<Rc<str>> {
        let schema = record.value.schema.as_ref().filter(|_| !settings.ignored_schemas.contains(&record.topic));
        if let Some(target) = self.0.get(&record.topic).filter(|target| target.is_mapped || schema.is_none()) {
            return Ok(Rc::clone(&target.name));
        }

        let name: Rc<str> = settings.target_of(&record.topic)?.into();
        let mapping = schema.and_then(|schema| mapping::of(schema, settings.has_compact_maps));
        let prepared = ensure_target(cluster, settings, &name, mapping).await;
        prepared.map_err(|error| error.about(format_args!("the index {name}")))?;

        if self.0.len() == TOPICS_MAX {
            self.0.clear();
        }
        self.0.insert(Arc::clone(&record.topic), Target { name: Rc::clone(&name), is_mapped: schema.is_some() });
        Ok(name)
    }
}

pub(crate) async fn ensure_positions_index(cluster: &mut Cluster, name: &str) -> Result<()> {
    if exists(cluster, name).await? {
        return Ok(());
    }

    let definition = json!({
        "settings": {"number_of_shards": 1, "auto_expand_replicas": "0-1"},
        "mappings": {"dynamic": false, "_source": {"enabled": true}},
    });
    check_created(&cluster.call(Method::PUT, &encode(name), Some(&definition)).await?)
}

async fn ensure_target(cluster: &mut Cluster, settings: &Settings, name: &str, mapping: Option<Json>) -> Result<()> {
    if !exists(cluster, name).await? {
        if settings.has_external_targets {
            return Err(Error::config("it does not exist").with_remedy("Create it, or unset external.resource.usage."));
        }
        if let Some(stream) = &settings.data_stream {
            return create_data_stream(cluster, stream, name, mapping).await;
        }
        // A mapping in this request would take precedence over those of templates.
        check_created(&cluster.call(Method::PUT, &encode(name), Some(&json!({}))).await?)?;
    }

    match mapping {
        Some(mapping) if settings.data_stream.is_none() => ensure_mapping(cluster, name, &mapping).await,
        _ => Ok(()),
    }
}

async fn ensure_mapping(cluster: &mut Cluster, name: &str, mapping: &Json) -> Result<()> {
    #[derive(Deserialize)]
    struct Index {
        mappings: Object,
    }

    let path = format!("{}/_mapping", encode(name));
    let indices: BTreeMap<String, Index> = cluster.call(Method::GET, &path, None).await?.parse()?;
    if indices.values().any(|index| !index.mappings.is_empty()) {
        return Ok(());
    }

    let remedy = "Create the mapping yourself, change the fields with a transform, or set schema.ignore=true.";
    let reply = cluster.call(Method::PUT, &path, Some(mapping)).await?;
    reply.check().map_err(|error| error.about("the schema's mapping").with_remedy(remedy))
}

async fn create_data_stream(
    cluster: &mut Cluster,
    stream: &DataStream,
    name: &str,
    mapping: Option<Json>,
) -> Result<()> {
    let path = format!("_data_stream/{}", encode(name));
    let reply = cluster.call(Method::PUT, &path, None).await?;
    let lacks_template = reply.server_error().kind == "illegal_argument_exception";
    if !lacks_template {
        return check_created(&reply);
    }

    let template_path = format!("_index_template/{}?create=true", encode(stream.template.as_deref().unwrap_or(name)));
    let template_reply = cluster.call(Method::PUT, &template_path, Some(&template(stream, name, mapping))).await?;

    // Another task may have created the template, so its error matters only if the data stream still fails.
    let Err(error) = check_created(&cluster.call(Method::PUT, &path, None).await?) else { return Ok(()) };
    let cause = template_reply.check().err().unwrap_or(error);
    Err(cause.with_remedy("Create an index template with data_stream that matches this name."))
}

fn template(stream: &DataStream, name: &str, mapping: Option<Json>) -> Json {
    let mut mapping = mapping.unwrap_or_default();
    mapping["properties"][&stream.timestamp_field] = json!({"type": "date"});

    // Only OpenSearch has the option.
    let options = match stream.timestamp_field.as_str() {
        "@timestamp" => json!({}),
        field => json!({"timestamp_field": {"name": field}}),
    };
    json!({"index_patterns": [name], "data_stream": options, "template": {"mappings": mapping}})
}

async fn exists(cluster: &mut Cluster, name: &str) -> Result<bool> {
    let reply = cluster.call(Method::HEAD, &encode(name), None).await?;
    if reply.status == StatusCode::NOT_FOUND {
        return Ok(false);
    }
    reply.check().map(|()| true)
}

/// Another task may have created the same.
fn check_created(reply: &Reply) -> Result<()> {
    if reply.server_error().kind == "resource_already_exists_exception" { Ok(()) } else { reply.check() }
}
