//! What the audit log says about a statement.
//!
//! Invariant: it gets only keywords and names. A statement's text, and any error but a denial, may have a password or
//! the values of a row.

use highwater_sql_syntax::Error;
use highwater_sql_syntax::ast::{Connector, Control, Explained, Name, Owned, Statement};

use crate::{Catalog, Change, Platform};

/// What a statement does, and to what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// Such as `Drop`.
    pub verb: &'static str,
    /// Such as `stream`.
    pub kind: &'static str,
    /// Empty if the statement is not about one thing.
    pub name: String,
    /// The user to whom it is given.
    pub new_owner: Option<String>,
    /// Whether it changes the catalog or a connector. Other statements are recorded only if they are denied.
    is_change: bool,
}

impl Action {
    /// An action that changes nothing but records.
    pub fn access(verb: &'static str, kind: &'static str, name: &str) -> Self {
        Self { verb, kind, name: name.to_owned(), new_owner: None, is_change: false }
    }

    /// `None` for a query that has succeeded, and for a read-only statement whose denial another service records.
    fn of(statement: &Statement, error: Option<&Error>) -> Option<Self> {
        Some(match statement {
            Statement::Create(create) => {
                let verb = if create.replaces { "Replace" } else { "Create" };
                Self::change(verb, create.kind.noun(), &create.name.text)
            }
            Statement::InsertSelect { target, .. } => Self::change("InsertInto", "stream", &target.text),
            Statement::Alter { kind, name, .. } => Self::change("Alter", kind.noun(), &name.text),
            Statement::Transfer { kind, name, user } => Self::transfer(*kind, &name.text, user),
            Statement::Drop { kind, name, .. } => Self::change("Drop", kind.noun(), &name.text),
            Statement::CreateType { name, .. } => Self::change("Create", "type", &name.text),
            Statement::DropType { name, .. } => Self::change("Drop", "type", &name.text),
            Statement::Control(control, id) => Self::control(*control, id.as_ref().map_or("ALL", |id| &id.text)),
            Statement::Handle(id, _) => Self::change("Alter", "query", &id.text),
            Statement::Connector(Connector::Create { name, .. }) => Self::change("Create", "connector", &name.text),
            Statement::Connector(Connector::Drop { name, .. }) => Self::change("Drop", "connector", &name.text),
            Statement::InsertValues { target, .. } => Self::access("Write", "source", &target.text),
            Statement::Query(_) | Statement::Explain { target: Explained::Statement(_), .. } => {
                let source = denied_source(statement, error?);
                Self::access("Read", "source", source.map_or("", |name| &name.text))
            }
            Statement::Explain { target: Explained::Running(id), .. } => Self::access("Explain", "query", &id.text),
            Statement::Describe(name) => Self::access("Describe", "source", &name.text),
            Statement::Print { topic, .. } => Self::access("Print", "topic", topic),
            Statement::Connector(Connector::Describe(_) | Connector::List(_))
            | Statement::Show(_)
            | Statement::DescribeAll(_)
            | Statement::DescribeFunction(_)
            | Statement::Set(..)
            | Statement::Define(..)
            | Statement::Assert(_)
            | Statement::RunScript(_) => return None,
        })
    }

    fn control(control: Control, id: &str) -> Self {
        let verb = match control {
            Control::Terminate => "Terminate",
            Control::Pause => "Pause",
            Control::Resume => "Resume",
        };
        Self::change(verb, "query", id)
    }

    fn transfer(kind: Owned, name: &str, user: &str) -> Self {
        Self { new_owner: Some(user.to_owned()), ..Self::change("Transfer", kind.noun(), name) }
    }

    fn change(verb: &'static str, kind: &'static str, name: &str) -> Self {
        Self { is_change: true, ..Self::access(verb, kind, name) }
    }
}

/// Announces a statement that is a change. Returns the id for [`Platform::end_change`].
pub(super) fn begin(platform: &dyn Platform, statement: &Statement) -> Option<i64> {
    platform.begin_change(&Action::of(statement, None).filter(|action| action.is_change)?)
}

/// Records a statement if it is a change, or was denied.
pub(super) fn record(platform: &dyn Platform, statement: &Statement, error: Option<&Error>) {
    // `record_queries` has named each of its queries.
    if matches!(statement, Statement::Control(..)) && error.is_none() {
        return;
    }
    if let Some(action) =
        Action::of(statement, error).filter(|action| action.is_change || error.is_some_and(Error::is_denial))
    {
        platform.audit(&action, error);
    }
}

/// Records the queries that a statement has created, changed, stopped or resumed, since it need not name them.
pub(super) fn record_queries(platform: &dyn Platform, statement: &Statement, before: &Catalog, changes: &[Change]) {
    for change in changes {
        let action = match change {
            Change::PutQuery(query) if !before.queries.contains_key(&query.id) => {
                Action::change("Create", "query", &query.id)
            }
            Change::PutQuery(query) => match statement {
                // The statement's own record names the query.
                Statement::Transfer { kind: Owned::Query, .. } | Statement::Handle(..) => continue,
                Statement::Transfer { user, .. } => Action::transfer(Owned::Query, &query.id, user),
                _ => Action::change("Replace", "query", &query.id),
            },
            Change::DropQuery(id) => Action::control(Control::Terminate, id),
            Change::Pause(id, is_paused) if before.queries.get(id).is_some_and(|old| old.is_paused == *is_paused) => {
                continue;
            }
            Change::Pause(id, true) => Action::control(Control::Pause, id),
            Change::Pause(id, false) => Action::control(Control::Resume, id),
            Change::PutSource(_)
            | Change::DropSource(_)
            | Change::PutType(..)
            | Change::OwnType(..)
            | Change::DropType(_) => continue,
        };
        platform.audit(&action, None);
    }
}

/// The source at which a query's error points, or else its only one. The brokers' denials point at none.
fn denied_source<'a>(statement: &'a Statement, error: &Error) -> Option<&'a Name> {
    let names = match statement {
        Statement::Query(query) | Statement::InsertSelect { query, .. } => query.source_names(),
        Statement::Create(create) => create.query.as_ref()?.source_names(),
        Statement::Explain { target: Explained::Statement(inner), .. } => return denied_source(inner, error),
        _ => return None,
    };

    match names[..] {
        [only] if error.span.is_none() => Some(only),
        _ => names.iter().copied().find(|name| Some(name.span) == error.span),
    }
}
