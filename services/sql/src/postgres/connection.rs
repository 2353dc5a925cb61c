//! Simple and extended queries on a connection that has authenticated.
//!
//! A parameter is a value, and never part of a statement's text.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_sql_engine::{
    Columns, Entity, Error, Outcome, Output, Parameter, Piece, Platform as _, Result, Session, Type, Value,
};
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{fail, parameter_count, split};
use pgwire::messages::data::{DataRow, NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};

use super::builtin::{self, Builtin};
use super::wire::Wire;
use super::{Login, values};
use crate::brokers::Brokers;

/// Prepared statements and portals of a connection, and the bytes of their texts and parameters.
const NAMED_MAX: usize = 1000;
const NAMED_BYTES_MAX: usize = 32 << 20;
/// Of the rows that wait for further `Execute` messages.
const SUSPENDED_BYTES_MAX: usize = 64 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Connection {
    wire: Wire,
    login: Login,
    brokers: Brokers,
    session: Session,
    is_cancelled: Arc<AtomicBool>,
    /// Texts with the types of their parameters.
    statements: BTreeMap<Option<String>, (Arc<str>, Vec<u32>)>,
    portals: BTreeMap<Option<String>, Portal>,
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
}

struct Rows<'a> {
    wire: &'a mut Wire,
    login: &'a Login,
    is_cancelled: &'a AtomicBool,
    formats: &'a [i16],
    /// A simple query describes its own rows.
    describes: bool,
    /// Where the rows go instead of to the client.
    held: Option<(&'a mut VecDeque<DataRow>, usize)>,
    columns: Columns,
    count: u64,
    checked_at: Instant,
}

impl Connection {
    pub fn new(wire: Wire, login: Login, brokers: Brokers, is_cancelled: Arc<AtomicBool>) -> Self {
        let (session, (statements, portals)) = (Session::new(login.shared.server.settings.clone()), Default::default());
        Self { wire, login, brokers, session, is_cancelled, statements, portals, transaction: None }
    }

    pub fn run(mut self) -> io::Result<()> {
        let mut is_failed = false;
        self.ready()?;
        loop {
            let (message, mut is_over) = (self.wire.receive()?, false);
            let outcome = match message {
                Frontend::Terminate(_) => return Ok(()),
                Frontend::Sync(_) => (is_over = true, Ok(())).1,
                _ if is_failed => Ok(()),
                Frontend::Query(query) => (is_over = true, self.simple(&query.query)).1,
                Frontend::Parse(parse) => self.parse(parse),
                Frontend::Bind(bind) => self.bind(bind),
                Frontend::Describe(describe) => self.describe(&describe),
                Frontend::Execute(execute) => self.execute(&execute),
                Frontend::Close(close) if close.target_type == b'S' => {
                    (self.statements.remove(&close.name), self.send(Backend::CloseComplete(CloseComplete::new()))).1
                }
                Frontend::Close(close) => {
                    (self.portals.remove(&close.name), self.send(Backend::CloseComplete(CloseComplete::new()))).1
                }
                Frontend::Flush(_) => self.wire.flush().map_err(Error::new),
                _ => return self.wire.end("08P01", "this server does not take that message"),
            };
            if let Err(error) = &outcome {
                self.wire
                    .error(if self.is_cancelled.load(Ordering::Relaxed) { "57014" } else { "42000" }, &error.message)?;
            }
            is_failed = (is_failed || outcome.is_err()) && !is_over;
            if is_over {
                self.ready()?;
            }
        }
    }

    fn ready(&mut self) -> io::Result<()> {
        if self.transaction.is_none() {
            self.portals.clear();
        }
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
        self.check_room(query.len())?;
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
            values::parameter(bytes.as_deref(), *oid, values::is_binary(&bind.parameter_format_codes, at))
        });
        let bytes = text.len()
            + bind
                .parameters
                .iter()
                .map(|it| size_of::<Parameter>() + it.as_ref().map_or(0, |it| it.len()))
                .sum::<usize>();
        let portal = Portal {
            text: Arc::clone(text),
            parameters: parameters.collect::<Result<_>>()?,
            formats: bind.result_column_format_codes,
            suspended: None,
            bytes,
        };
        self.check_room(bytes)?;
        self.portals.insert(bind.portal_name, portal);
        self.send(Backend::BindComplete(BindComplete::new()))
    }

    fn check_room(&self, more: usize) -> Result<()> {
        let bytes = self
            .statements
            .values()
            .map(|(text, types)| text.len() + 4 * types.len())
            .chain(self.portals.values().map(|it| it.bytes));
        if self.statements.len() + self.portals.len() >= NAMED_MAX
            || bytes.sum::<usize>() + more > NAMED_BYTES_MAX + SUSPENDED_BYTES_MAX
        {
            fail!("the connection has too many prepared statements and portals");
        }
        Ok(())
    }

    /// A parameter whose type is not given is text.
    fn describe(&mut self, Describe { target_type, name, .. }: &Describe) -> Result<()> {
        let (text, parameters, formats) = match (target_type, self.statements.get(name), self.portals.get(name)) {
            (b'S', Some((text, types)), _) => {
                let (text, nulls) = (
                    Arc::clone(text),
                    types.iter().map(|oid| values::parameter(None, *oid, false)).collect::<Result<_>>()?,
                );
                let types = types.iter().map(|oid| if *oid == 0 { values::TEXT } else { *oid }).collect();
                self.send(Backend::ParameterDescription(ParameterDescription::new(types)))?;
                (text, nulls, Vec::new())
            }
            (b'P', _, Some(portal)) => (Arc::clone(&portal.text), portal.parameters.clone(), portal.formats.clone()),
            _ => fail!("there is no such prepared statement or portal"),
        };
        let columns = split(&text)?.first().map(|piece| self.columns(*piece, &parameters)).transpose()?.flatten();
        self.send(
            columns.map_or(Backend::NoData(NoData::new()), |it| {
                Backend::RowDescription(values::description(&it, &formats))
            }),
        )
    }

    fn columns(&mut self, piece: Piece<'_>, parameters: &[Parameter]) -> Result<Option<Columns>> {
        match builtin::recognize(piece.text, &self.brokers.catalog()) {
            Some(Builtin::Rows(columns, _)) => Ok(Some(columns)),
            Some(Builtin::Tag(_)) => Ok(None),
            None => match self.session.parse(piece)?.1 {
                Statement::Explain { .. } => Ok(Some(vec![("QUERY PLAN".to_owned(), Type::String)])),
                // They change nothing, so they can run twice.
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

    fn execute(&mut self, Execute { name, max_rows, .. }: &Execute) -> Result<()> {
        let Some(mut portal) = self.portals.remove(name) else { fail!("there is no such portal") };
        let (mut rows, tag) = match (portal.suspended.take(), split(&portal.text)?.first()) {
            (Some(rest), _) => rest,
            (None, None) => return self.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new())),
            (None, Some(piece)) => {
                let mut rows = VecDeque::new();
                let tag = self.statement(*piece, &portal, false, (*max_rows > 0).then_some(&mut rows))?;
                portal.bytes += rows.iter().map(|it| it.data.len()).sum::<usize>();
                (rows, tag)
            }
        };
        let count = usize::try_from(*max_rows).ok().filter(|it| *it > 0).map_or(rows.len(), |it| it.min(rows.len()));
        rows.drain(..count).try_for_each(|row| self.send(Backend::DataRow(row)))?;
        let is_complete = rows.is_empty();
        self.portals.insert(name.clone(), Portal { suspended: Some((rows, tag.clone())), ..portal });
        if is_complete { self.complete(tag) } else { self.send(Backend::PortalSuspended(PortalSuspended::new())) }
    }

    /// Returns its tag.
    fn statement(
        &mut self,
        piece: Piece<'_>,
        portal: &Portal,
        describes: bool,
        held: Option<&mut VecDeque<DataRow>>,
    ) -> Result<String> {
        self.brokers.identity = self.login.check().map_err(Error::new)?;
        self.is_cancelled.store(false, Ordering::Relaxed);
        let (wire, login, is_cancelled, held) =
            (&mut self.wire, &self.login, &*self.is_cancelled, held.map(|it| (it, 0)));
        let mut output = Rows {
            wire,
            login,
            is_cancelled,
            formats: &portal.formats,
            describes,
            held,
            columns: Vec::new(),
            count: 0,
            checked_at: Instant::now(),
        };
        let (columns, rows) = match builtin::recognize(piece.text, &self.brokers.catalog()) {
            Some(Builtin::Tag(tag)) => return self.control(tag),
            Some(Builtin::Rows(columns, rows)) => (columns, rows),
            None => match self.session.execute(&self.brokers, piece, &portal.parameters, &mut output)? {
                Outcome::Rows(_) => return Ok(format!("SELECT {}", output.count)),
                Outcome::Entity(entity)
                    if let Some(table) = table_of(&entity).filter(|_| describes || !is_about_connectors(&entity)) =>
                {
                    for warning in entity.warnings() {
                        output.warn(warning);
                    }
                    table
                }
                Outcome::Entity(entity) => {
                    let inserted = entity.0["rows"].as_u64();
                    self.transaction
                        .iter_mut()
                        .for_each(|has_changed| *has_changed |= inserted.is_some() || !entity.is_silent());
                    let text = entity.text();
                    for notice in
                        std::iter::once(text.as_str()).chain(entity.warnings()).filter(|text| !text.is_empty())
                    {
                        output.warn(notice);
                    }
                    let verb =
                        piece.text.split(|it: char| !it.is_alphabetic()).next().unwrap_or_default().to_uppercase();
                    return Ok(if verb == "INSERT" { format!("INSERT 0 {}", inserted.unwrap_or(0)) } else { verb });
                }
            },
        };
        output.begin(&columns, false)?;
        rows.iter().try_for_each(|row| output.row(row, false)).map(|()| format!("SELECT {}", rows.len()))
    }

    fn control(&mut self, tag: &'static str) -> Result<String> {
        match tag {
            "BEGIN" => _ = self.transaction.get_or_insert(false),
            "ROLLBACK" if self.transaction.take() == Some(true) => {
                fail!("there are no transactions: each statement has taken effect, and stays")
            }
            "COMMIT" => self.transaction = None,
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

/// Those have no description in advance, so only a simple query gets their rows.
fn is_about_connectors(entity: &Entity) -> bool {
    entity.0["@type"].as_str().is_some_and(|it| it.starts_with("connector"))
}

fn table_of(entity: &Entity) -> Option<(Columns, Vec<Vec<Value>>)> {
    let plan = || (vec!["QUERY PLAN"], entity.text().lines().map(|line| vec![line.to_owned()]).collect());
    let (names, rows) = entity.table().or_else(|| (entity.0["@type"] == "queryDescription").then(plan))?;
    let rows = rows.into_iter().map(|row| row.into_iter().map(Value::String).collect());
    Some((names.into_iter().map(|name| (name.to_owned(), Type::String)).collect(), rows.collect()))
}

impl Output for Rows<'_> {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.columns = columns.to_vec();
        if self.describes {
            self.wire.send(Backend::RowDescription(values::description(columns, &[]))).map_err(Error::new)
        } else {
            Ok(())
        }
    }

    fn row(&mut self, row: &[Value], _: bool) -> Result<()> {
        let row = values::row(&self.columns, row, self.formats);
        self.count += 1;
        let Some((held, bytes)) = &mut self.held else {
            return self.wire.send(Backend::DataRow(row)).map_err(Error::new);
        };
        *bytes += size_of::<DataRow>() + row.data.len();
        held.push_back(row);
        if *bytes > SUSPENDED_BYTES_MAX {
            fail!("a result that is fetched in parts has at most {} MiB", SUSPENDED_BYTES_MAX >> 20);
        }
        Ok(())
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        if self.is_cancelled.load(Ordering::Relaxed) || self.wire.is_closed() {
            fail!("canceling statement due to user request");
        }
        if self.checked_at.elapsed() >= CHECK_INTERVAL {
            self.checked_at = Instant::now();
            self.login.check().map_err(Error::new)?;
        }
        self.wire.flush().map_err(Error::new)
    }

    fn warn(&mut self, message: &str) {
        _ = self.wire.notice(message);
    }
}
