//! Simple and extended queries in ksqlDB's dialect.
//!
//! A parameter is a value, and never part of a statement's text.
//!
//! A *portal* is a prepared statement with bound parameters. A *tag* is the text of `CommandComplete`, such as `SELECT
//! 3`. An `Entity` is the JSON result of a statement other than a query.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use highwater_sql_engine::{
    Columns, Entity, Error, Outcome, Output as _, Parameter, Piece, Platform as _, Reservation, Result, Session, Type,
    Value,
};
use highwater_sql_postgres::ksql;
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{fail, parameter_count, split};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::{DataRow, NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus};

use super::builtin::{self, Builtin};
use super::messages::Handler;
use super::rows::{Rows, SUSPENDED_BYTES_MAX};
use super::wire::{Wire, sqlstate};
use super::{Login, values};
use crate::brokers::Brokers;
use crate::dialect::with_hint;

/// Limits on a connection's prepared statements and portals: their number, and the bytes of texts and parameters.
const NAMED_MAX: usize = 1000;
const NAMED_BYTES_MAX: usize = 32 << 20;

pub(super) struct Connection {
    wire: Wire,
    login: Login,
    brokers: Brokers,
    session: Session,
    is_cancelled: Arc<AtomicBool>,
    /// Texts with the types of their parameters.
    statements: BTreeMap<Option<String>, (Arc<str>, Vec<u32>)>,
    portals: BTreeMap<Option<String>, Portal>,
    /// The memory of `statements` and `portals`.
    reservation: Reservation,
    /// After `BEGIN`, whether a statement has changed anything.
    transaction: Option<bool>,
}

#[derive(Default)]
struct Portal {
    text: Arc<str>,
    parameters: Vec<Parameter>,
    formats: Vec<i16>,
    /// After a run with a limit on its rows: the rest, and the tag.
    suspended: Option<(VecDeque<DataRow>, String)>,
    bytes: usize,
    /// The size of a suspended result. All of it counts until its last row is sent.
    result_bytes: usize,
}

impl Connection {
    pub fn new(wire: Wire, login: Login, brokers: Brokers, is_cancelled: Arc<AtomicBool>) -> Self {
        let session = Session::new(login.shared.server.settings.clone());
        Self {
            reservation: brokers.reserve_memory(),
            wire,
            login,
            brokers,
            session,
            is_cancelled,
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            transaction: None,
        }
    }

    /// Fails unless the connection can keep another statement or portal of `added_bytes`.
    fn check_limits(&mut self, added_bytes: usize) -> Result<()> {
        let bytes = self.named_bytes() + added_bytes;
        if self.statements.len() + self.portals.len() >= NAMED_MAX || bytes > NAMED_BYTES_MAX + SUSPENDED_BYTES_MAX {
            fail!("the connection has too many prepared statements and portals");
        }
        self.reservation.resize(bytes)
    }

    fn named_bytes(&self) -> usize {
        let statement_bytes = self.statements.values().map(|(text, types)| text.len() + 4 * types.len());
        let portal_bytes = self.portals.values().map(|portal| portal.bytes + portal.result_bytes);
        statement_bytes.chain(portal_bytes).sum()
    }

    fn columns(&mut self, piece: Piece<'_>, parameters: &[Parameter]) -> Result<Option<Columns>> {
        match builtin::recognize(piece.text, &self.brokers)? {
            Some(Builtin::Rows(columns, _)) => Ok(Some(columns)),
            Some(Builtin::Tag(_)) => Ok(None),
            None => match self.session.parse(piece)?.1 {
                Statement::Explain { .. } => Ok(Some(vec![("QUERY PLAN".to_owned(), Type::String)])),
                // Only running these statements shows their columns. They change nothing, so they can run twice.
                Statement::Show(_)
                | Statement::Describe(_)
                | Statement::DescribeAll(_)
                | Statement::DescribeFunction(_) => {
                    let outcome =
                        self.session.execute(&self.brokers, piece, &[], &mut highwater_sql_engine::Discard(None))?;
                    Ok(if let Outcome::Entity(entity) = outcome {
                        table_of(&entity).map(|(columns, _)| columns)
                    } else {
                        None
                    })
                }
                _ => self.session.columns(&self.brokers, piece, parameters),
            },
        }
    }

    /// Runs a statement, and returns its tag for `CommandComplete`. See [`Rows`] for `describes` and `held`.
    fn statement(
        &mut self,
        piece: Piece<'_>,
        portal: &Portal,
        describes: bool,
        held: Option<&mut VecDeque<DataRow>>,
    ) -> Result<String> {
        self.brokers.identity = self.login.check().map_err(Error::new)?;
        self.is_cancelled.store(false, Ordering::Relaxed);
        let mut output = Rows {
            wire: &mut self.wire,
            login: &self.login,
            is_cancelled: &self.is_cancelled,
            formats: &portal.formats,
            describes,
            held: held.map(|rows| (rows, 0)),
            columns: Vec::new(),
            count: 0,
            checked_at: Instant::now(),
        };

        let explain =
            |error| if self.is_cancelled.load(Ordering::Relaxed) { error } else { with_hint(error, piece.text) };
        let (columns, rows) = match builtin::recognize(piece.text, &self.brokers)? {
            Some(Builtin::Tag(tag)) => return self.control(tag, piece.text),
            Some(Builtin::Rows(columns, rows)) => (columns, rows),
            None => {
                match self.session.execute(&self.brokers, piece, &portal.parameters, &mut output).map_err(explain)? {
                    Outcome::Rows(_) => return Ok(format!("SELECT {}", output.count)),
                    Outcome::Entity(entity)
                        if let Some(table) =
                            table_of(&entity).filter(|_| describes || !is_about_connectors(&entity)) =>
                    {
                        for warning in entity.warnings() {
                            output.warn(warning);
                        }
                        table
                    }
                    Outcome::Entity(entity) => {
                        let inserted = entity.0["rows"].as_u64();
                        if let Some(has_changed) = &mut self.transaction {
                            *has_changed |= inserted.is_some() || !entity.is_silent();
                        }
                        send_as_notices(&entity, &mut output);
                        return Ok(command_tag(piece.text, inserted));
                    }
                }
            }
        };

        output.begin(&columns, false)?;
        for row in &rows {
            output.row(row, false)?;
        }
        Ok(format!("SELECT {}", rows.len()))
    }

    /// Handles transaction and session commands. Nothing can be undone, so `ROLLBACK` fails after a change.
    fn control(&mut self, tag: &'static str, text: &str) -> Result<String> {
        match tag {
            "BEGIN" => _ = self.transaction.get_or_insert(false),
            "ROLLBACK" if self.transaction.take() == Some(true) => {
                fail!("there are no transactions: each statement has taken effect, and stays")
            }
            "COMMIT" => self.transaction = None,
            "DEALLOCATE" => _ = self.statements.remove(&Some(builtin::deallocated_name(text))),
            "DEALLOCATE ALL" | "DISCARD ALL" => self.statements.clear(),
            _ => {}
        }
        Ok(tag.to_owned())
    }

    fn complete(&mut self, tag: String) -> Result<()> {
        self.send(Backend::CommandComplete(CommandComplete::new(tag)))
    }

    fn send(&mut self, message: Backend) -> Result<()> {
        self.wire.send(message).map_err(Error::new)
    }
}

impl Handler for Connection {
    type Error = Error;

    fn login(&self) -> &Login {
        &self.login
    }

    fn wire(&mut self) -> &mut Wire {
        &mut self.wire
    }

    fn report(&mut self, error: &Error) -> io::Result<()> {
        let is_cancelled = self.is_cancelled.load(Ordering::Relaxed);
        let code = if is_cancelled { sqlstate::QUERY_CANCELED } else { sqlstate::SYNTAX_OR_ACCESS_ERROR };
        self.wire.error(code, &error.message)
    }

    fn ready(&mut self) -> io::Result<()> {
        if self.transaction.is_none() {
            self.portals.clear();
        }
        // This returns the memory of what was closed. Growth is checked where it happens.
        _ = self.reservation.resize(self.named_bytes());

        let status = if self.transaction.is_some() { TransactionStatus::Transaction } else { TransactionStatus::Idle };
        self.wire.send(Backend::ReadyForQuery(ReadyForQuery::new(status)))
    }

    fn simple(&mut self, script: &str) -> Result<()> {
        let pieces = split(script)?;
        for piece in &pieces {
            let tag = self.statement(*piece, &Portal::default(), true, None)?;
            self.complete(tag)?;
        }
        if pieces.is_empty() { self.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new())) } else { Ok(()) }
    }

    fn parse(&mut self, Parse { name, query, mut type_oids, .. }: Parse) -> Result<()> {
        if split(&query)?.len() > 1 {
            fail!("a prepared statement has only one statement");
        }
        self.check_limits(query.len())?;
        type_oids.resize(parameter_count(&query).max(type_oids.len()), 0);
        self.statements.insert(name, (query.into(), type_oids));
        self.send(Backend::ParseComplete(ParseComplete::new()))
    }

    fn bind(&mut self, bind: Bind) -> Result<()> {
        let Some((text, types)) = self.statements.get(&bind.statement_name) else {
            fail!("there is no such prepared statement")
        };
        if types.len() != bind.parameters.len() {
            fail!("the statement has {} parameters, and {} are given", types.len(), bind.parameters.len());
        }

        let given = bind.parameters.iter().zip(types).enumerate();
        let parameters = given.map(|(at, (bytes, oid))| {
            ksql::parameter(bytes.as_deref(), *oid, values::is_binary(&bind.parameter_format_codes, at))
        });
        let value_bytes: usize = bind.parameters.iter().flatten().map(|value| value.len()).sum();
        let bytes = text.len() + bind.parameters.len() * size_of::<Parameter>() + value_bytes;
        let portal = Portal {
            text: Arc::clone(text),
            parameters: parameters.collect::<Result<_>>()?,
            formats: bind.result_column_format_codes,
            suspended: None,
            bytes,
            result_bytes: 0,
        };

        self.check_limits(bytes)?;
        self.portals.insert(bind.portal_name, portal);
        self.send(Backend::BindComplete(BindComplete::new()))
    }

    fn close(&mut self, close: &Close) -> Result<()> {
        if close.target_type == b'S' {
            self.statements.remove(&close.name);
        } else {
            self.portals.remove(&close.name);
        }
        self.send(Backend::CloseComplete(CloseComplete::new()))
    }

    /// A parameter whose type is not given is text.
    fn describe(&mut self, Describe { target_type, name, .. }: &Describe) -> Result<()> {
        let (text, parameters, formats) = match (target_type, self.statements.get(name), self.portals.get(name)) {
            (b'S', Some((text, types)), _) => {
                let text = Arc::clone(text);
                let nulls = types.iter().map(|oid| ksql::parameter(None, *oid, false)).collect::<Result<_>>()?;
                let types = types.iter().map(|oid| if *oid == 0 { values::TEXT } else { *oid }).collect();
                self.send(Backend::ParameterDescription(ParameterDescription::new(types)))?;
                (text, nulls, Vec::new())
            }
            (b'P', _, Some(portal)) => (Arc::clone(&portal.text), portal.parameters.clone(), portal.formats.clone()),
            _ => fail!("there is no such prepared statement or portal"),
        };

        self.brokers.identity = self.login.check().map_err(Error::new)?;
        let columns = match split(&text)?.first() {
            Some(piece) => self.columns(*piece, &parameters).map_err(|error| with_hint(error, piece.text))?,
            None => None,
        };
        self.send(match columns {
            Some(columns) => Backend::RowDescription(values::description(&columns, &formats)),
            None => Backend::NoData(NoData::new()),
        })
    }

    /// Sends a portal's next rows. The first call runs the whole statement, and keeps the rows beyond `max_rows`.
    fn execute(&mut self, Execute { name, max_rows, .. }: &Execute) -> Result<()> {
        let Some(mut portal) = self.portals.remove(name) else { fail!("there is no such portal") };
        let (mut rows, tag) = match (portal.suspended.take(), split(&portal.text)?.first()) {
            (Some(rest), _) => rest,
            (None, None) => return self.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new())),
            (None, Some(piece)) => {
                let mut rows = VecDeque::new();
                let tag = self.statement(*piece, &portal, false, (*max_rows > 0).then_some(&mut rows))?;
                if rows.len() > *max_rows as usize {
                    portal.result_bytes = rows.iter().map(|row| size_of::<DataRow>() + row.data.len()).sum();
                    self.check_limits(portal.bytes + portal.result_bytes)?;
                }
                (rows, tag)
            }
        };

        let count = if *max_rows > 0 { rows.len().min(*max_rows as usize) } else { rows.len() };
        for row in rows.drain(..count) {
            self.send(Backend::DataRow(row))?;
        }

        let is_complete = rows.is_empty();
        if is_complete {
            rows.shrink_to_fit();
            portal.result_bytes = 0;
        }
        self.portals.insert(name.clone(), Portal { suspended: Some((rows, tag.clone())), ..portal });
        if is_complete { self.complete(tag) } else { self.send(Backend::PortalSuspended(PortalSuspended::new())) }
    }
}

fn send_as_notices(entity: &Entity, output: &mut Rows<'_>) {
    let text = entity.text();
    let notices = std::iter::once(text.as_str()).chain(entity.warnings());
    for notice in notices.filter(|notice| !notice.is_empty()) {
        output.warn(notice);
    }
}

/// The tag of a statement that returns no rows: its first word, and for `INSERT` an unused object id and the count.
fn command_tag(statement: &str, inserted: Option<u64>) -> String {
    let verb = statement.split(|next: char| !next.is_alphabetic()).next().unwrap_or_default().to_uppercase();
    if verb == "INSERT" { format!("INSERT 0 {}", inserted.unwrap_or(0)) } else { verb }
}

/// Results about connectors have no description in advance, so only a simple query gets their rows.
fn is_about_connectors(entity: &Entity) -> bool {
    entity.0["@type"].as_str().is_some_and(|kind| kind.starts_with("connector"))
}

fn table_of(entity: &Entity) -> Option<(Columns, Vec<Vec<Value>>)> {
    let plan = || (vec!["QUERY PLAN"], entity.text().lines().map(|line| vec![line.to_owned()]).collect());
    let (names, rows) = entity.table().or_else(|| (entity.0["@type"] == "queryDescription").then(plan))?;
    let rows = rows.into_iter().map(|row| row.into_iter().map(Value::String).collect());
    Some((names.into_iter().map(|name| (name.to_owned(), Type::String)).collect(), rows.collect()))
}
