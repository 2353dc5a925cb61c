//! The end of a topology: the records of a persistent query's topic, or the rows of a push query.

use std::sync::Arc;

use highwater_serdes::{Data, SerdeError, Topic};
use highwater_sql_expr::Value;
use highwater_sql_syntax::{Result, Type};
use highwater_streams_engine::{Processor, ProcessorContext, Record};

use super::{Assembly, Changes, Flow, Key, Row, parts_of};
use crate::observer::Stage;
use crate::plan::Sink;
use crate::records::Writer;
use crate::{Observer, Plan};

/// Where a push query's rows go, with their internal keys. It never leaves the process.
pub(crate) const RESULT_TOPIC: &str = "__push_query_result";
/// Has the rows of a table whose last step has no store.
pub(crate) const RESULT_STORE: &str = "result";

/// A key whose last `WINDOW` bytes do not count for its partition.
#[derive(Clone)]
struct Written<const WINDOW: usize>(Vec<u8>);

struct Encoder {
    writer: Writer,
    key: Vec<Type>,
    values: Vec<usize>,
    topic: String,
    step: usize,
    observer: Arc<Observer>,
}

impl Assembly {
    pub(super) fn sink(&self, plan: &Plan, flow: Flow, key: Vec<Type>) -> Result<()> {
        let (step, observer) = (plan.root.id + 1, Arc::clone(&self.observer));
        let Some(Sink { source, values, is_materialized }) = &plan.sink else {
            flow.changes(&key).peek(move |_, _| observer.count(step)).to(Topic::new(RESULT_TOPIC));
            return Ok(());
        };
        let flow = match flow {
            Flow::Table(table) if *is_materialized => Flow::Table(table.materialize(RESULT_STORE)),
            Flow::Changes(changes, _) if *is_materialized => Flow::Table(changes.to_table(RESULT_STORE)),
            other => other,
        };
        let (changes, writer) = (flow.changes(&key), Writer::new(source, &self.services.registry)?);
        let encoder = Encoder { writer, key, values: values.clone(), topic: source.topic.clone(), step, observer };
        match encoder.writer.window_bytes() {
            0 => write::<0>(&changes, encoder),
            8 => write::<8>(&changes, encoder),
            _ => write::<16>(&changes, encoder),
        }
        Ok(())
    }
}

fn write<const WINDOW: usize>(changes: &Changes, encoder: Encoder) {
    let topic = Topic::new(&encoder.topic);
    changes.process("sink", &[], encoder).map(|key, value| (key.map(Written::<WINDOW>), value)).to(topic);
}

impl Processor<Key, Option<Row>> for Encoder {
    type Key = Option<Vec<u8>>;
    type Value = Option<Vec<u8>>;

    fn process(
        &self,
        context: &mut ProcessorContext<'_, '_, Self::Key, Self::Value>,
        record: Record<Key, Option<Row>>,
    ) -> highwater_streams_engine::Result<()> {
        let take =
            |mut row: Row| self.values.iter().map(|at| std::mem::replace(&mut row.0[*at], Value::Null)).collect();
        let written = self.writer.write(parts_of(&record.key, &self.key), record.value.map(take), record.timestamp);
        let sent = written
            .map_err(Into::into)
            .and_then(|(key, value, timestamp)| context.forward(Record::new(key, value, timestamp)));
        match &sent {
            Ok(()) => self.observer.count(self.step),
            Err(error) => self.observer.report(self.step, Stage::Writing(self.topic.clone()), error),
        }
        sent
    }
}

impl<const WINDOW: usize> Data for Written<WINDOW> {
    const UNPARTITIONED_BYTES: usize = WINDOW;

    fn encode(&self, out: &mut Vec<u8>) -> std::result::Result<(), SerdeError> {
        self.0.encode(out)
    }

    fn decode(bytes: &[u8]) -> std::result::Result<Self, SerdeError> {
        Ok(Self(bytes.to_vec()))
    }
}
