//! The recorder's account of a fixture, and its comparison with what brokers serve.
//!
//! A release without a feature has no section for it. Rows have the fields of the command line's JSON output, and only
//! those that the account names are compared.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use highwater_tests::client::Client;
use highwater_wire::OffsetFetchRequest;
use serde_json::{Value, json};

use crate::broker::{Broker, highwater};
use crate::cli::finish;
use crate::registry::{http, schema_of};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The sections that are the whole output of a command.
const LISTS: [(&str, &str); 4] =
    [("users", "user list"), ("acls", "acl list"), ("quotas", "quota list"), ("audit", "audit --resource billing")];

/// The contents of `written.json`.
pub struct Written(Value);

impl Written {
    pub fn read(path: &Path) -> Self {
        Self(serde_json::from_slice(&fs::read(path).unwrap()).unwrap())
    }

    /// Expects new records and schemas beyond the gaps that a restore leaves.
    pub fn note_restore(&mut self) {
        self.0["is_restored"] = json!(true);
    }

    /// The client properties of a secure node's administrator.
    pub fn administrator(&self) -> &str {
        self.0["administrator"].as_str().unwrap()
    }

    /// Ends the transaction that was left open, unless its timeout has done so. Its id has not expired in either case.
    pub fn abort_open_transaction(&self, broker: &Broker) {
        let Some(transaction) = self.0.get("open_transaction") else { return };
        let id = text(&transaction["transactional_id"]);
        assert_has(&ask(broker, &format!("transaction describe {id}"))[0], transaction);
        ask(broker, &format!("transaction abort {id}"));

        let deadline = Instant::now() + TIMEOUT;
        while ask(broker, "topic describe").iter().any(|topic| topic.get("open_transactions").is_some()) {
            assert!(Instant::now() < deadline, "the transaction has no marker");
        }
    }

    /// Adds a record to the first partition of `orders`, and to the account.
    pub fn append(&mut self, broker: &Broker) {
        run(&broker.address().to_string(), &["produce", "orders", "--partition", "0"], "appended\n");

        let is_restored = self.0["is_restored"] == true;
        let topics = self.0["topics"].as_array_mut().unwrap();
        let orders = topics.iter_mut().find(|topic| topic["topic"] == "orders").unwrap();
        let end = &mut orders["partitions"][0]["end_offset"];
        if is_restored {
            let offset = ask(broker, "topic describe orders")[0]["partitions"][0]["end_offset"].as_i64().unwrap() - 1;
            assert!(offset > end.as_i64().unwrap() + (1 << 32), "the record has the offset {offset}");
            *end = json!(offset);
        }
        let record = json!({ "topic": "orders", "partition": 0, "offset": end, "value": "appended" });
        *end = json!(end.as_i64().unwrap() + 1);
        self.0["records"].as_array_mut().unwrap().push(record);
    }

    /// Compares everything that can be read without changing it.
    pub fn check(&self, brokers: &[Broker]) {
        let broker = &brokers[0];
        assert_eq!(ask(broker, "cluster describe")[0]["cluster_id"], self.0["cluster_id"]);
        self.check_topics(broker);
        self.check_records(broker);
        self.check_groups(brokers);

        if let Some(setting) = self.0.get("cluster_config") {
            assert_has(&ask(broker, &format!("broker describe --key {}", text(&setting["key"])))[0], setting);
        }
        for (section, command) in LISTS {
            if let Some(rows) = self.0.get(section) {
                assert_has(&json!(ask(broker, command)), rows);
            }
        }

        for request in rows(&self.0["registry"]["requests"]) {
            let body = if request["body"].is_null() { String::new() } else { request["body"].to_string() };
            let (status, response) = http(broker, text(&request["line"]), "", &body);
            assert_eq!(status, 200, "{request}: {response}");
            assert_has(&response, &request["response"]);
        }
    }

    /// A password and a delegation token authenticate their user, whose ACLs allow only one topic.
    pub fn check_logins(&self, address: &str) {
        for properties in rows(&self.0["logins"]) {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, text(properties)).unwrap();
            let topics = run(address, &["topic", "list", "--config", file.path().to_str().unwrap()], "");
            assert_has(&json!(topics), &json!([{ "topic": "orders" }]));
        }
    }

    /// Works off the queue and registers a schema, after which the account no longer holds.
    pub fn check_continuation(&self, broker: &Broker) {
        if let Some(queue) = self.0.get("queue") {
            check_deliveries(broker, &queue["deliveries"]);
            assert_eq!(ask(broker, "group redrive workers")[0]["redriven"], rows(&queue["redriven"]).len());
            check_deliveries(broker, &queue["redriven"]);
        }

        if let Some(registry) = self.0.get("registry") {
            let (_, registered) = http(broker, "POST /subjects/new/versions", "", &schema_of("float"));
            if self.0["is_restored"] == true {
                assert!(registered["id"].as_i64() > Some(1_000_000), "{registered}");
            } else {
                assert_eq!(registered["id"], registry["next_id"], "{registered}");
            }
        }
    }

    fn check_topics(&self, broker: &Broker) {
        let mut found = ask(broker, "topic describe");
        found.retain(|topic| !text(&topic["topic"]).starts_with('_'));
        assert_has(&sorted(&found), &sorted(rows(&self.0["topics"])));
    }

    fn check_records(&self, broker: &Broker) {
        let topics: Vec<_> = rows(&self.0["topics"]).iter().map(|topic| text(&topic["topic"])).collect();
        let consume =
            |flags: &str| sorted(&ask(broker, &format!("consume {} --exit-at-end {flags}", topics.join(" "))));
        let records = rows(&self.0["records"]);
        assert_has(&consume("--read-uncommitted"), &sorted(records));

        let committed = records.iter().filter(|record| !rows(&self.0["aborted"]).contains(record));
        assert_has(&consume("--from earliest"), &sorted(committed));

        // The recorder's timestamps rise, so this looks one up in the middle of a partition.
        let is_order = |record: &&Value| record["topic"] == "orders" && record["partition"] == 0;
        let orders: Vec<_> = records.iter().filter(is_order).collect();
        let middle = orders[orders.len() / 2];
        let found = ask(broker, &format!("consume orders --partition 0 --exit-at-end --from @{}", middle["timestamp"]));
        assert_has(&found[0], middle);
    }

    fn check_groups(&self, brokers: &[Broker]) {
        let consumer_groups = rows(&self.0["consumer_groups"]);
        let share_group = self.0.get("queue").map(|queue| &queue["group"]);
        let names = consumer_groups.iter().chain(share_group).map(|group| json!({ "group": group["group"] }));
        assert_has(&sorted(&ask(&brokers[0], "group list")), &sorted(&names.collect::<Vec<_>>()));

        for group in consumer_groups {
            assert_eq!(json!(committed_offsets(brokers, text(&group["group"]))), group["offsets"], "{group}");
        }
        if let Some(group) = share_group {
            assert_has(&ask(&brokers[0], "group describe workers")[0], group);
        }
    }
}

/// The rows of a command that must succeed.
pub fn ask(broker: &Broker, line: &str) -> Vec<Value> {
    run(&broker.address().to_string(), &Vec::from_iter(line.split(' ')), "")
}

fn run(address: &str, words: &[&str], input: &str) -> Vec<Value> {
    let mut command = highwater();
    command.args(words).args(["--json", "--bootstrap", address]);
    let done = finish(command, input);
    assert_eq!(done.code, 0, "{words:?}: {done:?}");
    done.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The share group has exactly these unfinished records, and delivers them.
fn check_deliveries(broker: &Broker, expected: &Value) {
    let count = rows(expected).len();
    assert_eq!(ask(broker, "group describe workers")[0]["partitions"][0]["lag"], count);
    assert_has(&sorted(&ask(broker, &format!("consume jobs --share-group workers --count {count}"))), expected);
}

/// The topic, partition, offset and metadata of each commit, from the broker that coordinates the group.
fn committed_offsets(brokers: &[Broker], group: &str) -> Vec<Value> {
    let request = OffsetFetchRequest { group_id: group.to_owned(), topics: None, ..Default::default() };
    let mut responses =
        brokers.iter().map(|broker| Client::connect(broker.address()).unwrap().ask(&request, 7).unwrap());
    let response = responses.find(|response| response.error_code == 0).expect("a broker coordinates the group");

    let mut offsets = Vec::new();
    for topic in response.topics {
        for commit in topic.partitions {
            offsets.push(json!([topic.name, commit.partition_index, commit.committed_offset, commit.metadata]));
        }
    }
    offsets
}

#[track_caller]
fn assert_has(found: &Value, expected: &Value) {
    assert_eq!(&restricted(found, expected), expected);
}

/// A value without the fields that `shape` lacks. Arrays keep all their items.
fn restricted(value: &Value, shape: &Value) -> Value {
    match (value, shape) {
        (Value::Object(fields), Value::Object(shapes)) => {
            let named = fields.iter().filter(|(name, _)| shapes.contains_key(*name));
            named.map(|(name, field)| (name.clone(), restricted(field, &shape[name]))).collect()
        }
        (Value::Array(items), _) => {
            items.iter().enumerate().map(|(index, item)| restricted(item, &shape[index])).collect()
        }
        _ => value.clone(),
    }
}

/// An array of rows of groups, topics or records. The order within a partition stays.
fn sorted<'a>(rows: impl IntoIterator<Item = &'a Value>) -> Value {
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by_key(|row| (row["group"].as_str(), row["topic"].as_str(), row["partition"].as_i64()));
    json!(rows)
}

fn rows(section: &Value) -> &[Value] {
    section.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
