//! The configuration of a topic, of a broker, and the dynamic defaults of all brokers. They share their handlers.

use highwater_base::ids::BrokerId;
use highwater_client_machine::Target;
use highwater_client_machine::admin::configs;
use highwater_client_machine::admin::topics::name_of;
use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResourceResult, DescribeConfigsSynonym};
use highwater_wire::incremental_alter_configs::AlterableConfig;
use serde::Deserialize;
use serde_json::{Number, Value, json};

use super::resource::Resource;
use super::{Admin, DESCRIBED_MAX, no_content, not_found, only};
use crate::call::Outcome;
use crate::failure::Failure;

/// The names of Kafka's config sources, by their code.
const SOURCES: [&str; 7] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    DEFAULT_SOURCE,
    "DYNAMIC_BROKER_LOGGER_CONFIG",
];
const DEFAULT_SOURCE: &str = "DEFAULT_CONFIG";

/// What has the configuration.
pub(super) enum Owner {
    Cluster,
    Broker(i32),
    Topic(String),
}

/// A value in a request. Kafka takes only text, so numbers and Booleans are converted, as in Confluent's proxy.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a value must be a string, a number or a Boolean")]
pub(super) enum ConfigValue {
    Text(String),
    Number(Number),
    Boolean(bool),
}

#[derive(Deserialize)]
struct Update {
    value: Option<ConfigValue>,
}

#[derive(Deserialize)]
struct Batch {
    data: Vec<Change>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
struct Change {
    name: String,
    value: Option<ConfigValue>,
    operation: Option<Operation>,
}

/// The discriminants are Kafka's codes.
#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Operation {
    Set = 0,
    Delete = 1,
}

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let owner = Owner::of_path(admin).await?;
    let configs = owner.read(admin, None).await?;
    admin.respond_with_list(owner.list_kind(), configs.iter().map(|config| owner.describe(&admin.cluster, config)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let owner = Owner::of_path(admin).await?;
    let name = admin.call.path("name").to_owned();
    let config = owner.read(admin, Some(&name)).await?.into_iter().find(|config| config.name == name);
    let config = config.ok_or_else(|| not_found(format_args!("Config {name}")))?;
    admin.call.ok(&owner.describe(&admin.cluster, &config))
}

pub(super) async fn list_of_brokers(admin: &mut Admin) -> Outcome {
    let mut list = admin.list("KafkaBrokerConfigList");
    for broker in admin.brokers().await? {
        let owner = Owner::Broker(broker.node_id);
        list.extend(owner.read(admin, None).await?.iter().map(|config| owner.describe(&admin.cluster, config)))?;
    }
    admin.call.ok(&list)
}

pub(super) async fn list_of_topics(admin: &mut Admin) -> Outcome {
    let mut list = admin.list("KafkaTopicConfigList");
    for topics in admin.topics().await?.chunks(DESCRIBED_MAX) {
        let resources = topics.iter().map(|topic| configs::Resource::Topic(name_of(topic)));
        let request = describe_with_synonyms(resources, None);
        for result in admin.send(request).await?.results {
            match Failure::check(result.error_code, result.error_message.as_deref()) {
                // The caller may not read this configuration, or the topic has just been deleted.
                Err(Failure { status: 403 | 404, .. }) => continue,
                checked => checked?,
            }

            let owner = Owner::Topic(result.resource_name);
            list.extend(result.configs.iter().map(|config| owner.describe(&admin.cluster, config)))?;
        }
    }
    admin.call.ok(&list)
}

pub(super) async fn set(admin: &mut Admin) -> Outcome {
    let Update { value } = admin.call.body()?;
    let change = Change { name: admin.call.path("name").to_owned(), value, operation: Some(Operation::Set) };
    apply(admin, vec![change], false).await
}

pub(super) async fn reset(admin: &mut Admin) -> Outcome {
    let change = Change { name: admin.call.path("name").to_owned(), value: None, operation: Some(Operation::Delete) };
    apply(admin, vec![change], false).await
}

pub(super) async fn alter(admin: &mut Admin) -> Outcome {
    let Batch { data, validate_only } = admin.call.body()?;
    apply(admin, data, validate_only.unwrap_or(false)).await
}

async fn apply(admin: &mut Admin, changes: Vec<Change>, validate_only: bool) -> Outcome {
    let owner = Owner::of_path(admin).await?;
    let config = |Change { name, value, operation }| AlterableConfig {
        name,
        config_operation: operation.unwrap_or(Operation::Set) as i8,
        value: value.map(String::from),
    };
    let operations = changes.into_iter().map(config).collect();

    let mut request = configs::alter(vec![owner.resource().operations(operations)]);
    request.validate_only = validate_only;
    let result = only(admin.send(request).await?.responses)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    no_content()
}

impl Owner {
    async fn of_path(admin: &mut Admin) -> Result<Self, Failure> {
        if admin.call.arguments.text("broker_id").is_some() {
            return Ok(Self::Broker(admin.broker().await?.node_id));
        }
        Ok(admin.call.arguments.text("topic_name").map_or(Self::Cluster, |name| Self::Topic(name.to_owned())))
    }

    /// One key, or all. The broker leaves out sensitive values.
    pub(super) async fn read(
        &self,
        admin: &mut Admin,
        name: Option<&str>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
        let request = describe_with_synonyms([self.resource()], name);
        let response = match self {
            Self::Broker(id) => admin.session.call(Target::Broker(BrokerId(*id)), request).await?,
            Self::Cluster | Self::Topic(_) => admin.send(request).await?,
        };

        let result = only(response.results)?;
        Failure::check(result.error_code, result.error_message.as_deref())?;
        Ok(result.configs)
    }

    fn resource(&self) -> configs::Resource<'_> {
        match self {
            Self::Cluster => configs::Resource::Broker(None),
            Self::Broker(id) => configs::Resource::Broker(Some(*id)),
            Self::Topic(name) => configs::Resource::Topic(name),
        }
    }

    fn list_kind(&self) -> &'static str {
        match self {
            Self::Cluster => "KafkaClusterConfigList",
            Self::Broker(_) => "KafkaBrokerConfigList",
            Self::Topic(_) => "KafkaTopicConfigList",
        }
    }

    fn describe(&self, cluster: &Resource, config: &DescribeConfigsResourceResult) -> Value {
        let synonym = |synonym: &DescribeConfigsSynonym| {
            let source = source_name(synonym.source);
            json!({"name": synonym.name, "value": synonym.value, "source": source})
        };
        let mut fields = json!({
            "value": config.value,
            "is_default": source_name(config.config_source) == DEFAULT_SOURCE,
            "is_read_only": config.read_only,
            "is_sensitive": config.is_sensitive,
            "source": source_name(config.config_source),
            "synonyms": config.synonyms.iter().map(synonym).collect::<Value>(),
        });

        // The URL ends in `configs/NAME`, the resource name in `config=NAME`, and the JSON field `name` holds NAME.
        let below = |owner: Resource| owner.child("configs", "config", "name", &*config.name);
        match self {
            Self::Cluster => {
                fields["config_type"] = "BROKER".into();
                let resource = cluster.child("broker-configs", "broker-config", "name", &*config.name);
                resource.describe("KafkaClusterConfig", fields)
            }
            Self::Broker(id) => below(cluster.broker(*id)).describe("KafkaBrokerConfig", fields),
            Self::Topic(name) => below(cluster.topic(name)).describe("KafkaTopicConfig", fields),
        }
    }
}

impl From<ConfigValue> for String {
    fn from(value: ConfigValue) -> Self {
        match value {
            ConfigValue::Text(text) => text,
            ConfigValue::Number(number) => number.to_string(),
            ConfigValue::Boolean(boolean) => boolean.to_string(),
        }
    }
}

/// The request for one key of each resource, or for all.
fn describe_with_synonyms<'a>(
    resources: impl IntoIterator<Item = configs::Resource<'a>>,
    key: Option<&str>,
) -> DescribeConfigsRequest {
    let mut request = configs::describe(resources, key.as_ref().map(std::slice::from_ref));
    request.include_synonyms = true;
    request
}

fn source_name(code: i8) -> &'static str {
    usize::try_from(code).ok().and_then(|code| SOURCES.get(code)).unwrap_or(&SOURCES[0])
}
