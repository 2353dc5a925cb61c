//! A Connect worker or a SQL server, from the variables of Confluent's and Debezium's images.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_keys::Properties;
use highwater_program::failure::Failure;

use crate::net::Location;
use crate::variables::{Variables, key_of_name, system_properties};
use crate::{CONTAINER_HOSTS, exec, jaas, random_id, warn};

/// Engines mount memory here, also in a container whose root is read-only.
const MEMORY_DIRECTORY: &str = "/dev/shm";

/// The keys of a worker that Debezium's image takes without a prefix.
const DEBEZIUM_NAMES: [&str; 10] = [
    "BOOTSTRAP_SERVERS",
    "CONFIG_STORAGE_TOPIC",
    "GROUP_ID",
    "KEY_CONVERTER",
    "OFFSET_FLUSH_INTERVAL_MS",
    "OFFSET_STORAGE_TOPIC",
    "REST_HOST_NAME",
    "REST_PORT",
    "STATUS_STORAGE_TOPIC",
    "VALUE_CONVERTER",
];

/// The ends of the keys with which Confluent's servers check their callers.
const AUTHENTICATION_KEYS: [&str; 5] = [
    "authentication.method",
    "authentication.plugin.class",
    "extension.class",
    "extension.classes",
    "servlet.initializor.classes",
];

/// A program beside `highwater`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Connect,
    Sql,
}

impl Service {
    pub fn run(self, variables: &Variables) -> Result<(), Failure> {
        let mut command = self.command(self.keys(variables), variables)?;
        if let Some(keys) = self.embedded_worker(variables) {
            Self::Connect.command(keys, variables)?.spawn().map_err(Failure::failed)?;
        }
        exec(&mut command)
    }

    /// The first listener of each program that it starts.
    pub fn listeners(self, variables: &Variables) -> Vec<Location> {
        let programs = [self.keys(variables)].into_iter().chain(self.embedded_worker(variables));
        programs.filter_map(|keys| Location::list(&keys["listeners"], 80).into_iter().next()).collect()
    }

    fn keys(self, variables: &Variables) -> Properties {
        match self {
            Self::Connect => {
                let mut keys = Properties::new();
                for name in DEBEZIUM_NAMES {
                    keys.extend(variables.get(name).map(|value| (key_of_name(name), value.to_owned())));
                }
                if keys.contains_key("config.storage.topic") {
                    keys.entry("group.id".to_owned()).or_insert_with(|| "1".to_owned());
                }
                keys.extend(variables.keys("CONNECT_"));
                with_defaults(keys, "8083")
            }
            Self::Sql => {
                let mut keys = variables.keys("KSQL_");
                keys.retain(|key, _| !key.starts_with("connect.") && key != "config.dir");

                let options = system_properties(variables.get("KSQL_OPTS").unwrap_or_default());
                for (key, value) in options.filter(|(key, _)| !key.starts_with("java")) {
                    keys.insert(key.to_owned(), value.to_owned());
                }

                // A headless ksqlDB has no REST API. The health check needs one, on loopback.
                if keys.contains_key("ksql.queries.file") {
                    let configured = Location::list(keys.get("listeners").map_or("", String::as_str), 8088);
                    let port = configured.first().map_or(8088, |listener| listener.port);
                    keys.insert("listeners".to_owned(), format!("http://127.0.0.1:{port}"));
                }
                with_defaults(keys, "8088")
            }
        }
    }

    /// The keys of the Connect worker that ksqlDB's image runs beside its server, if there is one.
    fn embedded_worker(self, variables: &Variables) -> Option<Properties> {
        let keys = variables.keys("KSQL_CONNECT_");
        (self == Self::Sql && keys.contains_key("group.id")).then(|| with_defaults(keys, "8083"))
    }

    fn command(self, mut keys: Properties, variables: &Variables) -> Result<Command, Failure> {
        let (arguments, prefix) = match self {
            Self::Connect => (["connect", "run"], "CONNECT"),
            Self::Sql => (["sql", "serve"], "KSQL"),
        };
        if !keys.contains_key("bootstrap.servers") {
            return Err(Failure::usage(format_args!(
                "{prefix}_* variables are set, but not {prefix}_BOOTSTRAP_SERVERS"
            )));
        }
        reject_own_authentication(&keys)?;

        for (key, _) in keys.extract_if(.., |key, _| key.ends_with("interceptor.classes")) {
            warn(format_args!("{key} has no effect, since Highwater loads no Java classes"));
        }

        let sections = jaas::sections(variables.first_of(&["KSQL_OPTS", "KAFKA_OPTS"]).unwrap_or_default());
        let mut sections = sections.map_err(|why| Failure::usage(format_args!("cannot use the JAAS file: {why}")))?;
        if let Some(entry) = sections.remove("KafkaClient") {
            keys.entry("sasl.jaas.config".to_owned()).or_insert(entry);
        }

        let file = write_private(&format!("highwater-{}.properties", random_id()?), &keys);
        let file = file.map_err(|error| Failure::failed(format_args!("cannot write the configuration: {error}")))?;
        let mut command = variables.highwater();
        command.args(arguments).arg(file);
        Ok(command)
    }
}

/// Fails if the keys would make the original server check its callers in a way that Highwater does not.
pub(crate) fn reject_own_authentication(keys: &Properties) -> Result<(), Failure> {
    for (key, value) in keys {
        if AUTHENTICATION_KEYS.iter().any(|end| key.ends_with(end)) && !value.eq_ignore_ascii_case("none") {
            return Err(Failure::usage(format_args!(
                "{key} is not supported, and ignoring it could let anybody in. Remove its variable; where the brokers \
                 use SASL, callers authenticate with their Kafka credentials"
            )));
        }
    }
    Ok(())
}

/// Opens the REST API to other containers, as the original images do.
fn with_defaults(mut keys: Properties, default_port: &str) -> Properties {
    let host = keys.remove("rest.host.name").unwrap_or_default();
    let port = keys.remove("rest.port").unwrap_or_else(|| default_port.to_owned());
    let mut hosts = CONTAINER_HOSTS.map(str::to_owned).to_vec();
    hosts.extend(keys.remove("host.name"));

    // The last one has no effect on a secured cluster, whose callers always authenticate.
    for (key, value) in [
        ("listeners", format!("http://{host}:{port}")),
        ("http.allowed.hosts", hosts.join(",")),
        ("unsafe.allow.unauthenticated.rest", "true".to_owned()),
    ] {
        keys.entry(key.to_owned()).or_insert(value);
    }

    // Java's clients skip a protocol before the address.
    if let Some(servers) = keys.get_mut("bootstrap.servers") {
        *servers = Location::join(&Location::list(servers, 9092));
    }
    keys
}

/// Writes a properties file that only this user can read, in memory if possible.
fn write_private(name: &str, keys: &Properties) -> io::Result<PathBuf> {
    let write = |directory: &Path| {
        let path = directory.join(name);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        file.write_all(properties_text(keys).as_bytes()).map(|()| path)
    };
    write(Path::new(MEMORY_DIRECTORY)).or_else(|_| write(&std::env::temp_dir()))
}

/// The images copy values into a properties file, so users write its escapes and continued lines in them.
fn properties_text(keys: &Properties) -> String {
    let mut text = String::new();
    for (key, value) in keys {
        let value = value.replace("\\\n", "").replace('\n', "\\n");
        // The empty line keeps a backslash at the end of a value from swallowing the next key.
        text += &format!("{key}={value}\n\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::Service::{Connect, Sql};
    use super::*;

    #[test]
    fn variables_become_the_keys_of_the_file() {
        for (service, variables, key, expected) in [
            (Connect, "CONNECT_REST_PORT=28083", "listeners", Some("http://:28083")),
            (Connect, "CONNECT_REST_PORT=1 CONNECT_LISTENERS=http://a:2", "listeners", Some("http://a:2")),
            (Connect, "BOOTSTRAP_SERVERS=PLAINTEXT://a:1,b:2", "bootstrap.servers", Some("a:1,b:2")),
            (Connect, "GROUP_ID=a CONNECT_GROUP_ID=b", "group.id", Some("b")),
            (Connect, "CONFIG_STORAGE_TOPIC=a", "group.id", Some("1")),
            (Connect, "CONNECT_LOG4J_LOGGERS=a", "log4j.loggers", None),
            (Connect, "CONNECT_A=x\nb=y", "b", None),
            (Connect, "CONNECT_A=x\\ CONNECT_B=y\\\nz", "b", Some("yz")),
            (Sql, "KSQL_KSQL_SERVICE_ID=a", "ksql.service.id", Some("a")),
            (Sql, "KSQL_OPTS=-Dksql.queries.file=/a", "ksql.queries.file", Some("/a")),
            (Sql, "KSQL_CONNECT_GROUP_ID=a", "connect.group.id", None),
        ] {
            let text = properties_text(&service.keys(&Variables::parse(variables)));
            let keys: Properties = highwater_text::properties::parse(&text).into_iter().collect();
            assert_eq!(keys.get(key).map(String::as_str), expected, "{variables}");
        }
    }
}
