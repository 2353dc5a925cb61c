//! A user's program, which compiles unchanged against every release from 5b36dbc on. `KEY=VALUE` arguments configure it.
//!
//! * `count`: counts `readings` by their sensor, in total and by the minute.
//! * `assign COUNT`: prints the first records of `ledger`, which it reads without a subscription.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use highwater_client::Consumer;
use highwater_streams::{Builder, Config, Json, Streams, Windows};
use serde::{Deserialize, Serialize};

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

/// A key whose JSON differs between the releases.
#[derive(Clone, Serialize, Deserialize)]
struct Sensor {
    /// Their order is the same in every process, but not sorted.
    labels: HashMap<String, usize, BuildHasherDefault<DefaultHasher>>,
    /// It is optional because 5b36dbc reads a float that is not finite back as null.
    limit: Option<f64>,
}

impl Sensor {
    /// The line has the limit, and then the labels. The value of a label is its position.
    fn parse(line: &str) -> Self {
        let mut words = line.split(' ');
        let limit = words.next().and_then(|word| word.parse().ok());
        Self { labels: words.map(str::to_owned).zip(0..).collect(), limit }
    }
}

impl Json for Sensor {}

fn main() -> Result {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let config: Config = arguments.iter().filter_map(|argument| argument.split_once('=')).collect();
    let words: Vec<_> = arguments.iter().map(String::as_str).filter(|argument| !argument.contains('=')).collect();

    match words[..] {
        ["count"] => count_readings(&config),
        ["assign", count] => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(print_ledger(&config, count.parse()?))
        }
        _ => Err("see the head of application.rs for the arguments".into()),
    }
}

fn count_readings(config: &Config) -> Result {
    let builder = Builder::new();
    let readings = builder.stream::<(), String>("readings");
    let by_sensor = || readings.group_by(|(), line| Sensor::parse(line));
    let minutes = Windows::tumbling(Duration::from_mins(1)).grace(Duration::from_hours(1));

    by_sensor().count("totals").to("readings-totals");
    by_sensor().windowed_by(minutes).count("minutes").to("readings-minutes");
    Ok(Streams::run(&builder.build()?, config)?)
}

async fn print_ledger(config: &Config, count: usize) -> Result {
    let mut consumer = Consumer::new(config)?;
    consumer.assign("ledger", 0, Some(0));
    for _ in 0..count {
        let ((), entry) = consumer.recv().await?.decode::<(), String>("ledger")?;
        println!("{entry}");
    }
    Ok(consumer.close().await?)
}
