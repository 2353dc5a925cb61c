//! `kafka-broker-api-versions`.

use std::collections::BTreeMap;

use highwater_client::{Config, Session};
use highwater_client_machine::Target;
use highwater_program::terminal::table::print_line;
use highwater_wire::api::Asker;
use highwater_wire::api_versions::ApiVersion;
use highwater_wire::metadata::MetadataResponseBroker;
use highwater_wire::{ApiKey, ApiVersionsRequest};

use crate::Tool;
use crate::cluster::Cluster;
use crate::error::{Result, check};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG};
use crate::interrupts::interruptible;
use crate::java::{join, or_null};
use crate::settings::Settings;

pub const TOOL: Tool = Tool {
    name: "kafka-broker-api-versions",
    about: "Print each broker with the versions of its APIs.",
    subcommand: None,
    flags: &[BOOTSTRAP_SERVER, COMMAND_CONFIG],
    run: |arguments| interruptible(run(arguments)),
};

/// The client APIs of Kafka 4.4 that [`ApiKey`] does not have.
const OTHER_APIS: &[(i16, &str)] = &[
    (34, "AlterReplicaLogDirs"),
    (71, "GetTelemetrySubscriptions"),
    (72, "PushTelemetry"),
    (83, "InitializeShareGroupState"),
    (84, "ReadShareGroupState"),
    (85, "WriteShareGroupState"),
    (86, "DeleteShareGroupState"),
    (87, "ReadShareGroupStateSummary"),
    (88, "StreamsGroupHeartbeat"),
    (89, "StreamsGroupDescribe"),
    (93, "StreamsGroupTopologyDescriptionUpdate"),
];

async fn run(arguments: &Arguments) -> Result<()> {
    let config = Settings::of_client(arguments)?.into_config()?;
    for broker in Cluster::connect(&config).await?.brokers {
        let versions = match versions(&config, &broker).await {
            Ok(versions) => format!("(\n\t{}\n)", join(lines(&versions).values(), ",\n\t")),
            Err(error) => format!("ERROR: {error}"),
        };
        let MetadataResponseBroker { node_id, host, port, rack } = broker;
        print_line(&format!("{host}:{port} (id: {node_id} rack: {} isFenced: false) -> {versions}", or_null(&rack)))?;
    }
    Ok(())
}

/// Tries once, so that a health check does not wait for an advertised address that only works outside its container.
async fn versions(config: &Config, broker: &MetadataResponseBroker) -> Result<Vec<ApiVersion>> {
    let address = format!("[{}]:{}", broker.host, broker.port);
    let (client, connector) = config.clone().set("bootstrap.servers", address).resolve()?;
    let request = ApiVersionsRequest {
        // A broker lists its private APIs only for the name `highwater`.
        client_software_name: TOOL.name.to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    };

    let response = Session::with_connector(&client, connector).call(Target::Any, request).await?;
    check(response.error_code, &None)?;
    Ok(response.api_keys)
}

/// A line for each API of the broker or of Kafka's clients, by key.
fn lines(versions: &[ApiVersion]) -> BTreeMap<i16, String> {
    let for_clients = ApiKey::ALL.iter().filter(|api| !api.is_private() && matches!(api.asker(), Asker::Clients));
    let mut names: BTreeMap<i16, &str> = for_clients.map(|api| (*api as i16, api.name())).collect();
    names.extend(OTHER_APIS.iter().copied());

    let mut lines: BTreeMap<_, _> =
        names.iter().map(|(key, name)| (*key, format!("{name}({key}): UNSUPPORTED"))).collect();
    for &ApiVersion { api_key, min_version, max_version } in versions {
        let api = ApiKey::try_from(api_key).ok().filter(|api| !api.is_private());
        let name = api.map(ApiKey::name).or(names.get(&api_key).copied()).unwrap_or("UNKNOWN");
        let range = if min_version == max_version {
            min_version.to_string()
        } else {
            format!("{min_version} to {max_version}")
        };
        let usable = match api.map(ApiKey::versions) {
            None => String::new(),
            Some(ours) if *ours.end() < min_version => " [unusable: node too new]".to_owned(),
            Some(ours) if *ours.start() > max_version => " [unusable: node too old]".to_owned(),
            Some(ours) => format!(" [usable: {}]", max_version.min(*ours.end())),
        };
        lines.insert(api_key, format!("{name}({api_key}): {range}{usable}"));
    }
    lines
}
