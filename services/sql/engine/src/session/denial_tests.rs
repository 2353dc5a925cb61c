//! Every kind of statement runs with exactly the permissions that it needs, and then without each of them.

mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use highwater_client_machine::Position;
use highwater_formats::ParsedSchema;
use highwater_formats::framing::SchemaRef;
use highwater_serdes::SerdeError;
use highwater_sql_syntax::ast::{Assert, Asserted, Connector, Control, Explained, Statement};
use highwater_sql_syntax::{Error, Result, fail, split};
use highwater_streams_engine::{Query, RawRecord, Rows};
use serde_json::Value;

use crate::fixture::Fixture;
use crate::repairs::NOTICES_TOPIC;
use crate::{
    Access, Authority, Catalog, Change, Discard, Feed, LogEntry, NewTopic, Owner, Platform, QueryState, QueryStatus,
    Registry, Sandbox, Services, Session, Settings, TopicInfo,
};

/// `S` has the schema 1, and `HIDDEN` the schema 2.
const SETUP: &str = "
    CREATE STREAM s (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1); INSERT INTO s VALUES (1);
    CREATE STREAM hidden (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1); INSERT INTO hidden VALUES (1);
    CREATE STREAM spare (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1);
    CREATE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s;
    CREATE TABLE t WITH (VALUE_FORMAT='JSON') AS SELECT n, COUNT(*) c FROM s GROUP BY n;
    PAUSE CSAS_COPY_4;
    CREATE TYPE money AS INT;";

/// A test that runs statements with their permissions, by kind. It does not compile while a kind has no statement.
macro_rules! cases {
    ($($kind:pat => { $($text:literal: $needs:literal,)+ })+) => {
        #[test]
        fn a_denied_statement_changes_nothing() {
            let kind_of = |statement: Statement| match statement {
                $($kind => stringify!($kind),)+
            };
            $($(
                assert_eq!(kind_of(highwater_sql_syntax::parse($text).unwrap()), stringify!($kind));
                check($text, $needs);
            )+)+
        }
    };
}

cases! {
    Statement::Query(_) => {
        "SELECT * FROM s": "Read S, Schema 1",
        "SELECT * FROM s EMIT CHANGES": "Read S",
        "SELECT c FROM t WHERE n = 1": "Read T",
    }
    Statement::Create(_) => {
        "CREATE STREAM x (n INT) WITH (VALUE_FORMAT='AVRO', PARTITIONS=1)": "Read X, Create X",
        "CREATE STREAM x WITH (KAFKA_TOPIC='S', VALUE_FORMAT='AVRO')": "Read S, Subject S-value, Schema 1",
        "CREATE STREAM x WITH (KAFKA_TOPIC='S', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=2)": "Read S, Schema 2",
        "CREATE STREAM x (n INT) WITH (KAFKA_TOPIC='S', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=2)": "Read S, Schema 2",
        "CREATE OR REPLACE STREAM spare (n INT, m INT) WITH (VALUE_FORMAT='AVRO')": "Read SPARE",
        "CREATE STREAM x AS SELECT * FROM s": "Read S, Create X, Write X, Register X-value",
        "CREATE STREAM x WITH (FORMAT='AVRO', VALUE_SCHEMA_ID=2) AS SELECT n + 1 k, n FROM s PARTITION BY n + 1":
            "Read S, Create X, Write X, Register X-key, Schema 2",
        "CREATE STREAM x WITH (FORMAT='JSON') AS SELECT s.n, c FROM s JOIN t ON s.n = t.n":
            "Read S, Read T, Create X, Write X",
        "CREATE OR REPLACE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s": "Read S, Read COPY, Write COPY",
    }
    Statement::InsertValues { .. } => { "INSERT INTO spare VALUES (1)": "Write SPARE, Register SPARE-value", }
    Statement::InsertSelect { .. } => {
        "INSERT INTO spare SELECT * FROM s": "Read S, Write SPARE, Register SPARE-value",
    }
    Statement::Alter { .. } => { "ALTER STREAM spare ADD COLUMN m INT": "Read SPARE", }
    Statement::Transfer { .. } => { "ALTER TYPE money OWNER TO 'bob'": "owners", }
    Statement::Drop { .. } => {
        "DROP STREAM hidden": "Read HIDDEN",
        "DROP STREAM hidden DELETE TOPIC": "Read HIDDEN, Delete HIDDEN",
        "DROP TABLE t DELETE TOPIC": "Write T, Delete T",
    }
    Statement::CreateType { .. } => { "CREATE TYPE name AS STRING": "", }
    Statement::DropType { .. } => { "DROP TYPE money": "", }
    Statement::Control(Control::Terminate, _) => { "TERMINATE ALL": "Write COPY, Write T", }
    Statement::Control(Control::Pause, _) => { "PAUSE ALL": "Write COPY, Write T", }
    Statement::Control(Control::Resume, _) => {
        "RESUME CSAS_COPY_4": "Read S, Write COPY",
        "RESUME ALL": "Read S, Write COPY, Write T",
    }
    Statement::Handle(..) => {
        "ALTER QUERY CTAS_T_5 ON ERROR SKIP": "Write T",
        "ALTER QUERY CTAS_T_5 SKIP RECORD 'S' PARTITION 0 OFFSET 1": "Write T",
    }
    Statement::Show(_) => { "SHOW QUERIES": "", }
    Statement::Describe(_) => { "DESCRIBE s": "", }
    Statement::DescribeAll(_) => { "DESCRIBE STREAMS": "", }
    Statement::DescribeFunction(_) => { "DESCRIBE FUNCTION abs": "", }
    Statement::Explain { target: Explained::Running(_), .. } => { "EXPLAIN CTAS_T_5": "", }
    Statement::Explain { target: Explained::Statement(_), .. } => {
        "EXPLAIN ANALYZE CREATE STREAM x AS SELECT * FROM copy": "Read COPY",
    }
    Statement::Print { .. } => { "PRINT 'S' FROM BEGINNING": "Read S", }
    Statement::Set(..) => { "SET 'auto.offset.reset' = 'earliest'": "", }
    Statement::Define(..) => { "DEFINE a = 'b'": "", }
    Statement::Connector(Connector::Create { .. }) => { "CREATE SINK CONNECTOR c WITH (topics='S')": "Connect POST", }
    Statement::Connector(Connector::Drop { .. }) => { "DROP CONNECTOR IF EXISTS c": "Connect DELETE", }
    Statement::Connector(Connector::Describe(_)) => { "DESCRIBE CONNECTOR c": "Connect GET", }
    Statement::Connector(Connector::List(_)) => { "SHOW CONNECTORS": "Connect GET", }
    Statement::Assert(Assert { object: Asserted::Topic(..), .. }) => { "ASSERT TOPIC 'S'": "", }
    Statement::Assert(Assert { object: Asserted::Schema { .. }, .. }) => {
        "ASSERT SCHEMA SUBJECT 'HIDDEN-value' ID 2": "Subject HIDDEN-value",
        "ASSERT SCHEMA ID 2": "Schema 2",
    }
    Statement::RunScript(_) => { "RUN SCRIPT 'a.sql'": "a shell", }
}

/// A sandbox whose brokers, registry and Connect each enforce a caller's permissions.
struct Guarded {
    sandbox: Sandbox,
    guard: Arc<Guard>,
    services: Services,
    /// Set if the brokers identify it.
    caller: Option<Owner>,
    /// If set, the state of all queries.
    state: Option<QueryState>,
}

struct Guard {
    permissions: BTreeSet<&'static str>,
    /// All that has been changed.
    effects: Mutex<Vec<String>>,
    registry: Arc<dyn Registry>,
}

#[test]
fn a_stream_of_inserts_is_denied_before_its_first_row() {
    let platform = Guarded::new(["Register SPARE-value"].into());
    let error = Session::new(Settings::default()).inserter(&platform, "spare").err().unwrap();
    assert_eq!(error.message, "denied: Write SPARE");
}

#[test]
fn a_shell_reads_a_captured_table_only_with_its_repairs_or_on_request() {
    let declare = "CREATE TABLE c (id INT PRIMARY KEY, n INT) WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=1";
    for (permission, properties, is_read) in
        [("Read __connect-repairs", "", true), ("", ", DELETE_STALE_ROWS=false", true), ("", "", false)]
    {
        let platform = Guarded::new(["Create C", "Read C", permission].into());
        platform.execute(&format!("{declare}{properties});")).unwrap();
        for query in ["SELECT * FROM c;", "SELECT * FROM c EMIT CHANGES;"] {
            assert_eq!(platform.execute(query).is_ok(), is_read, "{query} with {permission}{properties}");
        }
    }
}

fn check(text: &str, needs: &'static str) {
    let needs: BTreeSet<_> = needs.split_terminator(", ").collect();
    let is_available = !needs.contains("a shell") && !needs.contains("owners");
    let outcome = Guarded::new(needs.clone()).execute(text);
    assert_eq!(outcome.is_ok(), is_available, "{text}: {outcome:?}");

    for missing in &needs {
        let platform = Guarded::new(&needs - &BTreeSet::from([*missing]));
        let error = platform.execute(text).expect_err(&format!("{text} needs {missing}"));
        assert!(error.message.contains(missing) || !is_available, "{text} without {missing}: {error}");

        let effects = platform.guard.effects.lock().unwrap();
        assert!(effects.is_empty(), "{text} without {missing} has the effects {effects:?}");
    }
}

impl Guarded {
    fn new(permissions: BTreeSet<&'static str>) -> Self {
        let mut fixture = Fixture::default();
        fixture.run(SETUP);

        let Services { environment, registry, repairs } = fixture.sandbox.services().clone();
        let guard = Arc::new(Guard { permissions, effects: Mutex::default(), registry });
        Self {
            sandbox: fixture.sandbox,
            services: Services { environment, registry: guard.clone(), repairs },
            guard,
            caller: None,
            state: None,
        }
    }

    fn execute(&self, text: &str) -> Result<()> {
        Session::new(Settings::default()).execute(self, split(text)?[0], &[], &mut Discard(None)).map(drop)
    }
}

impl Guard {
    fn require(&self, operation: &str, resource: &str) -> Result<()> {
        if !self.permissions.contains(format!("{operation} {resource}").as_str()) {
            fail!("denied: {operation} {resource}");
        }
        Ok(())
    }

    fn change(&self, operation: &str, resource: &str) -> Result<()> {
        self.require(operation, resource)?;
        self.record(format!("{operation} {resource}"));
        Ok(())
    }

    fn record(&self, effect: String) {
        self.effects.lock().unwrap().push(effect);
    }
}

impl Registry for Guard {
    fn schema(&self, schema: SchemaRef, subject: &str) -> Result<ParsedSchema, SerdeError> {
        let SchemaRef::Id(id) = schema else { unreachable!("a sandbox has only ids") };
        self.require("Schema", &id.to_string()).map_err(SerdeError::transient)?;
        self.registry.schema(schema, subject)
    }

    fn latest(&self, subject: &str) -> Result<Option<i32>, SerdeError> {
        self.require("Subject", subject).map_err(SerdeError::transient)?;
        self.registry.latest(subject)
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, SerdeError> {
        self.change("Register", subject).map_err(SerdeError::transient)?;
        self.registry.register(subject, schema)
    }

    fn ids(&self, subject: &str) -> Result<Vec<i32>, SerdeError> {
        self.require("Subject", subject).map_err(SerdeError::transient)?;
        self.registry.ids(subject)
    }

    fn delete(&self, subject: &str) -> Result<(), SerdeError> {
        self.record(format!("Delete {subject}"));
        self.registry.delete(subject)
    }
}

impl Platform for Guarded {
    fn services(&self) -> &Services {
        &self.services
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.sandbox.catalog()
    }

    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool> {
        self.guard.record(format!("{changes:?}"));
        self.sandbox.submit(sequence, changes)
    }

    fn status(&self, query: &str) -> QueryStatus {
        let status = self.sandbox.status(query);
        QueryStatus { state: self.state.clone().unwrap_or(status.state), ..status }
    }

    fn look_up(&self, query: &str, lookup: &Query) -> Result<Rows> {
        self.guard.require("Read", &self.catalog().queries[query].sink)?;
        self.sandbox.look_up(query, lookup)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        for entry in entries {
            self.guard.record(entry.message);
        }
    }

    fn authority(&self) -> Option<&dyn Authority> {
        if self.caller.is_some() { Some(self) } else { None }
    }

    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
        if only == Some(NOTICES_TOPIC) {
            self.guard.require("Read", NOTICES_TOPIC).map_err(|error| Error::denied(error.message))?;
        }
        self.sandbox.topics(only)
    }

    fn topic_id(&self, _: &str) -> Result<u128> {
        Ok(0)
    }

    fn validate_topic(&self, topic: &NewTopic) -> Result<()> {
        self.guard.require("Create", &topic.name)
    }

    fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        self.guard.change("Create", &topic.name)?;
        self.sandbox.create_topic(topic)
    }

    fn delete_topic(&self, name: &str) -> Result<()> {
        self.guard.change("Delete", name)?;
        self.sandbox.delete_topic(name)
    }

    fn authorize(&self, topic: &str, access: Access) -> Result<()> {
        self.guard.require(&format!("{access:?}"), topic)
    }

    fn produce(&self, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()> {
        self.guard.change("Write", topic)?;
        self.sandbox.produce(topic, records)
    }

    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>> {
        self.sandbox.offsets(topic, partitions, at)
    }

    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>> {
        for (topic, ..) in starts {
            self.guard.require("Read", topic)?;
        }
        self.sandbox.consume(starts)
    }

    fn call_connect(&self, method: &str, _: &str, _: Option<&Value>) -> Result<(u16, Value)> {
        Ok(match self.guard.change("Connect", method) {
            Ok(()) => (200, Value::Null),
            Err(error) => (403, serde_json::json!({"message": error.message})),
        })
    }

    fn sleep(&self, _: u64) {}
}
