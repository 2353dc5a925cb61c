//! Our side of the comparison. `compare.py` describes the lines, and `Judge.java` is Java's side.

use std::time::Duration;

use highwater_streams::{
    Builder, Either, JoinWindow, KeyValueStore, Processor, ProcessorContext, Record, Result, Schedule, Session,
    SessionStore, Sessions, Store, Stream, TestDriver, VersionedStore, WindowStore, Windows,
};

type Text = Option<String>;
type Context<'a, 'b> = ProcessorContext<'a, 'b, Text, Text>;

#[derive(Clone, Copy)]
struct Numbers {
    size: Duration,
    second: Duration,
    grace: Duration,
}

/// Each puts the record into its store, and forwards what the store then has.
enum Storing {
    KeyValue(KeyValueStore<Text, String>),
    Window(WindowStore<Text, String>),
    Session(SessionStore<Text, String>),
    Versioned(VersionedStore<Text, String>),
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for line in std::io::stdin().lines() {
        let line = line?;
        let words: Vec<_> = line.split(' ').collect();
        let number = |index: usize| words[index].parse().map(Duration::from_millis);
        let builder = Builder::new();
        define(&builder, words[0], Numbers { size: number(1)?, second: number(2)?, grace: number(3)? });

        // Kafka Streams drops late records, and those whose group is null.
        let skipping = [("late.record.handler", "skip"), ("processing.exception.handler", "skip")];
        let mut driver = TestDriver::with_config(&builder.build()?, skipping)?;
        let mut steps = Vec::new();
        for record in &words[4..] {
            let parts: Vec<_> = record.split(',').collect();
            let [key, value] = [parts[1], parts[2]].map(|word| (word != "-").then(|| word.to_owned()));
            driver.pipe(parts[0], key, value, parts[3].parse()?)?;
            let hex = |bytes: Option<&[u8]>| {
                bytes.map_or("-".to_owned(), |it| it.iter().map(|byte| format!("{byte:02x}")).collect())
            };
            let records = driver
                .read_all()
                .into_iter()
                .flat_map(|(topic, records)| records.into_iter().map(move |it| (topic.clone(), it)));
            let print = records.map(|(topic, it)| {
                format!(" {topic},{},{},{}", hex(it.key.as_deref()), hex(it.value.as_deref()), it.timestamp)
            });
            steps.push(print.collect::<String>());
        }
        println!("{}", steps.join("|"));
    }
    Ok(())
}

/// A value's first letter as a key; null for the letter n.
fn key_of(value: impl Into<Text>) -> Text {
    value.into().filter(|it| !it.starts_with('n')).map(|it| it[..1].to_owned())
}

fn pair(left: impl Into<Text>, right: impl Into<Text>) -> String {
    [left.into(), right.into()].map(|it| it.unwrap_or("null".to_owned())).join("+")
}

fn define(builder: &Builder, operator: &str, numbers: Numbers) {
    let (stream, table) =
        (|topic: &str| builder.stream::<Text, Text>(topic), |topic: &str| builder.table::<Text, String>(topic));
    let (window, zero) = (JoinWindow::between(numbers.size, numbers.second).grace(numbers.grace), || "0".to_owned());
    let (has_key, by_value) =
        (|_: &Text, value: &String| key_of(value.clone()).is_some(), |_: &Text, value: &Text| key_of(value.clone()));
    let regroup = |_: &Text, value: String| (key_of(value.clone()), value);
    match operator {
        "filter" => {
            stream("a").filter(move |k, v| by_value(k, v).is_some()).map_values(|k, v| pair(k.clone(), v)).to("out")
        }
        "map" => stream("a").map(|k, v| (v, k)).select_key(|k, _| key_of(k.clone())).to("out"),
        "flat_map" => stream("a")
            .flat_map_values(|_, v| v.unwrap_or_default().chars().map(|it| Some(it.to_string())).collect::<Vec<_>>())
            .flat_map(|k, v| [(k.clone(), v.clone()), (v, k)])
            .to("out"),
        "split" => {
            let (passed, rest) = stream("a").split(move |k, v| by_value(k, v).is_some());
            passed.to("out");
            rest.to("rest");
        }
        "merge" => stream("a").merge(&stream("b")).to("out"),
        "repartition" => stream("a").select_key(by_value).repartition("r", None).to("out"),
        "computed" => stream("a").to_computed(|k, _| if k.is_none() { "rest" } else { "out" }.to_owned()),
        "to_table" => stream("a").to_table("s").to("out"),
        "table_filter" => table("a").filter(has_key).to("out"),
        "table_map" => table("a").map_values(|k, v| pair(k.clone(), v)).to("out"),
        "count" => stream("a").group_by_key().count("s").to("out"),
        "reduce" => stream("a").group_by_key().reduce("s", |sum, v| Some(pair(sum, v))).to("out"),
        "aggregate" => stream("a").group_by(by_value).aggregate("s", zero(), |_, v, sum| pair(sum, v)).to("out"),
        "cogroup" => {
            let add = |_: &Text, value, sum| match value {
                Either::<Text, Text>::Left(v) => format!("{sum}a{}", v.unwrap_or_default()),
                Either::Right(v) => format!("{sum}b{}", v.unwrap_or_default()),
            };
            stream("a").group_by_key().cogroup(&stream("b").group_by_key()).aggregate("s", zero(), add).to("out");
        }
        "regroup" => table("a")
            .group_by(regroup)
            .aggregate("s", zero(), |_, v, sum| pair(sum, v), |_, v, sum| format!("{sum}~{v}"))
            .to("out"),
        "regroup_reduce" => table("a")
            .filter(|_, v| v.len() > 1)
            .group_by(regroup)
            .reduce("s", pair, |sum, v| format!("{sum}~{v}"))
            .to("out"),
        "tumbling" | "tumbling_reduce" | "hopping" | "hopping_final" | "sliding" | "sliding_final" => {
            windows(&stream("a"), operator, numbers)
        }
        "session" | "session_final" => {
            let grouped = stream("a").group_by_key().sessions(Sessions::with_gap(numbers.size).grace(numbers.grace));
            let grouped = if operator.ends_with("final") { grouped.final_results() } else { grouped };
            grouped.aggregate("s", String::new(), |_, v, sum| pair(sum, v), |one, other| one + &other).to("out");
        }
        "stream_inner" => stream("a").join("j", &stream("b"), window, pair).to("out"),
        "stream_left" => stream("a").left_join("j", &stream("b"), window, |l, r| pair(l, r.flatten())).to("out"),
        "stream_outer" => {
            stream("a").outer_join("j", &stream("b"), window, |l, r| pair(l.flatten(), r.flatten())).to("out")
        }
        "lookup_inner" => stream("a").join_table("j", &table("b"), pair).to("out"),
        "lookup_left" => stream("a").left_join_table("j", &table("b").filter(has_key), pair).to("out"),
        "lookup_versioned" => stream("a")
            .left_join_table("j", &builder.versioned_table::<Text, String>("b", numbers.size), pair)
            .to("out"),
        "global_inner" => stream("a").join_global(&builder.global_table::<Text, String>("b"), by_value, pair).to("out"),
        "global_left" => {
            stream("a").left_join_global(&builder.global_table::<Text, String>("b"), by_value, pair).to("out")
        }
        "table_inner" => table("a").join(&table("b"), pair).to("out"),
        "table_left" => table("a").left_join(&table("b"), pair).to("out"),
        "table_outer" => table("a").outer_join(&table("b"), pair).to("out"),
        "table_chain" => table("a")
            .filter(has_key)
            .outer_join(&table("b").map_values(|_, v| v + "!"), pair)
            .group_by(regroup)
            .count("s")
            .to("out"),
        "foreign_inner" => table("a").join_on("s", &table("b"), |_, v| Some(key_of(v.clone())), pair).to("out"),
        "foreign_left" => table("a").left_join_on("s", &table("b"), |_, v| Some(key_of(v.clone())), pair).to("out"),
        _ => {
            let (store, storing) = storing(builder, operator, numbers.size);
            stream("a").filter(|k, _| k.is_some()).process("p", &[store], Stored(storing, numbers)).to("out");
        }
    }
}

fn windows(input: &Stream<Text, Text>, operator: &str, Numbers { size, second, grace }: Numbers) {
    let windows = match operator.split('_').next() {
        Some("sliding") => Windows::sliding(size),
        Some("hopping") => Windows::hopping(size, second),
        _ => Windows::tumbling(size),
    };
    let grouped = input.group_by_key().windowed_by(windows.grace(grace));
    let grouped = if operator.ends_with("final") { grouped.final_results() } else { grouped };
    if operator.ends_with("reduce") {
        grouped.reduce("s", |sum, v| Some(pair(sum, v))).to("out");
    } else {
        grouped.aggregate("s", "0".to_owned(), |_, v, sum| pair(sum, v)).to("out");
    }
}

fn storing(builder: &Builder, operator: &str, retention: Duration) -> (Store, Storing) {
    fn both<S: Into<Store> + Copy>(store: S, wrap: fn(S) -> Storing) -> (Store, Storing) {
        (store.into(), wrap(store))
    }
    match operator {
        "key_value_store" => both(builder.key_value_store("s"), Storing::KeyValue),
        "window_store" => both(builder.window_store("s", retention), Storing::Window),
        "session_store" => both(builder.session_store("s", retention), Storing::Session),
        _ => both(builder.versioned_store("versions", retention), Storing::Versioned),
    }
}

struct Stored(Storing, Numbers);

impl Processor<Text, Text> for Stored {
    type Key = Text;
    type Value = Text;

    fn process(&self, context: &mut Context, Record { key, value, timestamp: time }: Record<Text, Text>) -> Result<()> {
        let (first, value) = ((time - self.1.second.as_millis() as i64).max(0), value.as_ref());
        let found: Vec<(Text, i64)> = match &self.0 {
            Storing::KeyValue(store) => {
                let old = store.get(context, &key)?;
                store.put(context, &key, value)?;
                vec![(old, time)]
            }
            Storing::Window(store) => {
                store.put(context, &key, time, value)?;
                let found = store.fetch(context, &key, first, time + self.1.grace.as_millis() as i64)?;
                found.into_iter().map(|(time, value)| (Some(value), time)).collect()
            }
            Storing::Session(store) => {
                store.put(context, &Session { key: key.clone(), start: first, end: time }, value)?;
                store
                    .find(context, &key, first, time)?
                    .into_iter()
                    .map(|(session, value)| (Some(value), session.end))
                    .collect()
            }
            Storing::Versioned(store) => {
                store.put(context, &key, value, time)?;
                let found = [store.get(context, &key, None)?, store.get(context, &key, Some(first))?];
                found.map(|it| it.map_or((None, 0), |(value, time)| (Some(value), time))).into()
            }
        };
        found.into_iter().try_for_each(|(value, time)| context.forward(Record::new(key.clone(), value, time)))
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(Schedule::StreamTime(self.1.size))
    }

    fn punctuate(&self, context: &mut Context, time: i64) -> Result<()> {
        let (Storing::KeyValue(store), [first, last]) = (&self.0, ["x", "y"].map(|it| Some(it.to_owned()))) else {
            return Ok(());
        };
        let found = store.range(context, (Some(&first), Some(&last)), usize::MAX)?;
        found.into_iter().try_for_each(|(key, value)| context.forward(Record::new(key, Some(value), time)))
    }
}
