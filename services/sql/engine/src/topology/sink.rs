//! The end of a topology: the records of a persistent query's topic, or the rows of a push query.

use highwater_serdes::{Data, SerdeError, Topic};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Result, Type, fail};
use highwater_streams_engine::{Processor, ProcessorContext, Record};

use super::{Assembly, Changes, Flow, Key, Row, parts_of};
use crate::observer::{Stage, StepObserver};
use crate::plan::Sink;
use crate::records::Writer;
use crate::selection::Selection;

/// Where a push query's rows go, with their internal keys. It never leaves the process.
pub(crate) const RESULT_TOPIC: &str = "__push_query_result";
/// The store that materializes a result table whose last step has no store of its own.
pub(crate) const RESULT_STORE: &str = "result";

/// A key whose last `WINDOW` bytes do not count for its partition.
#[derive(Clone)]
struct Written<const WINDOW: usize>(Vec<u8>);

struct Encoder {
    writer: Writer,
    key: Vec<Type>,
    /// The columns of a row that go into the record's value.
    values: Selection,
    topic: String,
    observer: StepObserver,
    /// Whether a row that cannot be written is deleted from the sink if the user skips it, so that its update still
    /// takes effect on state.
    deletes_unwritable: bool,
}

/// An [`Encoder`] as an operator, whose keys are [`Written`].
struct Encoding<const WINDOW: usize>(Encoder);

impl Assembly<'_> {
    pub(super) fn sink(&self, flow: Flow) -> Result<()> {
        let observer = self.observer.of_step(self.plan.root.id + 1);
        let key = self.plan.root.key_types();
        let key_encoding = self.plan.layout.key_encoding;
        let Some(Sink { source, values, is_materialized }) = &self.plan.sink else {
            flow.into_changes(&key, key_encoding).peek(move |_, _| observer.count()).to(Topic::new(RESULT_TOPIC));
            return Ok(());
        };

        let flow = match flow {
            Flow::Table(table) if *is_materialized => Flow::Table(table.materialize(RESULT_STORE)),
            Flow::Changes(changes, _) if *is_materialized => Flow::Table(changes.to_table(RESULT_STORE)),
            other => other,
        };
        let changes = flow.into_changes(&key, key_encoding);

        // A sink that Streams created again would lack its configuration and its rows.
        self.builder.require_outputs();
        if source.kind == SourceKind::Table {
            self.builder.require_same_output(&source.topic);
        }
        let writer = Writer::new(source, &self.services.registry)?;
        let Some(values) = Selection::new(values) else { fail!("the plan writes a column twice") };
        let deletes_unwritable = self.plan.root.has_retractions();
        let encoder = Encoder { writer, key, values, topic: source.topic.clone(), observer, deletes_unwritable };
        // A key ends in 8 bytes for a time window and 16 for a session. Streams takes that length from the key's type.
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
    changes.process("sink", &[], Encoding::<WINDOW>(encoder)).to(topic);
}

impl<const WINDOW: usize> Processor<Key, Option<Row>> for Encoding<WINDOW> {
    type Key = Option<Written<WINDOW>>;
    type Value = Option<Vec<u8>>;

    fn process(
        &self,
        context: &mut ProcessorContext<'_, '_, Self::Key, Self::Value>,
        record: Record<Key, Option<Row>>,
    ) -> highwater_streams_engine::Result<()> {
        if !self.0.deletes_unwritable || record.value.is_none() {
            return self.write(context, record);
        }

        let deletion = Record::new(record.key.clone(), None, record.timestamp);
        self.write(context, record).or_else(|error| {
            context.skip_result(error)?;
            self.write(context, deletion)
        })
    }
}

impl<const WINDOW: usize> Encoding<WINDOW> {
    fn write(
        &self,
        context: &mut ProcessorContext<'_, '_, Option<Written<WINDOW>>, Option<Vec<u8>>>,
        record: Record<Key, Option<Row>>,
    ) -> highwater_streams_engine::Result<()> {
        let Self(encoder) = self;
        let key = if encoder.key.is_empty() { Vec::new() } else { parts_of(&record.key, &encoder.key) };
        let mut values = record.value.map(|row| row.0);
        if let Some(values) = &mut values {
            encoder.values.apply(values);
        }

        let (key, value, timestamp) = encoder.writer.write(key, values, record.timestamp).map_err(|error| {
            encoder.observer.report(Stage::Writing(encoder.topic.clone(), error.part), &error);
            SerdeError::from(error)
        })?;

        // A record without a key is not the row for NULL.
        let key = key.filter(|_| record.key.is_some());
        let sent = context.forward(Record::new(key.map(Written), value, timestamp));
        match &sent {
            Ok(()) => encoder.observer.count(),
            Err(error) => encoder.observer.report(Stage::Writing(encoder.topic.clone(), None), error),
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
