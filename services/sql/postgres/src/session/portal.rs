//! Portals and cursors. A query starts when it is bound, and runs while its rows are fetched.

use std::any::Any;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;

use super::command::{Command, Control, Declaration, Fetch, forward_only};
use super::copy::CopyOptions;
use super::prepared::columns_of;
use super::rows::{self, Rows};
use super::select::Select;
use super::{Binding, Client, Column, Session};
use crate::error::contain;
use crate::{Error, Result, SqlState};

/// The unfinished queries of one session. Each may have threads, memory and spill files.
const RUNNING_MAX: usize = 16;

/// How an execution has ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Completion {
    /// With its tag.
    Done(String),
    /// At its limit of rows.
    Suspended,
    /// There was no statement.
    Empty,
}

pub(super) struct Portal {
    /// Its place among all portals of the session, from 1.
    pub number: u64,
    /// Whether it outlasts its transaction.
    pub is_held: bool,
    pub bytes: usize,
    may_recover: bool,
    columns: Option<Vec<Column>>,
    work: Work,
}

enum Work {
    Empty,
    /// With the tag, unless that is `SELECT` and a count.
    Rows(Rows, Option<&'static str>),
    Declare(Declaration, Vec<Column>, Rows),
    Copy(CopyOptions, Vec<Column>, Rows),
    Fetch(Fetch),
    Control(Control),
}

impl Session {
    /// Creates a portal from a prepared statement.
    ///
    /// # Errors
    /// A value does not fit its parameter, the statement is no longer valid, or the name is in use.
    pub fn bind(&mut self, name: &str, statement: &str, binding: &Binding<'_>, client: &dyn Client) -> Result<()> {
        if name.is_empty() {
            self.close_portal(name);
        }
        let prepared = Arc::clone(self.statement(statement)?);
        let command = self.parse(&prepared.text)?;
        let texts = binding.texts(&prepared.parameters)?;
        let bytes = prepared.bytes + texts.iter().flatten().map(String::len).sum::<usize>();
        self.reserve_portal(name, bytes)?;

        let may_recover = command.may_recover();
        let (mut columns, work) = contain(|| self.start(statement, command, &texts, client))?;
        if let Some(columns) = &mut columns {
            binding.set_formats(columns)?;
        }

        self.portal_count += 1;
        let portal = Portal { number: self.portal_count, is_held: false, bytes, may_recover, columns, work };
        self.portals.insert(name.to_owned(), portal);
        Ok(())
    }

    /// The columns of a portal, if it returns rows.
    ///
    /// # Errors
    /// It does not exist.
    pub fn describe_portal(&self, name: &str) -> Result<Option<&[Column]>> {
        Ok(self.portals.get(name).ok_or_else(|| unknown(name))?.columns.as_deref())
    }

    /// Runs a portal until it ends or has sent `limit` rows.
    ///
    /// # Errors
    /// It does not exist, or fails.
    pub fn execute(&mut self, name: &str, limit: u64, client: &mut dyn Client) -> Result<Completion> {
        self.last_plan = None;
        if !self.portals.get(name).is_some_and(|portal| portal.may_recover) {
            self.transaction.check_not_failed()?;
        }

        let mut portal = self.portals.remove(name).ok_or_else(|| unknown(name))?;
        let columns = portal.columns.as_deref();
        let completion = match portal.work {
            Work::Empty => Completion::Empty,
            Work::Rows(ref mut rows, tag) => match contain(|| rows.send(limit, columns, &mut self.settings, client))? {
                count if count == limit => Completion::Suspended,
                count => Completion::Done(tag.map_or_else(|| format!("SELECT {count}"), str::to_owned)),
            },
            Work::Fetch(ref mut fetch) => self.fetch(fetch, limit, columns, client)?,
            Work::Declare(declaration, columns, rows) => {
                return self
                    .declare(declaration, Portal { columns: Some(columns), work: Work::Rows(rows, None), ..portal });
            }
            // As in PostgreSQL, the limit does not apply.
            Work::Copy(options, columns, rows) => {
                let count = contain(|| options.send(columns, rows, &mut self.settings, client))?;
                return Ok(Completion::Done(format!("COPY {count}")));
            }
            Work::Control(control) => return Ok(Completion::Done(self.control(control, client)?.to_owned())),
        };
        self.portals.insert(name.to_owned(), portal);
        Ok(completion)
    }

    /// Drops a portal, if it exists, and ends its query.
    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
    }

    pub(super) fn close_cursor(&mut self, name: Option<&str>) -> Result<&'static str> {
        let Some(name) = name else {
            self.portals.clear();
            return Ok("CLOSE CURSOR ALL");
        };
        self.portals.remove(name).ok_or_else(|| unknown(name))?;
        Ok("CLOSE CURSOR")
    }

    fn start(
        &mut self,
        statement: &str,
        command: Command,
        texts: &[Option<String>],
        client: &dyn Client,
    ) -> Result<(Option<Vec<Column>>, Work)> {
        let columns = self.columns_without_plan(&command)?;
        let work = match command {
            Command::Select(select) => {
                let tag = matches!(*select.statement, Statement::Explain { .. }).then_some("EXPLAIN");
                let (columns, rows) = self.start_query(statement, select, texts, client)?;
                self.statement(statement)?.check_columns(&columns)?;
                return Ok((Some(columns), Work::Rows(rows, tag)));
            }
            Command::Declare(declaration, select) => {
                let (columns, rows) = self.start_query(statement, select, texts, client)?;
                Work::Declare(declaration, columns, rows)
            }
            Command::Copy(options, select) => {
                let (columns, rows) = self.start_query(statement, select, texts, client)?;
                Work::Copy(options, columns, rows)
            }
            Command::Show(name) => {
                Work::Rows(Rows::of_batch(rows::show(&self.settings, name.as_deref())?), Some("SHOW"))
            }
            Command::Fetch(fetch) => Work::Fetch(fetch),
            Command::Control(control) => Work::Control(control),
            Command::Empty => Work::Empty,
        };
        Ok((columns, work))
    }

    fn start_query(
        &mut self,
        statement: &str,
        select: Select,
        texts: &[Option<String>],
        client: &dyn Client,
    ) -> Result<(Vec<Column>, Rows)> {
        let share = self.admit(client)?;
        self.interruptibly(|session| {
            let (query, values) = session.plan_with_values(statement, &select, texts, client.platform())?;
            let columns = columns_of(&select, &query)?;
            Ok((columns, Rows::of_query(query.execute(values)?, select.assignments, share)))
        })
    }

    fn admit(&self, client: &dyn Client) -> Result<Option<Box<dyn Any>>> {
        match self.portals.values().filter(|portal| portal.is_running()).count() {
            0 => Ok(None),
            1..RUNNING_MAX => client.admit().map(Some),
            _ => {
                let message = format_args!("a session has at most {RUNNING_MAX} open cursors and queries: close one");
                Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message))
            }
        }
    }

    fn declare(&mut self, declaration: Declaration, mut cursor: Portal) -> Result<Completion> {
        if !declaration.is_held {
            self.transaction.check_block("DECLARE CURSOR")?;
        }
        self.reserve_portal(&declaration.name, cursor.bytes)?;

        cursor.is_held = declaration.is_held;
        for column in cursor.columns.iter_mut().flatten() {
            column.is_binary = declaration.is_binary;
        }
        self.portals.insert(declaration.name, cursor);
        Ok(Completion::Done("DECLARE CURSOR".to_owned()))
    }

    fn fetch(
        &mut self,
        fetch: &mut Fetch,
        limit: u64,
        columns: Option<&[Column]>,
        client: &mut dyn Client,
    ) -> Result<Completion> {
        let Some(Portal { work: Work::Rows(rows, _), .. }) = self.portals.get_mut(&fetch.cursor) else {
            return Err(unknown(&fetch.cursor));
        };
        // A count of 0 asks for the last row again.
        if fetch.count == 0 && rows.has_started {
            return Err(forward_only());
        }

        let limit = if fetch.is_move { fetch.count } else { limit.min(fetch.count) };
        let sent = contain(|| rows.send(limit, columns, &mut self.settings, client));
        let count = sent.inspect_err(|_| self.close_portal(&fetch.cursor))?;

        fetch.count -= count;
        if count == limit && fetch.count > 0 {
            return Ok(Completion::Suspended);
        }
        Ok(Completion::Done(format!("{} {count}", if fetch.is_move { "MOVE" } else { "FETCH" })))
    }

    fn reserve_portal(&mut self, name: &str, bytes: usize) -> Result<()> {
        if self.portals.contains_key(name) {
            return Err(SqlState::DUPLICATE_CURSOR.error(format_args!("cursor \"{name}\" already exists")));
        }
        self.reserve(name, bytes)
    }
}

impl Portal {
    fn is_running(&self) -> bool {
        match &self.work {
            Work::Rows(rows, _) | Work::Declare(.., rows) | Work::Copy(.., rows) => rows.is_running(),
            Work::Empty | Work::Fetch(_) | Work::Control(_) => false,
        }
    }
}

fn unknown(name: &str) -> Error {
    SqlState::INVALID_CURSOR_NAME.error(format_args!("cursor \"{name}\" does not exist"))
}
