//! What other images' scripts do before their broker starts. The broker reads the plain `KAFKA_*` keys by itself.

use std::path::Path;

use highwater_keys::list_items;
use highwater_program::failure::Failure;

use crate::net::Location;
use crate::role::Role;
use crate::variables::Variables;
use crate::{Program, bitnami, exec, topics, volume, warn, zookeeper};

/// Where Apache's and Bitnami's images look for a mounted configuration.
const MOUNTED_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];

/// The images' own files, which their scripts edit or overwrite by the variables.
const BUILT_IN_FILES: [&str; 7] = [
    "/etc/kafka/docker/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/server.properties",
    "/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/opt/kafka/config/server.properties",
];

/// The folder whose scripts Bitnami's image runs at its first start.
const INIT_SCRIPTS: &str = "/docker-entrypoint-initdb.d";

pub(crate) fn run(mut variables: Variables, program: Program) -> Result<(), Failure> {
    let file = configuration_file(&variables);
    if file.is_none() {
        bitnami::check_protection(&variables)?;
    }
    if Path::new(INIT_SCRIPTS).exists() {
        warn(format_args!("the scripts in {INIT_SCRIPTS} are not run; run them in an init container"));
    }

    translate(&mut variables)?;
    volume::apply(&mut variables, file.and_then(program.log_dirs_in));

    // Joining decides by the variables whether the broker is secured, which a file could contradict.
    if file.is_none() {
        zookeeper::maybe_join(&mut variables)?;
    }
    topics::maybe_start(&mut variables)?;

    let mut command = variables.highwater();
    command.args(["serve", "--drop-in"]);
    if let Some(file) = file {
        command.arg("--config").arg(file);
    }
    exec(&mut command)
}

/// The listeners that the broker will bind.
pub(crate) fn listeners(variables: &Variables) -> Vec<Location> {
    if let Some(listeners) = variables.broker("LISTENERS") {
        return Location::list(listeners, 9092);
    }

    let port = variables.broker("PORT").and_then(|port| port.parse().ok()).unwrap_or(9092);
    let advertised = Location::list(variables.broker("ADVERTISED_LISTENERS").unwrap_or("PLAINTEXT://"), port);
    let host = variables.broker("HOST_NAME").unwrap_or_default();
    advertised.into_iter().map(|listener| Location { host: host.to_owned(), ..listener }).collect()
}

/// The security protocol of a listener, in upper case.
pub(crate) fn protocol(variables: &Variables, listener: &str) -> String {
    let map = variables.broker("LISTENER_SECURITY_PROTOCOL_MAP").unwrap_or("INTERNAL:PLAINTEXT").to_ascii_uppercase();
    let mapped = list_items(&map).find_map(|entry| entry.strip_prefix(listener)?.strip_prefix(':'));
    mapped.unwrap_or(listener).trim().to_owned()
}

/// The name of the listener over which Kafka would replicate.
pub(crate) fn inter_broker_listener(variables: &Variables) -> String {
    let name = variables.broker("INTER_BROKER_LISTENER_NAME").or(variables.broker("SECURITY_INTER_BROKER_PROTOCOL"));
    name.unwrap_or("PLAINTEXT").to_ascii_uppercase()
}

/// The file to start with. Every other one gets a warning.
fn configuration_file(variables: &Variables) -> Option<&'static Path> {
    let has_variables = !matches!(Role::of(variables), Ok(None));
    let files: Vec<_> =
        MOUNTED_FILES.into_iter().chain(BUILT_IN_FILES).filter(|file| Path::new(file).is_file()).collect();
    let is_only_source = files.len() == 1 && !has_variables;
    let chosen = files.first().copied().filter(|file| is_only_source || MOUNTED_FILES.contains(file));

    for file in files.into_iter().filter(|file| Some(*file) != chosen) {
        warn(format_args!(
            "{file} is ignored, with any security and data directory that it sets. To apply it, mount it at {}",
            MOUNTED_FILES[0]
        ));
    }
    chosen.map(Path::new)
}

fn translate(variables: &mut Variables) -> Result<(), Failure> {
    if let Some(name) = variables.starting_with(&["HOSTNAME_COMMAND", "PORT_COMMAND", "BROKER_ID_COMMAND"]) {
        return Err(Failure::usage(format_args!("{name} is not run; write its result into the KAFKA_* variables")));
    }

    if let Some(name) = variables.starting_with(&["KAFKA_TLS_"]) {
        return Err(Failure::usage(format_args!(
            "{name} is not supported, and Bitnami's folder of certificates is not read. Use Kafka's keys instead: \
             KAFKA_CFG_SSL_KEYSTORE_TYPE, _LOCATION and _PASSWORD, the same for the truststore, and \
             KAFKA_CFG_SSL_CLIENT_AUTH"
        )));
    }

    // Debezium's image takes these without a prefix.
    if variables.get("ZOOKEEPER_CONNECT").is_some() {
        for name in ["ZOOKEEPER_CONNECT", "BROKER_ID", "ADVERTISED_HOST_NAME", "ADVERTISED_PORT", "CREATE_TOPICS"] {
            if let Some(value) = variables.get(name).map(str::to_owned) {
                variables.default_broker(name, value);
            }
        }
    }

    if variables.get("NODE_ROLE").is_some() && variables.broker("PROCESS_ROLES").is_none() {
        warn("NODE_ROLE and NODE_ID are ignored; set KAFKA_PROCESS_ROLES and KAFKA_NODE_ID");
    }

    // The key protects replication. A broker that joins this node has it too, and stops if it is not met.
    let own_entry = format!("{}@", variables.broker("NODE_ID").unwrap_or("1"));
    let voters = variables.broker("CONTROLLER_QUORUM_VOTERS").unwrap_or_default();
    if voters.starts_with(&own_entry) && !voters.contains(',') {
        variables.remove_broker("SECURITY_INTER_BROKER_PROTOCOL");
    }

    bitnami::translate_users(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_other_images_become_a_brokers() {
        for (written, name, expected) in [
            ("ZOOKEEPER_CONNECT=z BROKER_ID=2", "BROKER_ID", "2"),
            ("BROKER_ID=2", "BROKER_ID", "unset"),
            ("KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=x,y\"", "SASL_JAAS_CONFIG", r#""user_b"="y\"";"#),
            ("KAFKA_CLIENT_USERS=a", "SASL_JAAS_CONFIG", "unset"),
            ("KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=x", "", "differ in length"),
            ("KAFKA_CONTROLLER_USER=c KAFKA_CONTROLLER_PASSWORD=x", "SASL_JAAS_CONFIG", r#""username"="c""#),
            ("HOSTNAME_COMMAND=hostname", "", "is not run"),
        ] {
            let mut variables = Variables::parse(written);
            let outcome = match translate(&mut variables) {
                Ok(()) => variables.broker(name).unwrap_or("unset").to_owned(),
                Err(failure) => failure.message,
            };
            assert!(outcome.contains(expected), "{written}: {outcome}");
        }
    }
}
