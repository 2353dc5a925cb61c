//! The shop of `highwater dev --demo`. It uses only public APIs, and takes up what an earlier run has left.
//!
//! Three things are wrong on purpose, to be found in the console: a group that has stopped, a connector that fails, and
//! transactions that stay open for long.

mod traffic;

use std::fs;
use std::process::Command;
use std::time::Duration;

use highwater_http::Method;
use highwater_http_client::Endpoint;
use highwater_security::sasl::Nonces;
use serde_json::{Value, json};

use super::{Platform, failed, program, url};
use crate::error::CliError;

/// The user with few ACLs.
pub(super) const GUEST: &str = "alice";

const TIMEOUT: Duration = Duration::from_secs(30);
const JSON: &str = "application/json";
const TOPICS: [(&str, &str); 4] =
    [("orders", "delete"), ("customers", "compact"), ("clicks", "delete"), ("payments", "delete")];
const COMMANDS: [&str; 5] = [
    "user create alice --replace --password-file alice.password",
    "acl create --principal alice --operation Read,DescribeConfigs --topic orders",
    "acl create --principal alice --operation Read --group billing",
    "acl create --principal alice --operation Read --topic payments --deny",
    "quota set consumer_byte_rate=5000000 --user alice",
];

/// A client of one program's REST API.
struct Service(Endpoint);

/// Sets the shop up and starts its traffic. Returns the password of [`GUEST`].
pub(super) async fn open(platform: &Platform) -> Result<String, CliError> {
    let (own, password) =
        (platform.clone(), Nonces::new(&highwater_entropy::seed::<32>().map_err(failed("draw a password"))?).draw());
    program::write_private(&platform.dir.join("alice.password"), &password).map_err(failed("write a password"))?;
    let set_up = tokio::task::spawn_blocking(move || set_up(&own)).await.expect("it is not cancelled");
    let traffic = set_up.map_err(|reason| CliError::Failed(format!("cannot set up the demo: {reason}")))?;
    std::thread::Builder::new().name("shop".to_owned()).spawn(|| traffic.run()).map_err(failed("start the demo"))?;
    tokio::spawn(traffic::pay(platform.client.clone().into_iter().collect()));
    Ok(password)
}

fn set_up(platform: &Platform) -> Result<traffic::Traffic, String> {
    let service = |port| {
        Endpoint::for_login(&url(port), platform.login.as_ref(), None, TIMEOUT)
            .map(Service)
            .map_err(|error| error.to_string())
    };
    let broker = service(platform.ports.http)?;
    let files = platform.dir.join("files");

    let cluster = broker.send(Method::Get, "/v3/clusters", &Value::Null)?["data"][0]["cluster_id"].clone();
    let topics = format!("/v3/clusters/{}/topics", cluster.as_str().unwrap_or_default());
    for (name, policy) in TOPICS {
        if broker.send(Method::Get, &format!("{topics}/{name}"), &Value::Null).is_err() {
            let configs =
                json!([{"name": "cleanup.policy", "value": policy}, {"name": "retention.ms", "value": "86400000"}]);
            broker.send(
                Method::Post,
                &topics,
                &json!({"topic_name": name, "partitions_count": 3, "configs": configs}),
            )?;
        }
    }
    for (subject, kind, schema) in schemas() {
        broker.send(
            Method::Post,
            &format!("/subjects/{subject}/versions"),
            &json!({"schemaType": kind, "schema": schema}),
        )?;
    }
    service(platform.ports.sql)?.send(Method::Post, "/ksql", &json!({"ksql": include_str!("shop/queries.sql")}))?;
    fs::write(files.join("stock.csv"), "item,count\ntea,40\ncocoa,12,3\n").map_err(|error| error.to_string())?;
    let connect = service(platform.ports.connect)?;
    for (name, mut config) in connectors() {
        config["key.converter"] = "org.apache.kafka.connect.storage.StringConverter".into();
        config["value.converter"] = "org.apache.kafka.connect.json.JsonConverter".into();
        config["value.converter.schemas.enable"] = "false".into();
        connect.send(Method::Put, &format!("/connectors/{name}/config"), &config)?;
    }
    COMMANDS.iter().try_for_each(|command| run_command(platform, command))?;
    traffic::Traffic::new(broker, topics, files)
}

/// Each with its subject and its type, the older versions first.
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

fn connectors() -> [(&'static str, Value); 3] {
    let (source, sink) = ("FileStreamSource", "FileStreamSink");
    [
        ("web-log", json!({"connector.class": source, "file": traffic::CLICKS, "format": "jsonl", "topic": "clicks"})),
        ("stock-import", json!({"connector.class": source, "file": "stock.csv", "format": "csv", "topic": "stock"})),
        (
            "warehouse",
            json!({"connector.class": sink, "file": traffic::EXPORT, "format": "jsonl", "topics": "large-orders"}),
        ),
    ]
}

fn run_command(platform: &Platform, command: &str) -> Result<(), String> {
    let run = |own| {
        Command::new(own)
            .args(command.split(' '))
            .args(["--config", "client.properties"])
            .env_remove("HIGHWATER_BOOTSTRAP")
            .current_dir(&platform.dir)
            .output()
    };
    let output = std::env::current_exe().and_then(run).map_err(|error| error.to_string())?;
    output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

impl Service {
    /// A null is sent as no body.
    fn send(&self, method: Method, target: &str, body: &Value) -> Result<Value, String> {
        let body = (!body.is_null()).then(|| body.to_string());
        let response = self.0.call(method, target, JSON, body.as_ref().map(String::as_bytes));
        let response = response.map_err(|error| error.to_string())?;

        let value: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if response.is_success() { Ok(value) } else { Err(format!("{method} {target}: {}", value["message"])) }
    }
}
