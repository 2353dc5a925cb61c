//! The shop's producers and consumers. They go on after errors, since the user may delete anything.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_client::{Config, Producer, ShareConsumer, Topic};
use highwater_http::Method;
use serde_json::{Value, json};

use super::{Service, ShopError};

/// The files of the connectors.
pub(super) const CLICKS: &str = "clicks.jsonl";
pub(super) const EXPORT: &str = "large-orders.jsonl";

/// A file is started anew beyond this size.
const FILE_BYTES_MAX: u64 = 16 << 20;
const TICK: Duration = Duration::from_millis(500);
/// The payments of one transaction, one a second.
const PAYMENTS_PER_COMMIT: u64 = 20;
/// One in so many orders fails at its first delivery to the queue, and one in so many for good.
const RETRIED_EVERY: i64 = 10;
const REJECTED_EVERY: i64 = 97;
const CUSTOMERS: [(&str, &str); 8] = [
    ("Ada", "GB"),
    ("Bruno", "BR"),
    ("Chie", "JP"),
    ("Dele", "NG"),
    ("Eva", "DE"),
    ("Farid", "FR"),
    ("Gia", "US"),
    ("Hans", "DE"),
];
const ITEMS: [(&str, u64); 5] = [("tea", 450), ("coffee", 890), ("cocoa", 620), ("teapot", 3400), ("mug", 1200)];

pub(super) struct Traffic {
    broker: Service,
    /// The path of the cluster's topics.
    topics: String,
    /// The directory of the connectors' files, or `None` without Connect.
    files: Option<PathBuf>,
    /// The number of the last order or click. All that looks random is derived from it.
    serial: u64,
}

impl Traffic {
    /// Writes the first records and creates the consumer groups.
    pub fn new(broker: Service, topics: String, files: Option<PathBuf>) -> Result<Self, ShopError> {
        let mut traffic = Self { broker, topics, files, serial: 0 };
        let customers =
            CUSTOMERS.iter().map(|(name, country)| (name.to_lowercase(), json!({"name": name, "country": country})));
        traffic.produce("customers", customers.collect())?;
        traffic.sell(40)?;

        for (group, topic) in [("billing", "orders"), ("analytics", "clicks")] {
            traffic.create_consumer(group)?;
            traffic.consumer(Method::Post, group, "/subscription", &json!({"topics": [topic]}))?;
        }
        traffic.create_stopped_group("nightly-report")?;
        Ok(traffic)
    }

    pub fn run(mut self) {
        for tick in 0_u32.. {
            let wave = 1.0 + (f64::from(tick) / 25.0).sin() / 2.0 + (f64::from(tick) / 7.0).sin() / 5.0;
            _ = self.sell((10.0 * wave) as u64);
            _ = self.browse((30.0 * wave) as u64);
            _ = self.consumer(Method::Get, "billing", "/records?timeout=1", &Value::Null);
            // This one pauses for 20 seconds in every 30.
            if tick % 60 < 20 {
                _ = self.consumer(Method::Get, "analytics", "/records?timeout=1", &Value::Null);
            }
            std::thread::sleep(TICK);
        }
    }

    fn create_consumer(&self, group: &str) -> Result<(), ShopError> {
        let settings = json!({"name": "shop", "auto.offset.reset": "earliest"});
        self.broker.send(Method::Post, &format!("/consumers/{group}"), &settings)?;
        Ok(())
    }

    /// Creates a group with offsets and no members, whose lag therefore grows.
    fn create_stopped_group(&self, group: &str) -> Result<(), ShopError> {
        self.create_consumer(group)?;
        let offsets = (0..3).map(|partition| json!({"topic": "orders", "partition": partition, "offset": 0}));
        self.consumer(Method::Post, group, "/offsets", &json!({"offsets": offsets.collect::<Value>()}))?;
        self.consumer(Method::Delete, group, "", &Value::Null)?;
        Ok(())
    }

    fn sell(&mut self, count: u64) -> Result<(), ShopError> {
        let orders = (0..count).map(|_| self.draw_order()).collect();
        self.produce("orders", orders)
    }

    /// The key and the value of a new order.
    fn draw_order(&mut self) -> (String, Value) {
        let customer = self.customer();
        let (item, price) = ITEMS[self.draw(ITEMS.len())];
        let quantity = 1 + self.draw(5) as u64;
        let is_express = self.draw(4) == 0;
        let order = json!({
            "id": self.serial, "customer": customer, "item": item, "quantity": quantity, "cents": price * quantity,
            "express": is_express,
        });
        (customer, order)
    }

    /// Writes clicks through the source connector's file, or without Connect straight to their topic.
    fn browse(&mut self, count: u64) -> Result<(), ShopError> {
        let clicks: Vec<Value> = (0..count).map(|_| self.draw_click()).collect();
        if let Some(files) = &self.files {
            return Ok(append_clicks(files, &clicks)?);
        }

        let entries = clicks
            .iter()
            .enumerate()
            .map(|(id, click)| json!({"id": id.to_string(), "value": {"type": "JSON", "data": click}}));
        self.send_batch("clicks", entries)
    }

    fn draw_click(&mut self) -> Value {
        let customer = self.customer();
        let (item, _) = ITEMS[self.draw(ITEMS.len())];
        json!({"customer": customer, "page": format!("/{item}")})
    }

    /// Writes records, whose values are encoded with the latest schema of the topic.
    fn produce(&self, topic: &str, records: Vec<(String, Value)>) -> Result<(), ShopError> {
        let headers = json!([{"name": "channel", "value": STANDARD.encode("web")}]);
        let entries = records.iter().enumerate().map(|(id, (key, value))| {
            let key = json!({"type": "STRING", "data": key});
            json!({"id": id.to_string(), "key": key, "value": {"data": value}, "headers": headers})
        });
        self.send_batch(topic, entries)
    }

    fn send_batch(&self, topic: &str, entries: impl Iterator<Item = Value>) -> Result<(), ShopError> {
        let target = format!("{}/{topic}/records:batch", self.topics);
        let body = json!({"entries": entries.collect::<Value>()});

        let response = self.broker.send(Method::Post, &target, &body)?;
        match response["failures"].get(0) {
            Some(failure) => Err(ShopError::RecordRejected(failure["message"].to_string())),
            None => Ok(()),
        }
    }

    /// Sends a request to a path below the group's consumer instance.
    fn consumer(&self, method: Method, group: &str, below: &str, body: &Value) -> Result<Value, ShopError> {
        self.broker.send(method, &format!("/consumers/{group}/instances/shop{below}"), body)
    }

    fn customer(&mut self) -> String {
        CUSTOMERS[self.draw(CUSTOMERS.len())].0.to_lowercase()
    }

    /// A number below `end`, by Fibonacci hashing.
    fn draw(&mut self, end: usize) -> usize {
        self.serial += 1;
        (self.serial.wrapping_mul(self.serial).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize % end
    }
}

/// Appends clicks to the file that a source connector reads, and limits the size of the connectors' files.
fn append_clicks(files: &Path, clicks: &[Value]) -> std::io::Result<()> {
    for path in [CLICKS, EXPORT].map(|name| files.join(name)) {
        if fs::metadata(&path).is_ok_and(|file| file.len() > FILE_BYTES_MAX) {
            fs::remove_file(path)?;
        }
    }

    let lines: String = clicks.iter().map(|click| click.to_string() + "\n").collect();
    File::options().append(true).create(true).open(files.join(CLICKS))?.write_all(lines.as_bytes())
}

/// Writes payments in long transactions. Ends only with an error, as when the topic is deleted.
pub(super) async fn pay(config: Config) -> Result<(), highwater_client::Error> {
    let producer = Producer::new(&config.set("transactional.id", "payment-service")).await?;
    let payments = Topic::<String, String>::new("payments");
    for id in 1_u64.. {
        let payment = json!({"payment": id, "cents": 450 * (1 + id % 7)}).to_string();
        producer.send(&payments, &id.to_string(), &payment).await?.await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        if id % PAYMENTS_PER_COMMIT == 0 {
            producer.commit().await?;
        }
    }
    Ok(())
}

/// Works on the orders as a queue, with some retries and dead letters. Ends only with an error.
pub(super) async fn pack(config: Config) -> Result<(), highwater_client::Error> {
    let mut consumer = ShareConsumer::new(&config.set("group.id", "packing"))?;
    consumer.subscribe(&["orders"])?;
    loop {
        // The next poll accepts the other orders.
        for order in consumer.poll().await? {
            if order.offset % REJECTED_EVERY == 0 {
                consumer.reject(&order);
            } else if order.offset % RETRIED_EVERY == 0 && order.delivery_count == 1 {
                consumer.release(&order);
            }
        }
    }
}
