//! Converts the defaults of `TIMESTAMP` columns to UTC. DDL has them in its session's zone, whose rules the server has.

use highwater_connect_api::Result;

use crate::binlog::Statement;
use crate::connection::literal;
use crate::ddl::{self, Action, Content};
use crate::schema::{Base, Literal, TableName};
use crate::shared::{Shared, session};

const UTC: &str = "+00:00";

/// Converts the defaults that a statement has just set.
pub async fn convert_defaults(statement: &Statement, shared: &mut Shared) -> Result<()> {
    let Some(zone) = statement.time_zone.as_deref().filter(|zone| *zone != UTC) else { return Ok(()) };
    let Some((name, actions)) = target(statement, shared) else { return Ok(()) };
    let Some(mut table) = shared.history.catalog().table(&name).cloned() else { return Ok(()) };

    for (column, default) in actions.iter().filter_map(new_default) {
        let (Some(position), Literal::Text(local)) = (table.position(column), default) else { continue };
        let column = &mut table.columns[position];
        if column.ty.base != Base::Timestamp || column.default.as_ref() != Some(default) {
            continue;
        }

        let sql = format!("SELECT CONVERT_TZ({}, {}, '{UTC}')", literal(local), literal(zone));
        let row = shared.connection.query_one(&sql).await?;
        // The result is NULL for a zero date, which is the same in every zone.
        if row.bytes(0).is_some() {
            column.default = Some(Literal::Text(row.text(0)));
        }
    }
    shared.history.set_table(&name, table);
    Ok(())
}

/// The name that the statement's table has afterwards, and the statement's actions.
fn target(statement: &Statement, shared: &Shared) -> Option<(TableName, Vec<Action>)> {
    let (ddl::Statement::CreateTable { mut name, content: Ok(Content::Listed(actions)), .. }
    | ddl::Statement::AlterTable { mut name, actions, .. }) =
        ddl::parse(&statement.sql, &session(&shared.server, statement)).ok()?
    else {
        return None;
    };

    for action in &actions {
        if let Action::RenameTable(to) = action {
            name.clone_from(to);
        }
    }
    Some((name, actions))
}

fn new_default(action: &Action) -> Option<(&str, &Literal)> {
    if let Action::AddColumn { column, .. } | Action::ChangeColumn { column, .. } = action {
        return Some((&column.name, column.default.as_ref()?));
    }
    let Action::SetDefault { name, default, .. } = action else { return None };
    Some((name, default.as_ref()?))
}
