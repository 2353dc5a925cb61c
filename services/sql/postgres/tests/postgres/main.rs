//! Scans and limits, on topics in memory. `tests/run sql-postgres` compares the language with PostgreSQL's.

#![allow(clippy::unwrap_used)]

mod functions;
mod limits;
mod names;
mod scans;

use std::sync::Arc;

use datafusion::arrow::util::display::array_value_to_string;
use highwater_sql_engine::{Discard, Platform as _, Sandbox, Session, Settings};
use highwater_sql_postgres::{Context, Cursor, Limits, Query, Result, parse};
use highwater_streams_engine::RawRecord;

struct Fixture {
    sandbox: Sandbox,
    limits: Limits,
}

impl Fixture {
    /// One with a source of JSON, whose topic `t` has two partitions.
    fn new(source: &str) -> Self {
        let limits = Limits { memory_bytes: 256 << 20, spill_bytes: 1 << 30, spill_folder: std::env::temp_dir() };
        let fixture = Self { sandbox: Sandbox::default(), limits };
        fixture.declare(&format!("CREATE {source} WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=2)"));
        fixture
    }

    fn declare(&self, text: &str) {
        let piece = highwater_sql_engine::Piece { text, line: 1 };
        Session::new(Settings::default()).execute(&self.sandbox, piece, &[], &mut Discard(None)).unwrap();
    }

    /// An empty key or value is null.
    fn produce(&self, partition: i32, timestamp: i64, key: &str, value: &str) {
        let bytes = |text: &str| (!text.is_empty()).then(|| text.to_owned().into());
        let record = RawRecord { timestamp, key: bytes(key), value: bytes(value), ..RawRecord::default() };
        self.sandbox.produce("t", vec![(partition, record)]).unwrap();
    }

    fn context(&self) -> Context {
        let copy = self.sandbox.copier();
        Context {
            caller: Arc::new(move || Box::new(copy())),
            user: "analyst".to_owned(),
            process_id: None,
            settings: Arc::default(),
            limits: self.limits.clone(),
            view: None,
        }
    }

    fn open_with(&self, context: &Context, text: &str) -> Result<Cursor> {
        Query::plan(context, &self.sandbox, parse(text)?.remove(0), &[])?.execute(Vec::new())
    }

    fn open(&self, text: &str) -> Result<Cursor> {
        self.open_with(&self.context(), text)
    }

    fn run(&self, text: &str) -> Result<String> {
        rows_of(&mut self.open(text)?)
    }

    /// The notices of a query that succeeds, one on each line.
    fn notices(&self, text: &str) -> String {
        let mut cursor = self.open(text).unwrap();
        rows_of(&mut cursor).unwrap();
        cursor.take_notices().join("\n")
    }

    #[track_caller]
    fn check(&self, text: &str, expected: &str) {
        assert_eq!(self.run(text).as_deref(), Ok(expected), "{text}");
    }
}

/// The rows with `;` between them, and `|` between their values.
fn rows_of(cursor: &mut Cursor) -> Result<String> {
    let mut rows = Vec::new();
    while let Some(batch) = cursor.next(&mut |_, _| Ok(()))? {
        for index in 0..batch.num_rows() {
            let values = batch.columns().iter().map(|column| array_value_to_string(column, index).unwrap());
            rows.push(values.collect::<Vec<_>>().join("|"));
        }
    }
    Ok(rows.join(";"))
}
