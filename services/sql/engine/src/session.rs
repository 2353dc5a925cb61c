//! Executes the statements of one client, with its properties and variables.
//!
//! Invariant: a statement checks all permissions before its first effect, so one that is denied changes nothing.

mod assert;
mod audit;
mod authorizer;
mod connectors;
mod context;
mod declare;
mod define;
#[cfg(test)]
mod denial_tests;
mod describe;
mod encryption_rules;
mod explain;
mod handling;
mod insert;
mod persistent;
mod print;
mod queries_file;
mod replace;
#[cfg(test)]
mod tests;
mod transfer;

use std::collections::BTreeMap;

use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::{Explained, Query, Statement};
use highwater_sql_syntax::{Error, ErrorKind, Piece, Result, Type, fail, parse, substitute};

pub use self::audit::Action;
use self::connectors::ConnectClient;
use self::context::StatementContext;
use self::describe::Describer;
use self::explain::Explainer;
pub use self::insert::Inserter;
use crate::batch;
use crate::partitioning::REPARTITION_PROPERTY;
use crate::planner::{Mode, Planner};
use crate::push::{self, Extent};
use crate::{
    Columns, ERROR_KEYS, Entity, ErrorHandling, FAIL_ON_UNREADABLE, FAIL_ON_UNWRITABLE, ON_ERROR, Output, Platform,
};

/// A key of Streams that push queries take from the server too.
pub const TIME_AHEAD_KEY: &str = "stream.time.ahead.max.ms";

/// The properties that a session may set. Streams gets them for the persistent queries that it creates.
pub const PROPERTIES: [&str; 17] = [
    "auto.offset.reset",
    "commit.interval.ms",
    "max.task.idle.ms",
    "num.standby.replicas",
    "partition.idle.ms",
    IDLE_PROPERTY,
    REPARTITION_PROPERTY,
    CAPTURED_ROWS_PROPERTY,
    OLD_ROWS_PROPERTY,
    LIST_LIMIT_PROPERTY,
    SET_LIMIT_PROPERTY,
    COMBINE_PROPERTY,
    COALESCE_PROPERTY,
    TTL_PROPERTY,
    ON_ERROR,
    FAIL_ON_UNREADABLE,
    FAIL_ON_UNWRITABLE,
];
/// For how much event time a new query keeps the idle partitions of `OVER`, and the windows that it reads.
const TTL_PROPERTY: &str = "highwater.state.ttl.ms";
/// After how many values `COLLECT_LIST` and `COLLECT_SET` ignore further ones, as in ksqlDB.
const LIST_LIMIT_PROPERTY: &str = "ksql.functions.collect_list.limit";
const SET_LIMIT_PROPERTY: &str = "ksql.functions.collect_set.limit";
/// Whether a new query combines the rows for its final results.
const COMBINE_PROPERTY: &str = "highwater.combine.rows";
/// Whether a new query stores the rows of the tables on Debezium's topics.
const CAPTURED_ROWS_PROPERTY: &str = "highwater.debezium.keep.rows";
/// Whether a table may get another query although the old one's rows stay.
const OLD_ROWS_PROPERTY: &str = "highwater.replace.keep.rows";
/// Whether a query's aggregations emit only the last update of a key before each commit.
const COALESCE_PROPERTY: &str = "highwater.coalesce.updates";
/// After how long without a record the windows of a persistent query close by the wall clock.
pub const IDLE_PROPERTY: &str = "highwater.idle.advance.ms";
const HEADLESS: &str = "this server is headless, so only its queries file can change anything";
const VARIABLES_MAX: usize = 1000;

/// The value of `$1`, `$2` and so on. A string also stands for whatever it spells, as a literal does.
pub type Parameter = (Value, Type);

/// A client's state between statements.
#[derive(Clone)]
pub struct Session {
    settings: Settings,
    properties: BTreeMap<String, String>,
    variables: BTreeMap<String, String>,
}

/// What the operator has decided for all sessions.
#[derive(Clone)]
pub struct Settings {
    /// The memory limit of one plain SELECT or push query.
    pub memory_bytes: usize,
    /// Which statements there can be.
    pub venue: Venue,
    /// What `SHOW PROPERTIES` lists. It has no secret.
    pub properties: BTreeMap<String, String>,
}

/// Where a session runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Venue {
    /// On a server that takes all statements.
    Interactive,
    /// In the file of a headless server, which runs at each start. The ids of its queries do not depend on their
    /// positions.
    QueriesFile,
    /// On a headless server, where nothing can be changed.
    Headless,
    /// In a shell without a server, which has no persistent queries.
    Shell,
}

/// The end of a statement.
#[derive(Debug)]
pub enum Outcome {
    /// A query has sent its rows. True if a push query has reached its limit.
    Rows(bool),
    /// What any other statement returns.
    Entity(Entity),
}

/// Drops the rows of a query, and passes its progress on.
pub struct Discard<'a>(pub Option<&'a mut dyn Output>);

impl Default for Settings {
    fn default() -> Self {
        Self { memory_bytes: 256 << 20, venue: Venue::Interactive, properties: BTreeMap::new() }
    }
}

impl Session {
    /// One without properties and variables.
    pub fn new(settings: Settings) -> Self {
        Self { settings, properties: BTreeMap::new(), variables: BTreeMap::new() }
    }

    /// The properties and the variables that it has set.
    pub fn state(&self) -> [&BTreeMap<String, String>; 2] {
        [&self.properties, &self.variables]
    }

    /// Sets or unsets a property. Returns false for one that has no effect here.
    ///
    /// # Errors
    /// The value is invalid, or the key has been removed.
    pub fn set(&mut self, key: &str, value: Option<&str>) -> Result<bool> {
        highwater_keys::reject_removed(key).map_err(Error::new)?;

        let Some(key) = PROPERTIES.into_iter().find(|known| *known == key.trim_start_matches("ksql.streams.")) else {
            return Ok(false);
        };
        let Some(value) = value.map(|value| value.trim().to_lowercase()) else {
            self.properties.remove(key);
            return Ok(true);
        };

        check_property(key, &value)?;
        self.properties.insert(key.to_owned(), value);
        Ok(true)
    }

    /// Defines or undefines a variable.
    ///
    /// # Errors
    /// There are too many.
    pub fn define(&mut self, name: &str, value: Option<String>) -> Result<()> {
        let name = name.to_uppercase();
        match value {
            Some(_) if self.variables.len() >= VARIABLES_MAX && !self.variables.contains_key(&name) => {
                fail!("a session has at most {VARIABLES_MAX} variables")
            }
            Some(value) => self.variables.insert(name, value),
            None => self.variables.remove(&name),
        };
        Ok(())
    }

    /// A statement with its variables replaced.
    ///
    /// # Errors
    /// It is malformed. The message shows the place.
    pub fn parse(&self, piece: Piece<'_>) -> Result<(String, Statement)> {
        let text = substitute(piece.text, &self.variables)?;
        let statement = parse(&text).map_err(|error| error.rendered(&text, piece.line))?;
        Ok((text, statement))
    }

    /// Executes a statement.
    ///
    /// # Errors
    /// It fails. The message shows the place, if it has one.
    pub fn execute(
        &mut self,
        platform: &dyn Platform,
        piece: Piece<'_>,
        parameters: &[Parameter],
        output: &mut dyn Output,
    ) -> Result<Outcome> {
        let (text, statement) = self.parse(piece)?;
        let change = audit::begin(platform, &statement);

        let outcome = match &statement {
            Statement::Set(key, value) => self.set(key, value.as_deref()).map(|has_effect| {
                let message = if has_effect { String::new() } else { format!("{key} has no effect in Highwater") };
                Outcome::Entity(Entity::notice(message))
            }),
            Statement::Define(name, value) => {
                self.define(&name.text, value.clone()).map(|()| Outcome::Entity(Entity::notice("")))
            }
            _ => {
                let catalog = platform.catalog();
                let context = StatementContext {
                    session: self,
                    platform,
                    catalog: &catalog,
                    text: &text,
                    parameters,
                    file_layout: None,
                };
                dispatch(context, &statement, output).map_err(with_advice_to_skip)
            }
        };

        match &outcome {
            Ok(Outcome::Entity(entity)) if entity.is_notice() => {}
            outcome => audit::record(platform, &statement, outcome.as_ref().err()),
        }
        if let Some(id) = change {
            platform.end_change(id);
        }

        match outcome {
            Ok(Outcome::Entity(entity)) => Ok(Outcome::Entity(entity.of_statement(&text))),
            other => other.map_err(|error| error.rendered(&text, piece.line)),
        }
    }

    /// The columns of a query, without running it. Other statements have none.
    ///
    /// # Errors
    /// As for [`execute`](Self::execute).
    pub fn columns(
        &self,
        platform: &dyn Platform,
        piece: Piece<'_>,
        parameters: &[Parameter],
    ) -> Result<Option<Columns>> {
        let (text, statement) = self.parse(piece)?;
        let catalog = platform.catalog();
        let planner = |mode| Planner::new(platform, &catalog, parameters, mode);

        let columns = match &statement {
            Statement::Query(query) if query.emit.is_some() => {
                planner(Mode::Push).streaming(query).map(|planned| planned.plan.columns)
            }
            Statement::Query(query) => planner(Mode::Batch).batch(query).map(|plan| plan.columns),
            Statement::Print { .. } => Ok(print::columns()),
            _ => return Ok(None),
        };
        audit::record(platform, &statement, columns.as_ref().err());
        columns.map(Some).map_err(|error| error.rendered(&text, piece.line))
    }

    pub(crate) fn property(&self, key: &str) -> Option<&String> {
        let of_server = &self.settings.properties;
        self.properties.get(key).or(of_server.get(&format!("ksql.streams.{key}"))).or(of_server.get(key))
    }

    /// The value that a new query keeps. It follows the server's handling of errors, which can change.
    fn stored_property(&self, key: &str) -> Option<&String> {
        if ERROR_KEYS.contains(&key) { self.properties.get(key) } else { self.property(key) }
    }

    fn flag(&self, property: &str) -> Option<bool> {
        self.property(property)?.parse().ok()
    }

    /// What its plain SELECTs and push queries do with a record that fails.
    pub(crate) fn error_handling(&self) -> Result<ErrorHandling> {
        self.error_handling_with(&self.properties)
    }

    /// The server's keys, with the properties of a session or a query in their place.
    fn error_handling_with(&self, properties: &BTreeMap<String, String>) -> Result<ErrorHandling> {
        let mut keys = self.settings.properties.clone();
        keys.extend(properties.clone());
        ErrorHandling::parse(&keys)
    }

    /// The server's value of [`TIME_AHEAD_KEY`], if it has one.
    pub(crate) fn time_ahead_max_ms(&self) -> Option<i64> {
        self.property(TIME_AHEAD_KEY)?.parse().ok()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.settings.memory_bytes
    }

    fn is_queries_file(&self) -> bool {
        self.settings.venue == Venue::QueriesFile
    }
}

impl Output for Discard<'_> {
    fn begin(&mut self, _: &[(String, Type)], _: bool) -> Result<()> {
        Ok(())
    }

    fn row(&mut self, _: &[Value], _: bool) -> Result<()> {
        Ok(())
    }

    fn progress(&mut self, done: u64, total: u64) -> Result<()> {
        self.0.as_mut().map_or(Ok(()), |output| output.progress(done, total))
    }

    fn warn(&mut self, message: &str) {
        if let Some(output) = &mut self.0 {
            output.warn(message);
        }
    }
}

fn dispatch<'a>(context: StatementContext<'a>, statement: &'a Statement, output: &mut dyn Output) -> Result<Outcome> {
    let platform = context.platform;
    let describer = Describer::new(context.session, platform, context.catalog);

    let entity = match statement {
        Statement::Query(query) => return run_query(context, query, output),
        Statement::Print { topic, from_beginning, interval, limit } => {
            return print::run(context, topic, *from_beginning, *interval, *limit, output);
        }
        Statement::Show(listing) => describer.show(*listing),
        Statement::Describe(name) => describer.describe(name),
        Statement::DescribeAll(kind) => describer.describe_all(*kind),
        Statement::DescribeFunction(name) => describe::function(name),
        Statement::Explain { target: Explained::Running(id), analyzes } => {
            Explainer::new(context).explain_running(id, *analyzes)
        }
        Statement::Explain { target: Explained::Statement(inner), analyzes } => {
            Explainer::new(context).explain(inner, *analyzes, output)
        }
        Statement::Assert(assert) => assert::run(platform, assert, output),
        Statement::RunScript(_) => fail!("only the shell can run a script from a file"),
        _ if context.session.settings.venue == Venue::Headless => fail!("{HEADLESS}"),
        Statement::InsertValues { target, columns, rows } => insert::insert_values(context, target, columns, rows),
        Statement::Connector(connector) => ConnectClient::new(platform).run(connector),
        _ => define::run(context, statement),
    };
    entity.map(Outcome::Entity)
}

fn run_query<'a>(context: StatementContext<'a>, query: &'a Query, output: &mut dyn Output) -> Result<Outcome> {
    if query.emit.is_none() {
        let plan = context.planner(Mode::Batch).batch(query)?;
        for source in plan.root.sources() {
            if let Some(warning) = context.catalog.name_warning(context.platform, source)? {
                output.warn(&warning);
            }
        }
        batch::run(&plan, context.catalog, context.platform, context.session, output)?;
        return Ok(Outcome::Rows(false));
    }

    let is_earliest = context
        .session
        .property("auto.offset.reset")
        .is_some_and(|reset| reset.trim().eq_ignore_ascii_case("earliest"));
    let extent = if is_earliest { Extent::FromBeginning } else { Extent::FromNow };
    let planned = context.planner(Mode::Push).streaming(query)?;
    let (_, is_at_limit) = push::run(&planned, extent, context.platform, context.session, output)?;
    Ok(Outcome::Rows(is_at_limit))
}

fn with_advice_to_skip(error: Error) -> Error {
    if error.kind != ErrorKind::Unreadable {
        return error;
    }
    let message = format!("{}. To leave such records out, run SET '{ON_ERROR}' = 'skip';", error.message);
    Error { message, ..error }
}

fn check_property(key: &str, value: &str) -> Result<()> {
    if key == IDLE_PROPERTY && value.parse::<u32>().is_err() {
        fail!("{key} must be a number of milliseconds");
    }
    if [LIST_LIMIT_PROPERTY, SET_LIMIT_PROPERTY].contains(&key) && value.parse::<i32>().is_err() {
        fail!("{key} must be a number of values, or negative for no limit");
    }
    if key == TTL_PROPERTY && !value.parse::<i64>().is_ok_and(|ms| ms > 0) {
        fail!("{key} must be a positive number of milliseconds");
    }
    let flags = [REPARTITION_PROPERTY, COMBINE_PROPERTY, COALESCE_PROPERTY, CAPTURED_ROWS_PROPERTY, OLD_ROWS_PROPERTY];
    if flags.contains(&key) && value.parse::<bool>().is_err() {
        fail!("{key} must be true or false");
    }

    let keys = [("application.id", "check"), (key, value)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let keys = BTreeMap::from(keys);
    ErrorHandling::parse(&keys)?;
    highwater_streams_engine::Settings::parse(&keys).map(drop).map_err(Error::new)
}
