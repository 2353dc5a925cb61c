//! Creates indices, data streams and mappings. What the user or a template has defined is never changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connect_api::model::Schema;
use highwater_connect_api::{Error, Record, Result, WarningKind, Warnings};
use highwater_connect_net::http::{Method, StatusCode};
use highwater_http::percent::encode;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::cluster::{Cluster, Reply};
use crate::settings::{DataStream, Settings};
use crate::{incarnation, mapping};

/// The most topics whose targets are remembered. A transform can make any number of topics.
const TOPICS_MAX: usize = 4096;
/// The most schemas of a topic that a task adds to the mapping. The server infers the fields of further ones.
const SCHEMAS_MAX: usize = 64;
/// How often an index that gets records is checked for having been deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long an index keeps the version of a deleted document, against a request that is late. The server's default is a
/// minute, and TCP retransmits for about this long. Each version takes some of the server's heap.
const DELETED_VERSION_TIME: &str = "15m";

/// The targets that are known to exist, by topic.
pub(crate) struct Indices {
    targets: BTreeMap<Arc<str>, Target>,
    warnings: Warnings,
}

/// An index, an alias or a data stream, as the server describes it.
#[derive(Clone)]
pub(crate) struct Destination {
    pub name: Rc<str>,
    /// `None` if the server has not described it.
    pub incarnation: Option<Rc<str>>,
    pub is_time_series: bool,
    /// Whether its mapping has Debezium's dates as dates.
    pub has_dates: bool,
}

struct Target {
    destination: Destination,
    /// The schemas that it was prepared for.
    schemas: Vec<Arc<Schema>>,
    checked_at: Instant,
}

impl Indices {
    pub(crate) fn new(warnings: Warnings) -> Self {
        Self { targets: BTreeMap::new(), warnings }
    }

    /// Returns the record's target, once that is ready for the record.
    pub(crate) async fn prepare(
        &mut self,
        cluster: &mut Cluster,
        settings: &Settings,
        record: &Record,
    ) -> Result<Destination> {
        self.maybe_forget_replaced(cluster, &record.topic).await?;
        let schema = record.value.schema.as_ref().filter(|_| !settings.ignored_schemas.contains(&record.topic));
        if let Some(target) = self.targets.get(&record.topic)
            && schema.is_none_or(|schema| target.is_prepared_for(schema))
        {
            return Ok(target.destination.clone());
        }

        let name: Rc<str> = settings.target_of(&record.topic)?.into();
        let prepared = ensure_target(cluster, settings, &name, schema.map(Arc::as_ref), &self.warnings).await;
        prepared.map_err(|error| error.about(format_args!("the index {name}")))?;

        if self.targets.len() == TOPICS_MAX {
            self.targets.clear();
        }
        let mut destination = describe(cluster, &name).await?;
        self.forget_other_incarnations(&destination);
        let new = Target { destination: destination.clone(), schemas: Vec::new(), checked_at: Instant::now() };
        let target = self.targets.entry(Arc::clone(&record.topic)).or_insert(new);
        if let Some(schema) = schema {
            destination.has_dates = has_dates(cluster, &name).await?;
            target.destination.has_dates = destination.has_dates;
            target.schemas.push(Arc::clone(schema));
        }
        Ok(destination)
    }

    /// Forgets all targets, since the earlier owner of a partition may have seen later incarnations.
    pub(crate) fn clear(&mut self) {
        self.targets.clear();
    }

    async fn maybe_forget_replaced(&mut self, cluster: &mut Cluster, topic: &str) -> Result<()> {
        let Some(target) = self.targets.get_mut(topic) else { return Ok(()) };
        if target.destination.incarnation.is_none() || target.checked_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }

        target.checked_at = Instant::now();
        let current = describe(cluster, &target.destination.name).await?;
        self.forget_other_incarnations(&current);
        Ok(())
    }

    /// Topics can share a target, and a return to an earlier incarnation would look like a deletion.
    fn forget_other_incarnations(&mut self, current: &Destination) {
        let is_valid = |known: &Destination| known.name != current.name || known.incarnation == current.incarnation;
        self.targets.retain(|_, target| is_valid(&target.destination));
    }
}

impl Destination {
    /// `indices` is the server's response with the settings of each index.
    fn new(name: &Rc<str>, indices: &BTreeMap<String, Json>) -> Self {
        let mut uuids = BTreeMap::new();
        for (index, description) in indices {
            if let Some(uuid) = description["settings"]["index"]["uuid"].as_str() {
                uuids.insert(index.as_str(), uuid);
            }
        }

        let incarnation = incarnation::of(name, &uuids).map(Rc::from);
        let is_time_series = indices.values().any(|index| index["settings"]["index"]["mode"] == "time_series");
        Self { name: Rc::clone(name), incarnation, is_time_series, has_dates: false }
    }
}

impl Target {
    fn is_prepared_for(&self, schema: &Arc<Schema>) -> bool {
        self.schemas.len() >= SCHEMAS_MAX
            || self.schemas.iter().any(|known| Arc::ptr_eq(known, schema))
            || self.schemas.contains(schema)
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

async fn ensure_target(
    cluster: &mut Cluster,
    settings: &Settings,
    name: &str,
    schema: Option<&Schema>,
    warnings: &Warnings,
) -> Result<()> {
    let mapping = schema.and_then(|schema| mapping::of(schema, settings.has_compact_maps, true));
    if !exists(cluster, name).await? {
        if settings.has_external_targets {
            return Err(Error::config("it does not exist").with_remedy("Create it, or unset external.resource.usage."));
        }
        if let Some(stream) = &settings.data_stream {
            return create_data_stream(cluster, stream, name, mapping).await;
        }
        // A mapping in this request would take precedence over those of templates.
        check_created(&cluster.call(Method::PUT, &encode(name), Some(&json!({}))).await?)?;

        // The user need not have the privilege for settings, so a rejection is no error.
        let path = format!("{}/_settings?preserve_existing=true", encode(name));
        cluster.call(Method::PUT, &path, Some(&json!({"index.gc_deletes": DELETED_VERSION_TIME}))).await?;
    }

    match schema.zip(mapping) {
        _ if settings.data_stream.is_some() => Ok(()),
        Some((schema, mapping)) => ensure_mapping(cluster, settings, name, schema, mapping, warnings).await,
        None => maybe_infer_doubles(cluster, name).await,
    }
}

/// Records without a schema need no privilege for mappings, so a rejection is no error.
async fn maybe_infer_doubles(cluster: &mut Cluster, name: &str) -> Result<()> {
    let path = format!("{}/_mapping", encode(name));
    let indices: Json = cluster.call(Method::GET, &path, None).await?.parse().unwrap_or_default();
    if indices[name]["mappings"] == json!({}) {
        cluster.call(Method::PUT, &path, Some(&mapping::without_fields())).await?;
    }
    Ok(())
}

async fn ensure_mapping(
    cluster: &mut Cluster,
    settings: &Settings,
    name: &str,
    schema: &Schema,
    mut mapping: Json,
    warnings: &Warnings,
) -> Result<()> {
    #[derive(Deserialize)]
    struct Index {
        mappings: Json,
    }

    let path = format!("{}/_mapping", encode(name));
    let indices: BTreeMap<String, Index> = cluster.call(Method::GET, &path, None).await?.parse()?;
    let existing: Vec<_> =
        indices.values().map(|index| &index.mappings).filter(|own| !mapping::is_blank(own)).collect();
    if !existing.iter().all(|own| mapping::is_generated(own)) {
        return Ok(());
    }

    if !existing.iter().all(|own| mapping::has_dates(own)) {
        mapping = mapping::of(schema, settings.has_compact_maps, false).unwrap_or(mapping);
    }

    if !existing.is_empty() {
        mapping = json!({"properties": mapping["properties"].take()});
        for field in existing.iter().flat_map(|own| mapping::remove_mapped(&mut mapping, own)) {
            let message = format!(
                "The field {field} of the index {name} has become a double, but keeps its mapping, so searches and \
                 sums lose digits. Reindex it with the type double."
            );
            warnings.raise(WarningKind::Other, &format!("{name}.{field}"), message);
        }
        // If the server rejects a new field, it also rejects the documents with it, to which errors.* applies.
        if mapping["properties"] != json!({}) {
            cluster.call(Method::PUT, &path, Some(&mapping)).await?;
        }
        return Ok(());
    }

    let remedy = "Create the mapping yourself, change the fields with a transform, or set schema.ignore=true.";
    let reply = cluster.call(Method::PUT, &path, Some(&mapping)).await?;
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
    let mut mapping = mapping.unwrap_or_else(mapping::without_fields);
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

pub(crate) async fn describe(cluster: &mut Cluster, name: &Rc<str>) -> Result<Destination> {
    let path = format!("{}/_settings/index.uuid,index.mode", encode(name));
    let indices: BTreeMap<String, Json> = cluster.call(Method::GET, &path, None).await?.parse().unwrap_or_default();
    Ok(Destination::new(name, &indices))
}

async fn has_dates(cluster: &mut Cluster, name: &str) -> Result<bool> {
    let path = format!("{}/_mapping", encode(name));
    let indices: BTreeMap<String, Json> = cluster.call(Method::GET, &path, None).await?.parse().unwrap_or_default();
    Ok(!indices.is_empty() && indices.values().all(|index| mapping::has_dates(&index["mappings"])))
}

/// Another task may have created the same.
fn check_created(reply: &Reply) -> Result<()> {
    if reply.server_error().kind == "resource_already_exists_exception" { Ok(()) } else { reply.check() }
}
