//! What a connection keeps between its statements: parameters, a transaction, prepared statements and portals.
//!
//! A *portal* is a statement with the values of its parameters; a cursor of `DECLARE` is one too. A *tag* is the text
//! of `CommandComplete`, such as `SELECT 3`. The empty name is that of the unnamed statement and portal.
//!
//! Invariants:
//! * A prepared statement is planned again for each portal, so it has the present permissions and columns.
//! * A portal that has failed is gone, so that its result cannot look complete.
//!
//! Deliberately absent: cursors that move backward.

mod command;
mod copy;
mod interruption;
mod portal;
mod prepared;
mod rows;
mod script;
mod select;
mod settings;
mod transaction;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use highwater_sql_engine::{Platform, Reservation};

use self::command::{Command, Control};
pub use self::copy::CopyMessage;
pub use self::interruption::check_planning;
pub use self::portal::Completion;
use self::portal::Portal;
pub use self::prepared::Binding;
use self::prepared::{LastPlan, Prepared};
pub use self::rows::Column;
pub use self::script::{is_complete, split};
use self::settings::{REPORTED, Settings, TRANSACTION_ISOLATION};
pub use self::transaction::Status;
use self::transaction::Transaction;
use crate::{Caller, Context, Limits, Result, SqlState};

/// Limits on a session's prepared statements and portals: their number, and the bytes of texts and parameters.
const NAMED_MAX: usize = 2000;
const NAMED_BYTES_MAX: usize = 32 << 20;
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;

/// The state of one client. Its owner calls [`fail`](Self::fail) after each error, and [`sync`](Self::sync) after each
/// group of statements.
pub struct Session {
    caller: Caller,
    user: String,
    process_id: Option<i32>,
    is_cancelled: Arc<AtomicBool>,
    limits: Limits,
    settings: Settings,
    /// The values that the client was last sent.
    reported: BTreeMap<&'static str, String>,
    transaction: Transaction,
    statements: BTreeMap<String, Arc<Prepared>>,
    portals: BTreeMap<String, Portal>,
    /// How many portals there have been.
    portal_count: u64,
    last_plan: Option<LastPlan>,
    /// The memory of `statements` and `portals`.
    reservation: Reservation,
}

/// Where a session's results go. An error of a method ends the statement.
pub trait Client {
    /// The caller's platform for this thread.
    fn platform(&self) -> &dyn Platform;
    /// Permits a query while another of the session is open. The result is dropped when that query ends.
    fn admit(&self) -> Result<Box<dyn Any>>;
    /// Is called by [`Session::run`] before the rows.
    fn begin(&mut self, columns: &[Column]) -> Result<()>;
    /// A row, with each value in its column's format.
    fn row(&mut self, values: Vec<Option<Vec<u8>>>) -> Result<()>;
    /// A part of the result of `COPY`, which only PostgreSQL's protocol can carry.
    fn copy(&mut self, _message: CopyMessage) -> Result<()> {
        Err(SqlState::FEATURE_NOT_SUPPORTED.error("COPY needs PostgreSQL's protocol: use psql, or a SELECT"))
    }
    /// As for [`Cursor::next`](crate::Cursor::next).
    fn progress(&mut self, done: u64, total: u64) -> Result<()>;
    /// Something that the user should know.
    fn warn(&mut self, message: &str);
}

/// What a statement uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// It reads relations, and leaves its session unchanged.
    Query,
    /// It reads no relation.
    Session,
    /// It is a query that changes its session: `DECLARE`, or a call of `set_config`.
    Both,
}

impl Session {
    /// `parameters` replace the defaults, also for `RESET`.
    ///
    /// # Errors
    /// A parameter is unknown, or does not take its value.
    pub fn new(caller: Caller, user: String, limits: Limits, parameters: &[(String, String)]) -> Result<Self> {
        let settings = Settings::new(&user, parameters)?;
        Ok(Self {
            reservation: caller().reserve_memory(),
            transaction: Transaction::new(&settings, 0),
            caller,
            user,
            process_id: None,
            is_cancelled: Arc::default(),
            limits,
            settings,
            reported: BTreeMap::new(),
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            portal_count: 0,
            last_plan: None,
        })
    }

    /// Sets the number by which a request for cancellation names this session, and the flag that it sets.
    #[must_use]
    pub fn with_cancellation(mut self, process_id: i32, is_cancelled: Arc<AtomicBool>) -> Self {
        self.is_cancelled = is_cancelled;
        self.process_id = Some(process_id);
        self
    }

    /// Runs one statement without parameters to its end.
    ///
    /// # Errors
    /// It fails.
    pub fn run(&mut self, text: &str, client: &mut dyn Client) -> Result<Completion> {
        self.prepare("", text, &[], client.platform())?;
        if !self.statements[""].parameters.is_empty() {
            return Err(SqlState::UNDEFINED_PARAMETER.error("there is no parameter $1"));
        }
        self.bind("", "", &Binding::default(), client)?;
        self.close_statement("");

        if let Some(columns) = self.describe_portal("")? {
            client.begin(columns)?;
        }
        self.execute("", u64::MAX, client)
    }

    /// Ends the implicit transaction of the statements since the last call, unless they are in an explicit one.
    pub fn sync(&mut self) -> Status {
        self.last_plan = None;
        if self.transaction.status == Status::Idle {
            self.end_transaction();
        }
        // This returns the memory of what was closed. Growth is checked where it happens.
        _ = self.reservation.resize(self.named_bytes());
        self.transaction.status
    }

    /// The names and values for the `ParameterStatus` messages that are due.
    pub fn take_reports(&mut self) -> Vec<(&'static str, String)> {
        let mut reports = Vec::new();
        for name in REPORTED {
            let value = self.settings.value(name).expect("each reported parameter exists");
            if self.reported.get(name).is_none_or(|reported| reported != value) {
                self.reported.insert(name, value.to_owned());
                reports.push((name, value.to_owned()));
            }
        }
        reports
    }

    /// The parameters that statements have changed.
    pub fn changed_parameters(&self) -> BTreeMap<String, String> {
        self.settings.changed()
    }

    fn context(&self) -> Context {
        Context {
            caller: Arc::clone(&self.caller),
            user: self.user.clone(),
            process_id: self.process_id,
            settings: Arc::clone(&self.settings.current),
            limits: self.limits.clone(),
            view: self.settings.is_repeatable_read().then(|| Arc::clone(&self.transaction.view)),
        }
    }

    /// Runs a statement without rows, and returns its tag.
    fn control(&mut self, control: Control, client: &mut dyn Client) -> Result<&'static str> {
        match control {
            Control::Begin(tag, isolation) => {
                self.begin(client);
                if isolation.is_some() {
                    self.settings.set(TRANSACTION_ISOLATION, isolation, true)?;
                }
                Ok(tag)
            }
            Control::End { commits, is_chained } => self.end(commits, is_chained, client),
            Control::Savepoint(name) => self.savepoint(name).map(|()| "SAVEPOINT"),
            Control::Release(name) => self.release(&name).map(|()| "RELEASE"),
            Control::RollbackTo(name) => self.roll_back_to(&name).map(|()| "ROLLBACK"),
            Control::Set { name, value, is_local } => {
                if is_local && self.transaction.status == Status::Idle {
                    client.warn("SET LOCAL has no lasting effect outside a transaction block");
                }
                self.settings.set(&name, value.as_deref(), is_local).map(|()| "SET")
            }
            Control::Reset(Some(name)) => self.settings.set(&name, None, false).map(|()| "RESET"),
            Control::Reset(None) => {
                self.settings.reset_all();
                Ok("RESET")
            }
            Control::Close(name) => self.close_cursor(name.as_deref()),
            Control::Deallocate(name) => self.deallocate(name.as_deref()),
            Control::DiscardAll => self.discard_all().map(|()| "DISCARD ALL"),
            Control::Accepted(tag) => Ok(tag),
        }
    }

    fn discard_all(&mut self) -> Result<()> {
        if self.transaction.status != Status::Idle {
            return Err(SqlState::ACTIVE_SQL_TRANSACTION.error("DISCARD ALL cannot run inside a transaction block"));
        }
        self.settings.reset_all();
        self.statements.clear();
        self.portals.clear();
        Ok(())
    }

    /// Fails unless the session can keep another statement or portal. A small unnamed one always fits, since it may be
    /// the one that closes others.
    fn reserve(&mut self, name: &str, added_bytes: usize) -> Result<()> {
        command::check_name(name)?;
        if name.is_empty() && added_bytes < UNCOUNTED_BYTES_MAX {
            return Ok(());
        }

        let bytes = self.named_bytes() + added_bytes;
        if self.statements.len() + self.portals.len() >= NAMED_MAX || bytes > NAMED_BYTES_MAX {
            return Err(
                SqlState::PROGRAM_LIMIT_EXCEEDED.error("the session has too many prepared statements and portals")
            );
        }
        self.reservation.resize(bytes).map_err(|error| SqlState::OUT_OF_MEMORY.error(error))
    }

    fn named_bytes(&self) -> usize {
        let statement_bytes = self.statements.values().map(|statement| statement.bytes);
        statement_bytes.chain(self.portals.values().map(|portal| portal.bytes)).sum()
    }
}

impl Scope {
    /// The scope of a statement.
    ///
    /// # Errors
    /// The text is not one statement of this dialect.
    pub fn of(text: &str) -> Result<Self> {
        Ok(match Command::parse(text)? {
            Command::Select(select) | Command::Copy(_, select) if select.assignments.is_empty() => Self::Query,
            Command::Select(_) | Command::Copy(..) | Command::Declare(..) => Self::Both,
            Command::Empty | Command::Fetch(_) | Command::Show(_) | Command::Control(_) => Self::Session,
        })
    }
}
