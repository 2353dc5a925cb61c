//! An application that does what its records say. `KEY=VALUE` arguments configure it.
//!
//! A value is a word and an argument. The topics start with the `application.id`.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use highwater_streams::{Builder, Calls, Config, Error, Processor, ProcessorContext, Record, Result, Streams};

struct Script;
struct Logger;

impl Processor<String, String> for Script {
    type Key = Option<String>;
    type Value = Option<String>;

    fn process(
        &self,
        context: &mut ProcessorContext<'_, '_, Self::Key, Self::Value>,
        record: Record<String, String>,
    ) -> Result<()> {
        let (word, argument) = record.value.split_once(' ').unwrap_or((&record.value, ""));
        let number = || argument.parse::<u32>().map_err(Error::record);
        let mut result = Record::new(Some(record.key), Some(record.value.clone()), record.timestamp);

        match word {
            "sleep" => std::thread::sleep(Duration::from_millis(number()?.into())),
            "await" => {
                while !Path::new(argument).exists() {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
            "ahead" => result.timestamp += i64::from(number()?),
            "bytes" => result.value = Some("x".repeat(number()? as usize)),
            "keyless" => result.key = None,
            "null" => result.value = None,
            "unique" => result.value = Some(format!("{:?}", UNIX_EPOCH.elapsed())),
            "fail" => return Err(Error::record("the script says so")),
            _ => {}
        }
        context.forward(result)
    }
}

impl log::Log for Logger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!("{} {}", record.level(), record.args());
    }

    fn flush(&self) {}
}

fn main() -> Result<()> {
    log::set_logger(&Logger).expect("it is the first");
    log::set_max_level(log::LevelFilter::Info);
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let config: Config = arguments.iter().filter_map(|argument| argument.split_once('=')).collect();

    let builder = Builder::new();
    let id = &config.keys()["application.id"];
    let input = builder.stream::<String, String>(&*format!("{id}-in"));
    let output = &*format!("{id}-out");
    match arguments[0].as_str() {
        "route" => input.to_computed(|_, topic| topic.clone()),
        "store" => input.group_by_key().reduce("all", |all, more| all + &more).to(output),
        "lookup" => input.map_values_async("lookup", Calls::new(16, Duration::from_secs(60)), look_up).to(output),
        _ => input.process("script", &[], Script).to(output),
    }
    Streams::run(&builder.build()?, &config)
}

async fn look_up(_: String, milliseconds: String) -> Result<String> {
    tokio::time::sleep(Duration::from_millis(milliseconds.parse().map_err(Error::record)?)).await;
    Ok(milliseconds)
}
