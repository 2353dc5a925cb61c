//! Operators that must write the same records as in the test driver, wherever a task was interrupted.
//!
//! Their input has late records, and their values depend on the order of processing.

use highwater_streams_engine::{
    Builder, Error, JoinWindow, KeyValueStore, Processor, ProcessorContext, Record, Result, Schedule, Sessions, Stream,
    Windows,
};
use highwater_streams_sim::internal::Comparison;

use super::{ms, reference};
use crate::job::Replay;

type Text = Option<String>;

/// Adds the operators, and returns their outputs.
pub(super) fn define(
    replay: Replay,
    builder: &Builder,
    input: &Stream<String, Text>,
) -> [(&'static str, Comparison); 2] {
    match replay {
        Replay::Windows => {
            windows(input);
            [("sliding", Comparison::Records), ("sessions", Comparison::Records)]
        }
        Replay::Joins => {
            joins(builder, input);
            [("enriched", Comparison::Records), ("outer", Comparison::Records)]
        }
        Replay::Processors => {
            processors(builder);
            [("batches", Comparison::Records), ("reasons", Comparison::Table)]
        }
    }
}

fn windows(input: &Stream<String, Text>) {
    let grouped = input.group_by_key();
    grouped.windowed_by(Windows::sliding(ms(60)).grace(ms(40))).count("sliding").to("sliding");
    grouped.sessions(Sessions::with_gap(ms(50)).grace(ms(30))).count("sessions").to("sessions");
}

fn joins(builder: &Builder, left: &Stream<String, Text>) {
    let table = builder.table::<String, String>("t");
    left.left_join_table("enrich", &table, |text, row| format!("{text:?} {row:?}")).to("enriched");

    let right = builder.stream::<String, Text>("b");
    let window = JoinWindow::within(ms(60)).grace(ms(40));
    left.outer_join("outer", &right, window, |left, right| format!("{left:?} {right:?}")).to("outer");
}

fn processors(builder: &Builder) {
    let versions = builder.versioned_table::<String, String>("t", ms(100));
    let global = builder.global_table::<String, String>("u");
    let store = builder.key_value_store("batches");
    builder
        .stream::<String, Text>("b")
        .left_join_table("versions", &versions, |text, row| format!("{} {row:?}", text.unwrap_or_default()))
        .left_join_global(&global, |_, text| reference(text), |text, row| Some(format!("{text} {row:?}")))
        .process("batching", &[store.into()], Batching(store))
        .to("batches");

    let reasons = builder.dropped().group_by(|(), dropped| format!("{} {:?}", dropped.operator, dropped.reason));
    reasons.count("reasons").to("reasons");
}

/// Collects each key's values, fails on some after it has stored them, and emits and deletes them by stream time.
struct Batching(KeyValueStore<String, i64>);

impl Processor<String, Text> for Batching {
    type Key = String;
    type Value = i64;

    fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, Text>) -> Result<()> {
        let sum = digest(self.0.get(context, &record.key)?.unwrap_or(0), &record.value);
        self.0.put(context, &record.key, Some(&sum))?;
        if sum % 7 == 0 { Err(Error::record("it is a multiple of seven")) } else { Ok(()) }
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(Schedule::StreamTime(ms(120)))
    }

    fn punctuate(&self, context: &mut ProcessorContext<String, i64>, time: i64) -> Result<()> {
        for (key, sum) in self.0.range(context, (None, None), usize::MAX)? {
            self.0.put(context, &key, None)?;
            context.forward(Record::new(key, sum, time))?;
        }
        Ok(())
    }
}

/// A short value that depends on every text and on their order.
fn digest(so_far: i64, text: &Text) -> i64 {
    text.iter().flat_map(|text| text.bytes()).fold(so_far + 1, |sum, byte| (sum * 31 + i64::from(byte)) % 1_000_000_007)
}
