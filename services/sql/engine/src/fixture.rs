//! A session in a [`Sandbox`], for unit tests.

use highwater_sql_expr::Value;
use highwater_sql_expr::value::Text;
use highwater_sql_syntax::{Result, Type, split};
use highwater_streams_engine::RawRecord;

use crate::{
    NewTopic, Outcome, Output, PersistentQuery, Platform as _, QueryStatus, Sandbox, Session, Settings, Venue,
};

pub(crate) struct Fixture {
    pub sandbox: Sandbox,
    pub session: Session,
}

/// Rows as texts, with `|` between their columns.
#[derive(Default)]
pub(crate) struct Rows {
    types: Vec<Type>,
    pub rows: Vec<String>,
}

impl Fixture {
    pub fn at(venue: Venue) -> Self {
        let mut session = Session::new(Settings { venue, ..Settings::default() });
        session.set("auto.offset.reset", Some("earliest")).unwrap();
        Self { sandbox: Sandbox::default(), session }
    }

    /// Runs a script, and returns the response to its last statement.
    pub fn run(&mut self, script: &str) -> serde_json::Value {
        let mut last = serde_json::Value::Null;
        for piece in split(script).unwrap() {
            let outcome = self.session.execute(&self.sandbox, piece, &[], &mut Rows::default());
            if let Outcome::Entity(entity) = outcome.unwrap() {
                last = entity.0;
            }
        }
        last
    }

    pub fn try_rows(&mut self, query: &str) -> Result<Vec<String>, String> {
        let mut output = Rows::default();
        self.session
            .execute(&self.sandbox, split(query).unwrap()[0], &[], &mut output)
            .map_err(|error| error.message)?;
        Ok(output.rows)
    }

    pub fn rows(&mut self, query: &str) -> Vec<String> {
        self.try_rows(query).unwrap()
    }

    pub fn query_of(&self, sink: &str) -> PersistentQuery {
        PersistentQuery::clone(self.sandbox.catalog().creating_query(sink).unwrap())
    }

    pub fn status_of(&self, sink: &str) -> QueryStatus {
        self.sandbox.status(&self.query_of(sink).id)
    }

    /// Whether the query of a sink has stopped.
    pub fn has_stopped(&self, sink: &str) -> bool {
        matches!(self.status_of(sink).state, crate::QueryState::Failed(_))
    }

    pub fn produce(&self, topic: &str, partition: i32, key: Option<&str>, value: Option<&[u8]>) {
        let key = key.map(|key| key.to_owned().into());
        let value = value.map(|value| value.to_vec().into());
        self.sandbox.produce(topic, vec![(partition, RawRecord { key, value, ..RawRecord::default() })]).unwrap();
    }

    /// Creates the topic with one partition, unless it exists.
    pub fn produce_values(&self, topic: &str, values: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        let new = NewTopic { name: topic.to_owned(), partitions: 1, replicas: None, configs: Vec::new() };
        self.sandbox.create_topic(&new).unwrap();
        for value in values {
            self.produce(topic, 0, None, Some(value.as_ref()));
        }
    }
}

impl Default for Fixture {
    fn default() -> Self {
        Self::at(Venue::Interactive)
    }
}

impl Output for Rows {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.types = columns.iter().map(|(_, ty)| ty.clone()).collect();
        Ok(())
    }

    fn row(&mut self, row: &[Value], _: bool) -> Result<()> {
        let texts: Vec<_> = row.iter().zip(&self.types).map(|(value, ty)| Text(value, ty).to_string()).collect();
        self.rows.push(texts.join("|"));
        Ok(())
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }

    fn warn(&mut self, _: &str) {}
}
