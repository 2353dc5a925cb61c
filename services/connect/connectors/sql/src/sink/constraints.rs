//! When and whether the database checks constraints in a transaction of rows.

use highwater_connect_api::{ErrorKind, Result};

use super::settings::Settings;
use crate::database::Connection;
use crate::dialect::Dialect;

/// Defers the checks that can be deferred, or disables foreign keys if the settings say so. Needs an open transaction.
pub async fn relax(connection: &mut Connection, settings: &Settings) -> Result<()> {
    match (settings.dialect, settings.checks_foreign_keys) {
        (Dialect::Postgres, true) => connection.execute("SET CONSTRAINTS ALL DEFERRED").await,
        (Dialect::Postgres, false) => act_as_replica(connection).await,
        (Dialect::MySql, true) => Ok(()),
        (Dialect::MySql, false) => connection.execute("SET SESSION foreign_key_checks = 0").await,
    }
}

/// Undoes [`relax`] after the transaction. MySQL's setting outlasts it, and would let a migration break a foreign key.
pub async fn restore(connection: &mut Connection, settings: &Settings) -> Result<()> {
    if settings.dialect == Dialect::MySql && !settings.checks_foreign_keys {
        connection.execute("SET SESSION foreign_key_checks = 1").await?;
    }
    Ok(())
}

async fn act_as_replica(connection: &mut Connection) -> Result<()> {
    match connection.execute("SET LOCAL session_replication_role = replica").await {
        Err(error) if error.kind == ErrorKind::Config => Err(error.with_remedy(
            "foreign.key.checks=false needs a superuser, or GRANT SET ON PARAMETER session_replication_role.",
        )),
        outcome => outcome,
    }
}
