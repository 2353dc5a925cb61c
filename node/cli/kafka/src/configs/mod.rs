//! `kafka-configs`.

mod changes;
mod credentials;
mod entity;
mod quotas;
mod resources;

use highwater_program::terminal::table::print_line;

use self::changes::Changes;
use self::entity::{Entity, Kind, Name};
use crate::Tool;
use crate::cluster::Cluster;
use crate::error::{Result, usage};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, Flag};
use crate::interrupts::interruptible;

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    about: "Describe and change the configuration of topics, brokers and groups, quotas, and SCRAM credentials.",
    subcommand: None,
    flags: FLAGS,
    run: |arguments| interruptible(run(arguments)),
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    Flag::switch("describe", "Print what is set on an entity, or on all of a type."),
    Flag::switch("all", "Also print inherited and default values."),
    Flag::switch("alter", "Change an entity.").only_with(&["add-config", "add-config-file", "delete-config"]),
    Flag::value("add-config", "KEY=VALUE,KEY=[A,B],...", "The keys to set.").only_with(&["alter"]),
    Flag::value("add-config-file", "FILE", "A properties file with the keys to set.").only_with(&["alter"]),
    Flag::values("delete-config", "KEY,...", "The keys to delete.").only_with(&["alter"]),
    Flag::values("entity-type", "TYPE", "topics, brokers, groups, users, clients or ips."),
    Flag::values("entity-name", "NAME", "The entity of that type.").only_with(&["entity-type"]),
    Flag::switch("entity-default", "The default for all entities of that type.").only_with(&["entity-type"]),
    Flag::value("topic", "TOPIC", "Short for --entity-type topics --entity-name TOPIC."),
    Flag::value("broker", "ID", "The same for a broker."),
    Flag::value("group", "GROUP", "The same for a group."),
    Flag::value("user", "USER", "The same for a user."),
    Flag::value("client", "ID", "The same for a client id."),
    Flag::value("ip", "ADDRESS", "The same for an IP address."),
    Flag::switch("broker-defaults", "Short for --entity-type brokers --entity-default."),
    Flag::switch("user-defaults", "The same for users."),
    Flag::switch("client-defaults", "The same for client ids."),
    Flag::switch("ip-defaults", "The same for IP addresses."),
    Flag::switch("force", "Never ask for confirmation, which is the default."),
    Flag::refused("broker-logger", "Highwater has no Log4j loggers"),
    Flag::refused("client-metrics", "Highwater collects no metrics from clients"),
];

async fn run(arguments: &Arguments) -> Result<()> {
    let action = arguments.exactly_one(&["describe", "alter"])?;
    let entities = entity::parse(arguments)?;
    if action == "describe" { describe(arguments, &entities).await } else { alter(arguments, &entities).await }
}

async fn describe(arguments: &Arguments, entities: &[Entity]) -> Result<()> {
    let mut cluster = Cluster::of(arguments).await?;
    if entities[0].kind.quota_type().is_none() {
        return resources::describe(&mut cluster, &entities[0], arguments.has("all")).await;
    }

    quotas::describe(&mut cluster, entities).await?;
    if let [Entity { kind: Kind::User, name: name @ (Name::Any | Name::Exact(_)) }] = entities {
        credentials::describe(&mut cluster, name.exact()).await?;
    }
    Ok(())
}

async fn alter(arguments: &Arguments, entities: &[Entity]) -> Result<()> {
    if entities.iter().any(|entity| entity.name == Name::Any) {
        return Err(usage("--alter needs --entity-name or --entity-default for each --entity-type"));
    }
    let changes = Changes::parse(arguments)?;

    let mut cluster = Cluster::of(arguments).await?;
    match entities {
        [entity] if entity.kind.quota_type().is_none() => resources::alter(&mut cluster, entity, &changes).await?,
        [Entity { kind: Kind::User, name: Name::Exact(user) }] if credentials::are_among(&changes) => {
            credentials::alter(&mut cluster, user, &changes).await?;
        }
        _ => quotas::alter(&mut cluster, entities, &changes).await?,
    }

    let noun = entities[0].kind.noun();
    Ok(print_line(&match entities[0].name.exact() {
        Some(name) => format!("Completed updating config for {noun} {name}."),
        None => format!("Completed updating default config for {noun}s in the cluster."),
    })?)
}
