//! The REST proxy's administrative and metadata routes on real brokers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_core::config::AUTHORIZER;
use highwater_wire::consumer_protocol::TopicPartition;
use highwater_wire::join_group::JoinGroupRequestProtocol;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription, JoinGroupRequest,
    RequestMessage, SyncGroupRequest, decode_response, encode_request,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::broker::{Broker, free_port, highwater};
use crate::cli::finish;

const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
const NO_BODY: Value = Value::Null;

/// A broker with its data directory.
struct Node {
    broker: Broker,
    data: TempDir,
}

/// An HTTP client of one broker. `~` in a path stands for the cluster's path.
struct Client {
    url: String,
    authorization: String,
}

impl Node {
    fn start(settings: &[&str]) -> Self {
        let (data, id) = (tempfile::tempdir().unwrap(), format!("cluster.id={CLUSTER_ID}"));
        let common = ["log.format=json", "http.listeners=127.0.0.1:0", "num.shards=1", &id];
        let sets = common.iter().chain(settings).flat_map(|setting| ["--set", setting]);
        let broker = Broker::start_from(&sets.chain(["--data", data.path().to_str().unwrap()]).collect::<Vec<_>>());
        Self { broker, data }
    }

    fn open() -> Self {
        Self::start(&["listeners=PLAINTEXT://127.0.0.1:0", "group.initial.rebalance.delay.ms=0"])
    }

    /// With SASL and an authorizer. The user `root` is a superuser, once it is created.
    fn secured(listeners: &str, settings: &[&str]) -> Self {
        let listeners = format!("listeners=SASL_PLAINTEXT://127.0.0.1:0{listeners}");
        let authorizer = format!("authorizer.class.name={AUTHORIZER}");
        Self::start(&[&[&*listeners, &authorizer, "super.users=User:root"], settings].concat())
    }

    /// Runs a subcommand that must succeed, as the administrator if there is one.
    fn run(&self, line: &str, input: &str) -> String {
        let (mut command, login) = (highwater(), self.data.path().join("admin.properties"));
        command.args(line.split(' ')).args(["--bootstrap", &self.broker.address().to_string()]);
        if login.exists() {
            command.arg("--config").arg(login);
        }
        let done = finish(command, input);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    }

    fn anonymous(&self) -> Client {
        Client { url: self.broker.registry_url(), authorization: String::new() }
    }

    fn new_user(&self, name: &str) -> Client {
        let credentials = STANDARD.encode(format!("{name}:{}", self.run(&format!("user create {name}"), "").trim()));
        Client { authorization: format!("Authorization: Basic {credentials}\r\n"), ..self.anonymous() }
    }

    /// Sends a Kafka request with the client id `test`.
    fn kafka<R: RequestMessage>(&self, request: &R, version: i16) -> R::Response {
        let (mut stream, mut length) = (TcpStream::connect(self.broker.address()).unwrap(), [0; 4]);
        stream.write_all(&encode_request(request, version, 0, Some("test")).unwrap().into_bytes()).unwrap();
        stream.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).unwrap();
        decode_response::<R>(&frame.into(), version).unwrap().1
    }
}

impl Client {
    /// The head and the body of the response to a request such as `GET ~/topics`.
    fn exchange(&self, line: &str, body: &Value) -> (String, Value) {
        let (address, mut response) = (self.url.replace("http://", ""), String::new());
        let line = line.replace('~', &format!("/v3/clusters/{CLUSTER_ID}"));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let content = format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len());
        let headers = format!("Host: {address}\r\n{}{content}Connection: close\r\n", self.authorization);
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n{body}").as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), if body.is_empty() { NO_BODY } else { serde_json::from_str(body).unwrap() })
    }

    /// Sends a request that must end with `expected`: the `error_code` of a failure, or else the status.
    #[track_caller]
    fn expect(&self, expected: u64, line: &str, body: Value) -> Value {
        let (head, body) = self.exchange(line, &body);
        let status: u64 = head[9..12].parse().unwrap();
        assert_eq!(body["error_code"].as_u64().unwrap_or(status), expected, "{line:.200}: {body}");
        assert!(expected.to_string().starts_with(&status.to_string()), "{line:.200}: {head}");
        body
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.expect(200, &format!("GET {path}"), NO_BODY)
    }

    /// One field of each item of a list.
    #[track_caller]
    fn column(&self, path: &str, field: &str) -> Value {
        self.get(path)["data"].as_array().unwrap().iter().map(|item| item[field].clone()).collect()
    }

    #[track_caller]
    fn follow(&self, url: &Value) -> Value {
        self.get(url.as_str().unwrap().strip_prefix(&self.url).unwrap())
    }

    /// The items of a list, each of which must be found unchanged at its own URL.
    #[track_caller]
    fn items(&self, link: &Value, kind: &str) -> Vec<Value> {
        let list = self.follow(&link["related"]);
        assert_eq!(list["kind"], format!("{kind}List"));
        assert_eq!(list["metadata"], json!({"self": link["related"], "next": null}));
        let items = list["data"].as_array().unwrap().clone();
        for item in &items {
            assert_eq!((&item["kind"], &self.follow(&item["metadata"]["self"])), (&json!(kind), item));
        }
        items
    }
}

/// Asserts that an object has these fields, among others.
#[track_caller]
fn assert_has(object: &Value, expected: Value) {
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(object.get(field), Some(value), "{field} of {object}");
    }
}

/// Waits for a change to reach another broker.
#[track_caller]
fn eventually(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "the condition has not become true");
    }
}

/// An ACL that allows alice an operation from any host.
fn acl(operation: &str, resource_type: &str, name: &str) -> Value {
    json!({
        "resource_type": resource_type, "resource_name": name, "pattern_type": "LITERAL",
        "principal": "User:alice", "host": "*", "operation": operation, "permission": "ALLOW",
    })
}

#[test]
fn the_openapi_document_builds_and_names_each_operation_once() {
    let document = Node::open().anonymous().get("/v3/openapi.json");
    let creation = &document["paths"]["/v3/clusters/{cluster_id}/topics"]["post"]["responses"]["201"];
    assert_eq!(creation["content"]["application/json"]["schema"]["$ref"], "#/components/schemas/Topic");
    let operations = document["paths"].as_object().unwrap().values().flat_map(|it| it.as_object().unwrap().values());
    let mut ids: Vec<_> = operations.map(|operation| operation["operationId"].as_str().unwrap()).collect();
    ids.sort_unstable();
    assert_eq!(ids.windows(2).find(|pair| pair[0] == pair[1]), None);
}

#[test]
fn links_lead_from_the_cluster_to_every_replica_and_back_to_its_broker() {
    let node = Node::open();
    let client = node.anonymous();
    node.run("topic create orders --partitions 2", "");
    let cluster = &client.items(&json!({"related": format!("{}/v3/clusters", client.url)}), "KafkaCluster")[0];
    let broker = &client.items(&cluster["brokers"], "KafkaBroker")[0];
    assert_has(broker, json!({"broker_id": 1, "host": "127.0.0.1", "port": node.broker.address().port()}));
    assert_eq!(&client.follow(&cluster["controller"]["related"]), broker);

    let topic = &client.items(&cluster["topics"], "KafkaTopic")[0];
    let partition = &client.items(&topic["partitions"], "KafkaPartition")[1];
    let url = format!("{}/v3/clusters/{CLUSTER_ID}", client.url);
    let replica = json!({
        "kind": "KafkaReplica",
        "metadata": {
            "self": format!("{url}/topics/orders/partitions/1/replicas/1"),
            "resource_name": format!("crn:///kafka={CLUSTER_ID}/topic=orders/partition=1/replica=1"),
        },
        "cluster_id": CLUSTER_ID, "topic_name": "orders", "partition_id": 1, "broker_id": 1,
        "is_leader": true, "is_in_sync": true, "broker": {"related": format!("{url}/brokers/1")},
    });
    assert_eq!(client.follow(&partition["leader"]["related"]), replica);
    assert_eq!(client.items(&partition["replicas"], "KafkaReplica")[0], replica);
    assert_eq!(client.items(&broker["partition_replicas"], "KafkaReplica")[1], replica);
    assert!(client.items(&topic["configs"], "KafkaTopicConfig").len() > 10);
    assert!(client.items(&topic["partition_reassignments"], "KafkaReassignment").is_empty());
    assert!(client.items(&cluster["partition_reassignments"], "KafkaReassignment").is_empty());
}

#[test]
fn a_topic_is_validated_created_grown_and_deleted() {
    let node = Node::open();
    let client = node.anonymous();
    let configs = json!([{"name": "retention.ms", "value": "1000"}]);
    let orders =
        |only| json!({"topic_name": "orders", "partitions_count": 2, "configs": configs, "validate_only": only});
    assert_has(&client.expect(200, "POST ~/topics", orders(true)), json!({"partitions_count": 2}));
    client.expect(40403, "GET ~/topics/orders", NO_BODY);

    let (head, created) = client.exchange("POST ~/topics", &orders(false));
    let location = format!("Location: {}\r", created["metadata"]["self"].as_str().unwrap());
    assert!(head.starts_with("HTTP/1.1 201") && head.contains(&location), "{head}");
    assert_has(&created, json!({"partitions_count": 2, "replication_factor": 1, "is_internal": false}));
    assert_eq!(client.get("~/topics/orders"), created);
    assert_eq!(client.get("~/topics/orders/configs/retention.ms")["value"], "1000");
    client.expect(40002, "POST ~/topics", orders(false));

    let grown = client.expect(200, "PATCH ~/topics/orders", json!({"partitions_count": 3}));
    assert_eq!((&grown["partitions_count"], &client.get("~/topics/orders")), (&json!(3), &grown));
    client.expect(40002, "PATCH ~/topics/orders", json!({"partitions_count": 2}));

    let placed =
        |broker| json!({"topic_name": "b", "replicas_assignments": [{"partition_id": 0, "broker_ids": [broker]}]});
    client.expect(40002, "POST ~/topics", placed(9));
    client.expect(201, "POST ~/topics", placed(1));
    client.expect(204, "DELETE ~/topics/orders", NO_BODY);
    client.expect(40403, "DELETE ~/topics/orders", NO_BODY);
    assert_eq!(client.column("~/topics", "topic_name"), json!(["b"]));
}

#[test]
fn keys_of_topics_brokers_and_the_cluster_are_set_altered_and_reset() {
    let node = Node::start(&["listeners=PLAINTEXT://127.0.0.1:0", "delegation.token.secret.key=hunter2"]);
    let client = node.anonymous();
    node.run("topic create t", "");
    for (configs, key, source) in [
        ("~/topics/t/configs", "retention.ms", "DYNAMIC_TOPIC_CONFIG"),
        ("~/brokers/1/configs", "log.retention.ms", "DYNAMIC_BROKER_CONFIG"),
        ("~/broker-configs", "log.retention.ms", "DYNAMIC_DEFAULT_BROKER_CONFIG"),
    ] {
        let (one, alter) = (format!("{configs}/{key}"), format!("POST {configs}:alter"));
        let is_set = || client.column(configs, "source").as_array().unwrap().contains(&json!(source));
        client.expect(204, &format!("PUT {one}"), json!({"value": "5000"}));
        assert_has(&client.get(&one), json!({"name": key, "value": "5000", "source": source, "is_default": false}));
        assert_eq!(client.get(&one)["synonyms"][0], json!({"name": key, "value": "5000", "source": source}));
        client.expect(40002, &format!("PUT {one}"), json!({"value": "soon"}));
        client.expect(204, &alter, json!({"data": [{"name": key, "operation": "DELETE"}], "validate_only": true}));
        assert!(is_set());
        client.expect(204, &format!("DELETE {one}"), NO_BODY);
        assert!(!is_set());
        client.expect(204, &alter, json!({"data": [{"name": key, "value": 6000}]}));
        assert_eq!(client.get(&one)["value"], "6000");
        client.expect(204, &alter, json!({"data": [{"name": key, "operation": "DELETE"}]}));
        assert!(!is_set());
        client.expect(404, &format!("GET {configs}/no.such.key"), NO_BODY);
    }
    assert_has(&client.get("~/topics/t/configs/cleanup.policy"), json!({"value": "delete", "is_default": true}));
    assert_eq!(client.get("~/topics/-/configs")["data"], client.get("~/topics/t/configs")["data"]);
    assert_eq!(client.get("~/brokers/-/configs")["data"], client.get("~/brokers/1/configs")["data"]);
    let secret = client.get("~/brokers/1/configs/delegation.token.secret.key");
    assert_has(&secret, json!({"value": null, "is_sensitive": true, "is_read_only": true}));
    assert!(!client.get("~/brokers/-/configs").to_string().contains("hunter2"));
}

#[test]
fn v2_describes_brokers_topics_partitions_and_offsets() {
    let node = Node::open();
    let client = node.anonymous();
    node.run("topic create t --partitions 1 --config retention.ms=-1", "");
    node.run("produce t", "a\nb\nc\n");
    assert_eq!((client.get("/brokers"), client.get("/topics")), (json!({"brokers": [1]}), json!(["t"])));
    let partition = json!({"partition": 0, "leader": 1, "replicas": [{"broker": 1, "leader": true, "in_sync": true}]});
    assert_has(&client.get("/topics/t"), json!({"name": "t", "partitions": [partition]}));
    assert_eq!(client.get("/topics/t")["configs"]["retention.ms"], "-1");
    assert_eq!(client.get("/topics/t/partitions"), json!([partition]));
    assert_eq!(client.get("/topics/t/partitions/0"), partition);
    assert_eq!(client.get("/topics/t/partitions/0/offsets"), json!({"beginning_offset": 0, "end_offset": 3}));
    assert!(client.exchange("GET /topics", &NO_BODY).0.contains("application/vnd.kafka.v2+json"));
}

#[test]
fn what_is_missing_or_invalid_is_a_client_error_and_creates_no_topic() {
    let node = Node::open();
    let client = node.anonymous();
    node.run("topic create t --partitions 1", "");
    for (expected, path) in [
        (404, "/v3/clusters/other/topics"),
        (404, "~/brokers/7"),
        (404, "~/brokers/7/configs"),
        (400, "~/brokers/one"),
        (40403, "~/topics/u/partitions"),
        (40403, "~/topics/u/configs"),
        (40403, "~/topics/%00%2F"),
        (404, "~/topics/t/partitions/-1"),
        (404, "~/topics/t/partitions/0/replicas/2"),
        (404, "~/topics/t/partitions/0/reassignment"),
        (404, "~/consumer-groups/g/lags"),
        (40002, "~/acls"),
        (40401, "/topics/u"),
        (40401, "/topics/__consumer_offsets/partitions/0/offsets"),
        (40402, "/topics/t/partitions/1/offsets"),
    ] {
        client.expect(expected, &format!("GET {path}"), NO_BODY);
    }
    let long = "x".repeat(40_000);
    for (expected, body) in [
        (422, json!({})),
        (422, json!({"topic_name": "u", "replication_factor": 70_000})),
        (40002, json!({"topic_name": "a b"})),
        (40002, json!({"topic_name": long[..250]})),
        (400, json!({"topic_name": long})),
        (400, json!({"topic_name": "u", "configs": [{"name": "cleanup.policy", "value": long}]})),
        (40002, json!({"topic_name": "u", "partitions_count": i32::MAX})),
    ] {
        client.expect(expected, "POST ~/topics", body);
    }
    assert_eq!(client.column("~/brokers/1/partition-replicas", "topic_name"), json!(["t"]));
}

/// Joins a classic group as its only member, and assigns itself both partitions of `t`.
fn join_classic(node: &Node, group: &str) {
    let metadata = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() }.to_bytes(0).unwrap();
    let join = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000,
        group_instance_id: Some("static".into()),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
        ..Default::default()
    };
    let joined = node.kafka(&join, 5);
    let assigned_partitions = vec![TopicPartition { topic: "t".into(), partitions: vec![1, 0] }];
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None }.to_bytes(0).unwrap();
    let sync = SyncGroupRequest {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment { member_id: joined.member_id, assignment }],
        ..Default::default()
    };
    assert_eq!(node.kafka(&sync, 3).error_code, 0);
}

/// Joins a KIP-848 group as its only member, subscribed to `t`.
fn join_consumer(node: &Node, group: &str) {
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member/1".into(),
        instance_id: Some("static".into()),
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(node.kafka(&heartbeat, 1).error_code, 0);
}

#[test]
fn groups_of_both_protocols_show_their_consumers_assignments_and_lag() {
    let node = Node::open();
    let client = node.anonymous();
    node.run("topic create t --partitions 2", "");
    node.run("produce t --partition 0", "a\nb\n");
    node.run("produce t --partition 1", "a\nb\nc\nd\n");
    for group in ["classic/ü", "next?", "simple"] {
        node.run(&format!("group reset-offsets {group} --topic t --to 1"), "");
    }
    join_classic(&node, "classic/ü");
    join_consumer(&node, "next?");
    let groups = client.items(&client.get("~")["consumer_groups"], "KafkaConsumerGroup");
    assert_has(&groups[0], json!({"consumer_group_id": "classic/ü", "type": "CLASSIC", "partition_assignor": "range"}));
    assert_has(&groups[1], json!({"consumer_group_id": "next?", "type": "CONSUMER", "is_mixed_consumer_group": false}));
    for group in &groups[..2] {
        assert_has(group, json!({"state": "STABLE", "is_simple": false}));
        let consumer = &client.items(&group["consumers"], "KafkaConsumer")[0];
        assert_has(consumer, json!({"client_id": "test", "instance_id": "static"}));
        let assignment = &client.items(&consumer["assignments"], "KafkaConsumerAssignment")[1];
        let (lag, id) = (client.follow(&assignment["lag"]["related"]), &consumer["consumer_id"]);
        assert_has(&lag, json!({"consumer_id": id, "current_offset": 1, "log_end_offset": 4, "lag": 3}));
        let summary = client.follow(&group["lag_summary"]["related"]);
        assert_has(&summary, json!({"max_lag": 3, "total_lag": 4, "max_lag_partition": assignment["partition"]}));
        assert_eq!(&client.follow(&summary["max_lag_consumer"]["related"]), consumer);
    }
    assert_has(&groups[2], json!({"state": "EMPTY", "is_simple": true}));
    assert_eq!(client.column("~/consumer-groups/simple/lags", "lag"), json!([1, 3]));
    assert_eq!(client.column("~/consumer-groups/simple/lags", "consumer_id"), json!(["", ""]));
    assert_eq!(client.get("/topics"), json!(["t"]), "the topic of the offsets is internal");
    node.run("topic delete t", "");
    assert_eq!(client.column("~/consumer-groups/next%3F/lags", "lag"), json!([]));
    for path in ["other", "next%3F/consumers/m", "next%3F/lag-summary", "next%3F/lags/t/partitions/0"] {
        client.expect(404, &format!("GET ~/consumer-groups/{path}"), NO_BODY);
    }
}

#[test]
fn a_partition_without_a_commit_has_a_lag_in_the_proxy_and_in_the_console() {
    let node = Node::open();
    let client = node.anonymous();
    node.run("topic create t --partitions 2", "");
    node.run("produce t --partition 0", "a\nb\n");
    node.run("produce t --partition 1", "a\nb\nc\nd\n");
    node.run("group reset-offsets stopped --topic t:0 --to 1", "");
    join_classic(&node, "running");

    for (group, offsets, lags) in [("stopped", [1, -1], [1, 4]), ("running", [-1, -1], [2, 4])] {
        let path = format!("~/consumer-groups/{group}/lags");
        assert_eq!(client.column(&path, "current_offset"), json!(offsets));
        assert_eq!(client.column(&path, "lag"), json!(lags));

        let page = client.get(&format!("/console/api/group?name={group}"));
        assert_eq!(json!([page["offsets"][0]["lag"], page["offsets"][1]["lag"]]), json!(lags));
    }
}

#[test]
fn acls_are_created_found_and_deleted_only_by_an_explicit_filter() {
    let node = Node::secured("", &[]);
    let root = node.new_user("root");
    let mut prefixed = acl("DESCRIBE_CONFIGS", "GROUP", "a&b");
    prefixed["pattern_type"] = "PREFIXED".into();
    root.expect(201, "POST ~/acls", prefixed.clone());
    let batch = |operation| json!({"data": [acl("READ", "GROUP", "a&b.c"), acl(operation, "TRANSACTIONAL_ID", "x")]});
    root.expect(400, "POST ~/acls:batch", batch("ANY"));
    root.expect(400, "POST ~/acls", acl("READ", "TOPIC", "shop-*"));
    assert_eq!(root.column("~/acls", "operation"), json!(["DESCRIBE_CONFIGS"]));
    root.expect(201, "POST ~/acls:batch", batch("WRITE"));

    let found = &root.get("~/acls?pattern_type=PREFIXED")["data"][0];
    assert_has(found, prefixed);
    assert_eq!(root.follow(&found["metadata"]["self"])["data"], json!([found]));
    assert_eq!(root.column("~/acls?resource_type=TRANSACTIONAL_ID&host=", "operation"), json!(["WRITE"]));
    let delete = "DELETE ~/acls?resource_type=GROUP&pattern_type=MATCH&operation=ANY";
    root.expect(400, delete, NO_BODY);
    root.expect(400, &format!("{delete}&permission=ANY&resource_name="), NO_BODY);
    let deleted = root.expect(200, &format!("{delete}&permission=ANY&resource_name=a%26b.c"), NO_BODY);
    assert!(deleted["data"].as_array().is_some_and(|acls| acls.len() == 2 && acls.contains(found)), "{deleted}");
    assert_eq!(root.column("~/acls", "resource_name"), json!(["x"]));
}

#[test]
fn a_user_without_acls_sees_and_changes_nothing() {
    let node = Node::secured("", &[]);
    let alice = node.new_user("alice");
    alice.expect(40301, "GET ~/consumer-groups/g", NO_BODY);
    node.run("topic create t", "");
    node.run("group reset-offsets g --topic t --to earliest", "");
    assert_eq!(node.anonymous().exchange("GET ~/topics", &NO_BODY).0[9..12], *"401");
    assert_eq!(alice.get("/topics"), json!([]));
    for list in ["~/topics", "~/topics/-/configs", "~/consumer-groups", "~/brokers/1/partition-replicas"] {
        assert_eq!(alice.get(list)["data"], json!([]), "{list}");
    }
    let of_topic = ["", "/configs", "/partitions", "/partitions/0/replicas", "/partitions/-/reassignment"];
    let of_group = ["", "/consumers", "/lags", "/lag-summary"];
    let others = ["~/acls", "~/broker-configs", "~/brokers/-/configs", "~/topics/-/partitions/-/reassignment"];
    let paths = (of_topic.iter().flat_map(|path| [format!("~/topics/t{path}"), format!("~/topics/missing{path}")]))
        .chain(of_group.map(|path| format!("~/consumer-groups/g{path}")))
        .chain(others.into_iter().chain(["/topics/t", "/topics/t/partitions/0/offsets"]).map(str::to_owned));
    paths.for_each(|path| _ = alice.expect(40301, &format!("GET {path}"), NO_BODY));
    for (line, body) in [
        ("POST ~/topics", json!({"topic_name": "u"})),
        ("PATCH ~/topics/t", json!({"partitions_count": 50})),
        ("DELETE ~/topics/t", NO_BODY),
        ("PUT ~/topics/t/configs/retention.ms", json!({"value": "1"})),
        ("PUT ~/broker-configs/log.retention.ms", json!({"value": "1"})),
        ("DELETE ~/brokers/1/configs/log.retention.ms", NO_BODY),
        ("POST ~/acls", acl("ALL", "TOPIC", "t")),
        ("DELETE ~/acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY", NO_BODY),
    ] {
        alice.expect(40301, line, body);
    }
}

#[test]
fn a_user_gains_exactly_what_an_acl_grants_to_its_host() {
    let node = Node::secured("", &[]);
    let (root, alice) = (node.new_user("root"), node.new_user("alice"));
    let grant = |acl| root.expect(201, "POST ~/acls", acl);
    for (topic, host) in [("here", "127.0.0.1"), ("there", "127.0.0.2")] {
        root.expect(201, "POST ~/topics", json!({"topic_name": topic, "partitions_count": 1}));
        node.run(&format!("group reset-offsets g --topic {topic} --to earliest"), "");
        let mut bound = acl("DESCRIBE", "TOPIC", topic);
        bound["host"] = host.into();
        grant(bound);
    }
    assert_eq!(alice.get("/topics"), json!(["here"]));
    alice.expect(40301, "GET ~/topics/there", NO_BODY);
    assert_eq!(alice.get("~/topics/-/configs")["data"], json!([]));

    grant(acl("DESCRIBE_CONFIGS", "TOPIC", "here"));
    let operations = &alice.get("~/topics/here?include_authorized_operations=true")["authorized_operations"];
    assert_eq!(*operations, json!(["DESCRIBE", "DESCRIBE_CONFIGS"]));
    assert_eq!(alice.get("~/topics/-/configs")["data"], root.get("~/topics/here/configs")["data"]);
    alice.expect(40301, "DELETE ~/topics/here/configs/retention.ms", NO_BODY);
    alice.expect(40301, "DELETE ~/topics/here", NO_BODY);

    grant(acl("DESCRIBE", "CLUSTER", "kafka-cluster"));
    assert_eq!(alice.get("~/consumer-groups")["data"], json!([]));
    grant(acl("DESCRIBE", "GROUP", "g"));
    assert_eq!(alice.column("~/consumer-groups/g/lags", "topic_name"), json!(["here"]));

    grant(acl("CREATE", "TOPIC", "own"));
    let created = alice.expect(201, "POST ~/topics", json!({"topic_name": "own", "partitions_count": 2}));
    assert_has(&created, json!({"partitions_count": 2, "replication_factor": 0}));
    alice.expect(40301, "POST ~/topics", json!({"topic_name": "other"}));
}

#[test]
fn one_broker_reports_the_address_configuration_offsets_and_reassignments_of_another() {
    let port = free_port();
    let among_nodes = [
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
        "controller.quorum.founding.delay.ms=0",
        "listener.name.internal.scram-sha-512.sasl.jaas.config=m required username=node password=shared;",
        // A fetch returns one batch, so that the throttle holds the reassignment.
        "replica.fetch.max.bytes=1024",
    ];
    let first = Node::secured(&format!(",INTERNAL://127.0.0.1:{port}"), &among_nodes);
    let joins = format!("controller.quorum.bootstrap.servers=127.0.0.1:{port}");
    let second = Node::secured(",INTERNAL://127.0.0.1:0", &[&among_nodes[..], &["node.id=2", &joins]].concat());
    let (root, alice) = (first.new_user("root"), first.new_user("alice"));
    let ports = json!([first.broker.address().port(), second.broker.address().port()]);
    eventually(|| root.column("~/brokers", "port") == ports);
    assert_eq!(root.get("~/brokers/2/configs/node.id")["value"], "2");
    alice.expect(40301, "GET ~/brokers/2/configs/node.id", NO_BODY);

    let assignments = [2, 1].map(|broker| json!({"partition_id": 2 - broker, "broker_ids": [broker]}));
    root.expect(201, "POST ~/topics", json!({"topic_name": "t", "replicas_assignments": assignments}));
    first.run("group reset-offsets g --topic t --to earliest", "");
    (0..4).for_each(|_| _ = first.run("produce t --partition 0", &("x".repeat(100_000) + "\n")));
    assert_eq!(root.get("/topics/t/partitions/0/offsets")["end_offset"], 4);
    assert_eq!(root.column("~/consumer-groups/g/lags", "lag"), json!([4, 0]));

    first.run("reassignment start t --partition 0 --replicas 1 --throttle 1kB --no-wait", "");
    let ongoing = root.items(&root.get("~")["partition_reassignments"], "KafkaReassignment");
    assert_has(&ongoing[0], json!({"partition_id": 0, "adding_replicas": [1], "removing_replicas": [2]}));
    assert_eq!(root.get("~/topics/t/partitions/-/reassignment")["data"], json!(ongoing));
    root.expect(404, "GET ~/topics/t/partitions/1/reassignment", NO_BODY);
    assert_has(&root.get("~/topics/t/partitions/0/replicas/1"), json!({"is_leader": false, "is_in_sync": false}));
}
