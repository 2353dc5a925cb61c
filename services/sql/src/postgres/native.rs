//! A connection in PostgreSQL's own dialect. Its [`Session`] has all state, and this module translates the messages.

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use highwater_sql_engine::Platform;
use highwater_sql_postgres::{
    Binding, Caller, Client, Column, Completion, CopyMessage, Error, Result, Session, SqlState, Status, split,
};
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::data::{FieldDescription, NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};

use super::messages::{self, Handler};
use super::rows::CHECK_INTERVAL;
use super::wire::{Wire, sqlstate};
use super::{Login, values};
use crate::brokers::{Brokers, Identity};
use crate::cluster::lock;
use crate::server::Pool;

struct Connection {
    session: Session,
    peer: Peer,
}

/// The client of a connection, with its credentials.
struct Peer {
    wire: Wire,
    login: Login,
    brokers: Brokers,
    /// The latest authentication, for the threads of scans.
    identity: Arc<Mutex<Identity>>,
    checked_at: Instant,
    is_cancelled: Arc<AtomicBool>,
}

/// Serves a connection that has authenticated. `startup` has the parameters of its first message.
pub(super) fn serve(
    mut wire: Wire,
    login: Login,
    brokers: Brokers,
    is_cancelled: Arc<AtomicBool>,
    process_id: i32,
    mut startup: BTreeMap<String, String>,
) -> io::Result<()> {
    let server = Arc::clone(&login.shared.server);
    let limits = server.limits.clone();
    let identity = Arc::new(Mutex::new(brokers.identity.clone()));
    let latest = Arc::clone(&identity);
    let caller: Caller = Arc::new(move || Box::new(server.platform(lock(&latest).clone())));

    let user = startup.remove("user").unwrap_or_default();
    let session = match run_time_parameters(startup).and_then(|given| Session::new(caller, user, limits, &given)) {
        Ok(session) => session.with_cancellation(process_id, Arc::clone(&is_cancelled)),
        Err(error) => return wire.end(error.state.0, &error.message),
    };

    let peer = Peer { wire, login, brokers, identity, checked_at: Instant::now(), is_cancelled };
    messages::serve(Connection { session, peer })
}

impl Handler for Connection {
    type Error = Error;

    fn login(&self) -> &Login {
        &self.peer.login
    }

    fn wire(&mut self) -> &mut Wire {
        &mut self.peer.wire
    }

    /// A cancellation that arrives while the connection is idle has no effect.
    fn receive(&mut self) -> io::Result<Frontend> {
        let was_idle = !self.peer.wire.has_input();
        let message = self.peer.wire.receive()?;
        if was_idle {
            self.peer.is_cancelled.store(false, Ordering::Relaxed);
        }
        Ok(message)
    }

    fn simple(&mut self, script: &str) -> Result<()> {
        if split(script).next().is_none() {
            return self.peer.complete(Completion::Empty);
        }
        for (position, statement) in split(script).enumerate() {
            // Short statements never report progress, so a long script of them is cancelled here.
            if position > 0 {
                self.peer.progress(0, 0)?;
            }
            self.peer.authenticate()?;
            let completion = self.session.run(statement, &mut self.peer)?;
            self.peer.complete(completion)?;
        }
        Ok(())
    }

    fn parse(&mut self, Parse { name, query, type_oids, .. }: Parse) -> Result<()> {
        self.peer.authenticate()?;
        self.session.prepare(&name.unwrap_or_default(), &query, &type_oids, &self.peer.brokers)?;
        self.peer.send(Backend::ParseComplete(ParseComplete::new()))
    }

    fn bind(&mut self, bind: Bind) -> Result<()> {
        self.peer.authenticate()?;
        let binding = Binding {
            values: &bind.parameters,
            value_formats: &bind.parameter_format_codes,
            result_formats: Some(&bind.result_column_format_codes),
        };
        let portal = bind.portal_name.unwrap_or_default();
        self.session.bind(&portal, &bind.statement_name.unwrap_or_default(), &binding, &self.peer)?;
        self.peer.send(Backend::BindComplete(BindComplete::new()))
    }

    fn describe(&mut self, describe: &Describe) -> Result<()> {
        let name = describe.name.as_deref().unwrap_or_default();
        let columns = if describe.target_type == b'S' {
            let (parameters, columns) = self.session.describe_statement(name)?;
            let oids = parameters.iter().map(|ty| ty.oid()).collect();
            self.peer.send(Backend::ParameterDescription(ParameterDescription::new(oids)))?;
            columns
        } else {
            self.session.describe_portal(name)?
        };

        match columns {
            Some(columns) => self.peer.begin(columns),
            None => self.peer.send(Backend::NoData(NoData::new())),
        }
    }

    fn execute(&mut self, Execute { name, max_rows, .. }: &Execute) -> Result<()> {
        self.peer.authenticate()?;
        let limit = if *max_rows > 0 { max_rows.unsigned_abs().into() } else { u64::MAX };
        let completion = self.session.execute(name.as_deref().unwrap_or_default(), limit, &mut self.peer)?;
        self.peer.complete(completion)
    }

    fn close(&mut self, close: &Close) -> Result<()> {
        let name = close.name.as_deref().unwrap_or_default();
        if close.target_type == b'S' {
            self.session.close_statement(name);
        } else {
            self.session.close_portal(name);
        }
        self.peer.send(Backend::CloseComplete(CloseComplete::new()))
    }

    fn report(&mut self, error: &Error) -> io::Result<()> {
        self.session.fail();
        self.peer.wire.error(error.state.0, &error.message)
    }

    fn ready(&mut self) -> io::Result<()> {
        let status = match self.session.sync() {
            Status::Idle => TransactionStatus::Idle,
            Status::Open => TransactionStatus::Transaction,
            Status::Failed => TransactionStatus::Error,
        };
        for (name, value) in self.session.take_reports() {
            self.peer.wire.send(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value)))?;
        }
        self.peer.wire.send(Backend::ReadyForQuery(ReadyForQuery::new(status)))
    }
}

impl Peer {
    fn authenticate(&mut self) -> Result<()> {
        let identity = self.login.check().map_err(|error| match error.sqlstate() {
            // The password was right when the session began.
            sqlstate::INVALID_PASSWORD => SqlState::INVALID_AUTHORIZATION_SPECIFICATION.error(error),
            code => SqlState(code).error(error),
        })?;
        lock(&self.identity).clone_from(&identity);
        self.brokers.identity = identity;
        self.checked_at = Instant::now();
        Ok(())
    }

    fn complete(&mut self, completion: Completion) -> Result<()> {
        self.send(match completion {
            Completion::Done(tag) => Backend::CommandComplete(CommandComplete::new(tag)),
            Completion::Suspended => Backend::PortalSuspended(PortalSuspended::new()),
            Completion::Empty => Backend::EmptyQueryResponse(EmptyQueryResponse::new()),
        })
    }

    fn send(&mut self, message: Backend) -> Result<()> {
        self.wire.send(message).map_err(|error| SqlState::CONNECTION_FAILURE.error(error))
    }
}

impl Client for Peer {
    fn platform(&self) -> &dyn Platform {
        &self.brokers
    }

    fn admit(&self) -> Result<Box<dyn Any>> {
        let server = &self.login.shared.server;
        let Some(share) = server.admit(&self.brokers.identity, Pool::Statements) else {
            server.audit.record(crate::audit::of_throttling(&self.brokers.identity, "statements"));
            let message = "this user's connections, statements and cursors have reached highwater.statements.max";
            return Err(SqlState::CONFIGURATION_LIMIT_EXCEEDED.error(message));
        };
        Ok(Box::new(share))
    }

    fn begin(&mut self, columns: &[Column]) -> Result<()> {
        let fields = columns.iter().map(|Column { name, ty, digits, is_binary }| {
            let modifier = digits.map_or(-1, |(precision, scale)| values::numeric_modifier(precision, scale));
            FieldDescription::new(name.replace('\0', " "), 0, 0, ty.oid(), ty.length(), modifier, (*is_binary).into())
        });
        self.send(Backend::RowDescription(RowDescription::new(fields.collect())))
    }

    fn row(&mut self, row: Vec<Option<Vec<u8>>>) -> Result<()> {
        self.send(Backend::DataRow(values::data_row(row.into_iter())))
    }

    fn copy(&mut self, message: CopyMessage) -> Result<()> {
        self.send(match message {
            CopyMessage::Begin { is_binary, column_count } => {
                let formats = vec![is_binary.into(); column_count];
                Backend::CopyOutResponse(CopyOutResponse::new(is_binary.into(), column_count as i16, formats))
            }
            CopyMessage::Data(bytes) => Backend::CopyData(CopyData::new(bytes.into())),
            CopyMessage::Done => Backend::CopyDone(CopyDone::new()),
        })
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        if self.is_cancelled.swap(false, Ordering::Relaxed) || self.wire.is_closed() {
            return Err(Error::cancelled());
        }
        if self.checked_at.elapsed() >= CHECK_INTERVAL {
            self.authenticate()?;
        }
        self.wire.flush().map_err(|error| SqlState::CONNECTION_FAILURE.error(error))
    }

    fn warn(&mut self, message: &str) {
        _ = self.wire.notice(message);
    }
}

/// The parameters of a startup message. Its `options` has further ones, as `-c NAME=VALUE` or `--NAME=VALUE`.
fn run_time_parameters(mut startup: BTreeMap<String, String>) -> Result<Vec<(String, String)>> {
    // The message cannot have a NUL, so that stands for an escaped space.
    let options = startup.remove("options").unwrap_or_default().replace("\\ ", "\0");
    let mut parameters = Vec::new();
    for option in options.split_ascii_whitespace().filter(|option| *option != "-c") {
        let pair = option.strip_prefix("--").or(option.strip_prefix("-c")).unwrap_or(option);
        let Some((name, value)) = pair.split_once('=') else {
            return Err(SqlState::SYNTAX_ERROR.error(format_args!("the option {option} is not -c NAME=VALUE")));
        };
        parameters.push((name.replace('-', "_"), value.replace('\0', " ")));
    }

    startup.remove("database");
    parameters.extend(startup);
    Ok(parameters)
}
