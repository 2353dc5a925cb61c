//! The applications of the suites and the benchmark, and their input. `KEY=VALUE` arguments configure them.
//!
//! * `run APPLICATION`: `copy`, `words`, `windows`, `join`, `table` or another of [`topology`]. Its topics start with
//!   its `application.id`.
//! * `load TOPIC KIND FIRST COUNT KEYS`: records of the kind `view`, `user` or `kilobyte`.
//! * `query WORD...`: runs `words`, and prints the counts of these words once it is ready.
//! * `clients`: checks the typed clients and the registry's formats.

mod clients;

use highwater_client::{Producer, ProducerRecord};
use highwater_streams::{Builder, Config, Json, Streams, Topic, Topology, Windows};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct View {
    user: String,
    page: String,
    millis: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct User {
    name: String,
    country: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Enriched {
    page: String,
    millis: i64,
    country: String,
}

impl Json for View {}
impl Json for User {}
impl Json for Enriched {}

struct Logger;

impl log::Log for Logger {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= log::Level::Info
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!(
            "{:.3} {} {}",
            std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
            record.level(),
            record.args()
        );
    }

    fn flush(&self) {}
}

fn main() -> Result {
    log::set_logger(&Logger).map(|()| log::set_max_level(log::LevelFilter::Info)).map_err(|error| error.to_string())?;
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let config: Config = arguments.iter().filter_map(|it| it.split_once('=')).collect();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    match arguments.iter().map(String::as_str).filter(|it| !it.contains('=')).collect::<Vec<_>>()[..] {
        ["run", application] => Ok(Streams::run(&topology(application, &config)?, &config)?),
        ["load", topic, kind, first, count, keys] => {
            runtime()?.block_on(load(&config, topic, kind, [first.parse()?, count.parse()?, keys.parse()?]))
        }
        ["query", ref words @ ..] => runtime()?.block_on(query(&config, words)),
        ["clients"] => runtime()?.block_on(clients::check(&config)),
        _ => Err("see the head of workload.rs for the arguments".into()),
    }
}

fn topology(application: &str, config: &Config) -> Result<Topology> {
    let (builder, id) = (Builder::new(), config.keys().get("application.id").ok_or("there is no application.id")?);
    let [input, users, output] = ["in", "users", "out"].map(|name| format!("{id}-{name}"));
    let (input, output) = (input.as_str(), output.as_str());
    match application {
        "copy" => builder.stream::<Option<String>, String>(input).to(output),
        "words" => builder
            .stream::<(), String>(input)
            .flat_map_values(|(), line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
            .group_by(|(), word| word.clone())
            .count(config.keys().get("store").map_or("counts", String::as_str))
            .map_values(|_, count| count.to_string())
            .to(output),
        "windows" | "combined-windows" => {
            let views = builder.stream::<String, View>(input).filter(|_, view| view.millis > 0);
            let minutes = views.group_by_key().windowed_by(Windows::tumbling(std::time::Duration::from_mins(1)));
            let counts =
                if application == "windows" { minutes.count("counts") } else { minutes.combined().count("counts") };
            counts.to(output);
        }
        "join" => {
            let enrich = |View { page, millis, .. }, user: User| Enriched { page, millis, country: user.country };
            builder.stream(input).join_table("join", &builder.table::<String, User>(users.as_str()), enrich).to(output);
        }
        "table" => builder
            .stream::<String, Vec<u8>>(input)
            .group_by_key()
            .reduce("last", |_, new| new)
            .map_values(|_, it| it.len() as i64)
            .to(output),
        // Versions of one application.
        "count" | "count-and-last" => {
            let grouped = builder.stream::<String, String>(input).group_by_key();
            grouped.count("totals").map_values(|_, count| count.to_string()).to(output);
            if application == "count-and-last" {
                grouped.reduce("last", |_, new| new);
            }
        }
        "shuffle" => builder.stream::<String, String>(input).repartition("shuffle", None).to(output),
        "shuffle-lengths" => {
            let lengths = builder.stream::<String, String>(input).map_values(|_, text| text.len());
            lengths.repartition("shuffle", None).map_values(|_, length| length.to_string()).to(output);
        }
        "count-floats" => {
            let grouped = builder.stream::<String, String>(input).group_by_key();
            grouped.aggregate("totals", 0.0, |_, _, count: f64| count + 1.0).to(output);
        }
        // Each value is its record's time.
        "minutes" => builder
            .stream(Topic::<String, String>::new(input).timestamps(|_, time| time.parse().unwrap_or(-1)))
            .repartition("shuffle", None)
            .group_by_key()
            .windowed_by(Windows::tumbling(std::time::Duration::from_mins(1)))
            .final_results()
            .count("counts")
            .to_stream()
            .map(|window, count| (window.start.to_string(), count.unwrap_or(0).to_string()))
            .to(output),
        "global" => {
            let names = builder.global_table::<String, String>(users.as_str());
            let or_unknown = |_, name: Option<String>| name.unwrap_or("unknown".to_owned());
            builder
                .stream::<String, String>(input)
                .left_join_global(&names, |key, _| key.clone(), or_unknown)
                .to(output);
        }
        _ => return Err("there is no such application".into()),
    }
    Ok(builder.build()?)
}

/// Ten records have each millisecond, from a day ago on. Users come before all of them.
async fn load(config: &Config, topic: &str, kind: &str, [first, count, keys]: [i64; 3]) -> Result {
    let producer = Producer::new(config).await?;
    let start = (std::time::UNIX_EPOCH.elapsed()?.as_secs().cast_signed() / 3600 - 24) * 3_600_000;
    for number in first..first + count {
        let key = format!("user-{}", number * 7919 % keys);
        let (value, timestamp) = match kind {
            "view" => (
                serde_json::to_vec(&View {
                    user: key.clone(),
                    page: format!("/pages/{}", number % 997),
                    millis: 1 + number % 5000,
                })?,
                start + number / 10,
            ),
            "user" => (
                serde_json::to_vec(&User {
                    name: format!("Name {number}"),
                    country: format!("country-{}", number % 200),
                })?,
                start - 1,
            ),
            _ => (format!("{number:01000}").into_bytes(), start + number / 10),
        };
        let mut record = ProducerRecord::new(&key, &value);
        record.timestamp = Some(timestamp);
        producer.send_record(topic, record).await?;
    }
    Ok(producer.flush().await?)
}

async fn query(config: &Config, words: &[&str]) -> Result {
    let streams = Streams::start(&topology("words", config)?, config)?;
    let queries = streams.queries();
    for word in words {
        println!("{word} {}", queries.get::<String, i64>("counts", &(*word).to_owned()).await?.unwrap_or(0));
    }
    println!(
        "all {}",
        queries.range::<String, i64>("counts", None, None).await?.iter().map(|(_, count)| count).sum::<i64>()
    );
    Ok(streams.close()?)
}
