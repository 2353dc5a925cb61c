//! The shop of `highwater dev --demo`. It uses only public APIs, and takes up what an earlier run has left.
//!
//! Three things are wrong on purpose, to be found in the console: a group that has stopped, a connector that fails, and
//! transactions that stay open for long.
//!
//! The shop needs only the broker. It has connectors if Connect is installed, and queries if SQL is.

mod traffic;

use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use highwater_http::Method;
use highwater_http_client::{Endpoint, FetchError, NoResponse};
use highwater_security::sasl::Nonces;
use serde_json::{Value, json};

use super::{Installed, Platform, failed, program};
use crate::error::CliError;

/// The user with few ACLs.
pub(super) const GUEST: &str = "alice";

const TIMEOUT: Duration = Duration::from_secs(30);
const JSON: &str = "application/json";
/// The input of the connector that fails. The console shows this name in the cause of the failure.
const BROKEN_FILE: &str = "broken-on-purpose.csv";
/// Each topic with its cleanup policy.
const TOPICS: [(&str, &str); 5] = [
    ("orders", "delete"),
    ("customers", "compact"),
    ("clicks", "delete"),
    ("payments", "delete"),
    ("dlq.orders", "delete"),
];
const COMMANDS: [&str; 7] = [
    "user create alice --replace --password-file alice.password",
    "acl create --principal alice --operation Read,DescribeConfigs --topic orders",
    "acl create --principal alice --operation Read --group billing",
    "acl create --principal alice --operation Read --topic payments --deny",
    "quota set consumer_byte_rate=5000000 --user alice",
    "topic alter dlq.orders -c errors.deadletterqueue.group.enable=true",
    "group alter packing -c share.auto.offset.reset=earliest -c share.retry.backoff.ms=5000 \
     -c errors.deadletterqueue.topic.name=dlq.orders -c errors.deadletterqueue.copy.record.enable=true",
];

/// A client of one program's REST API.
struct Service(Endpoint);

/// Why a step of the shop has failed.
#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error(transparent)]
    Endpoint(#[from] FetchError),
    #[error(transparent)]
    NoResponse(#[from] NoResponse),
    #[error("{method} {target}: {message}")]
    RequestRejected { method: Method, target: String, message: String },
    /// The REST proxy's message about the first record that it has not written.
    #[error("{0}")]
    RecordRejected(String),
    /// The standard error of a `highwater` command.
    #[error("{0}")]
    CommandFailed(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Sets the shop up and starts its traffic. Returns the password of [`GUEST`].
pub(super) async fn open(platform: &Platform, installed: Installed) -> Result<String, CliError> {
    let seed = highwater_os::seed::<32>().map_err(failed("draw a password"))?;
    let password = Nonces::new(&seed).draw();
    program::write_private(&platform.dir.join("alice.password"), &password).map_err(failed("write a password"))?;

    let own = platform.clone();
    let set_up = tokio::task::spawn_blocking(move || set_up(&own, &installed)).await.expect("it is not cancelled");
    let traffic = set_up.map_err(|reason| CliError::Failed(format!("cannot set up the demo: {reason}")))?;

    std::thread::Builder::new().name("shop".to_owned()).spawn(|| traffic.run()).map_err(failed("start the demo"))?;
    tokio::spawn(traffic::pay(platform.client.clone().into_iter().collect()));
    tokio::spawn(traffic::pack(platform.client.clone().into_iter().collect()));
    Ok(password)
}

/// The lines that tell the user what is wrong on purpose, and what is missing.
pub(super) fn introduction(installed: &Installed) -> Vec<&'static str> {
    let mut lines = vec![
        "The demo is a small shop. These faults are intended, for you to find in the console:",
        "  The group nightly-report has stopped, so its lag grows.",
        "  The transactions of payment-service stay open for long.",
    ];
    if installed.connect.is_some() {
        lines.push("  The connector stock-import fails on a malformed row.");
    } else {
        lines.push("The shop has no connectors, since Connect is not installed.");
    }
    if installed.sql.is_none() {
        lines.push("The shop has no queries, since SQL is not installed.");
    }
    lines
}

fn set_up(platform: &Platform, installed: &Installed) -> Result<traffic::Traffic, ShopError> {
    let service = |port| platform.endpoint(port, TIMEOUT).map(Service);

    let broker = service(platform.ports.http)?;
    let topics_path = create_topics(&broker)?;
    register_schemas(&broker)?;

    if installed.sql.is_some() {
        let sql = service(platform.ports.sql)?;
        sql.send(Method::Post, "/ksql", &json!({"ksql": include_str!("shop/queries.sql")}))?;
    }

    let files = installed.connect.is_some().then(|| platform.dir.join("files"));
    if let Some(files) = &files {
        // The last row has a field too many, which makes its connector fail until the user repairs it.
        if !files.join(BROKEN_FILE).try_exists()? {
            fs::write(files.join(BROKEN_FILE), "item,count\ntea,40\ncocoa,12,3\n")?;
        }
        create_connectors(&service(platform.ports.connect)?, installed)?;
    }

    for command in COMMANDS {
        run_command(platform, command)?;
    }
    traffic::Traffic::new(broker, topics_path, files)
}

/// Creates the topics that are missing. Returns the path of the cluster's topics in the REST API.
fn create_topics(broker: &Service) -> Result<String, ShopError> {
    let clusters = broker.send(Method::Get, "/v3/clusters", &Value::Null)?;
    let cluster_id = clusters["data"][0]["cluster_id"].as_str().unwrap_or_default();
    let path = format!("/v3/clusters/{cluster_id}/topics");

    for (name, policy) in TOPICS {
        if broker.send(Method::Get, &format!("{path}/{name}"), &Value::Null).is_err() {
            let configs =
                json!([{"name": "cleanup.policy", "value": policy}, {"name": "retention.ms", "value": "86400000"}]);
            let topic = json!({"topic_name": name, "partitions_count": 3, "configs": configs});
            broker.send(Method::Post, &path, &topic)?;
        }
    }
    Ok(path)
}

fn register_schemas(broker: &Service) -> Result<(), ShopError> {
    for (subject, kind, schema) in schemas() {
        let body = json!({"schemaType": kind, "schema": schema});
        broker.send(Method::Post, &format!("/subjects/{subject}/versions"), &body)?;
    }
    Ok(())
}

/// Creates the connectors that are missing. The user may have edited the others.
fn create_connectors(connect: &Service, installed: &Installed) -> Result<(), ShopError> {
    let existing = connect.send(Method::Get, "/connectors?expand=status", &Value::Null)?;
    for (name, mut config) in connectors(installed).into_iter().filter(|(name, _)| existing.get(name).is_none()) {
        config["key.converter"] = "org.apache.kafka.connect.storage.StringConverter".into();
        config["value.converter"] = "org.apache.kafka.connect.json.JsonConverter".into();
        config["value.converter.schemas.enable"] = "false".into();
        connect.send(Method::Put, &format!("/connectors/{name}/config"), &config)?;
    }
    Ok(())
}

/// The schemas, each with its subject and its type, the older versions first.
fn schemas() -> [(&'static str, &'static str, String); 4] {
    let order = |more: &[Value]| {
        let fields =
            [("id", "long"), ("customer", "string"), ("item", "string"), ("quantity", "int"), ("cents", "long")];
        let fields = fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).chain(more.iter().cloned());
        json!({"type": "record", "name": "Order", "namespace": "shop", "fields": fields.collect::<Value>()}).to_string()
    };
    let text = json!({"type": "string"});
    let customer =
        json!({"type": "object", "properties": {"name": text, "country": text}, "additionalProperties": false});
    let shipment = "syntax = \"proto3\"; package shop; message Shipment { int64 order_id = 1; string carrier = 2; }";
    [
        ("orders-value", "AVRO", order(&[])),
        ("orders-value", "AVRO", order(&[json!({"name": "express", "type": "boolean", "default": false})])),
        ("customers-value", "JSON", customer.to_string()),
        ("shipments-value", "PROTOBUF", shipment.to_owned()),
    ]
}

fn connectors(installed: &Installed) -> Vec<(&'static str, Value)> {
    let source = "FileStreamSource";
    let sink = "FileStreamSink";
    let mut connectors = vec![
        ("web-log", json!({"connector.class": source, "file": traffic::CLICKS, "format": "jsonl", "topic": "clicks"})),
        ("stock-import", json!({"connector.class": source, "file": BROKEN_FILE, "format": "csv", "topic": "stock"})),
    ];

    // A query writes the topic that this sink reads.
    if installed.sql.is_some() {
        let config =
            json!({"connector.class": sink, "file": traffic::EXPORT, "format": "jsonl", "topics": "large-orders"});
        connectors.push(("warehouse", config));
    }
    connectors
}

/// Runs a `highwater` command as the administrator.
fn run_command(platform: &Platform, command: &str) -> Result<(), ShopError> {
    let output = Command::new(std::env::current_exe()?)
        .args(command.split(' '))
        .args(["--config", "client.properties"])
        .env_remove("HIGHWATER_BOOTSTRAP")
        .current_dir(&platform.dir)
        .output()?;
    if !output.status.success() {
        return Err(ShopError::CommandFailed(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(())
}

impl Service {
    /// Sends JSON and returns the JSON of a successful response. A null is sent as no body.
    fn send(&self, method: Method, target: &str, body: &Value) -> Result<Value, ShopError> {
        let body = (!body.is_null()).then(|| body.to_string());
        let response = self.0.call(method, target, JSON, body.as_ref().map(String::as_bytes))?;

        let value: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if !response.is_success() {
            let message = value["message"].to_string();
            return Err(ShopError::RequestRejected { method, target: target.to_owned(), message });
        }
        Ok(value)
    }
}
