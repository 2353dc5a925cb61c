//! The running statements and open transactions of MySQL and MariaDB. Both lists need the PROCESS privilege.
//!
//! A statement reads the clock when it starts, but its transaction is listed only once it has reached InnoDB.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::Result;

use super::{PREPARED, now};
use crate::database::Connection;

/// InnoDB refreshes its list of transactions only after nobody has read it for 100 ms.
const CACHE_LIFETIME_SECONDS: f64 = 0.15;
/// A statement that writes has one of these words, and so has what the server shows while one of its triggers runs.
const WRITING_WORDS: [&str; 7] = ["call", "insert", "into", "load", "replace", "set", "update"];
/// How much of a statement the server shows at least.
const SHOWN_BYTES: usize = 100;

/// Whether the server applies another one's changes, or is read-only like a replica whose threads are stopped.
pub async fn is_replica(connection: &mut Connection) -> Result<bool> {
    let query = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('read_only', 'innodb_read_only') AND Value <> 'OFF'";
    if !connection.query(query).await?.is_empty() {
        return Ok(true);
    }

    // It has User at 1 and Command at 4. MariaDB shows InnoDB's own threads as daemons of that user.
    let threads = connection.query("SHOW PROCESSLIST").await?;
    Ok(threads.iter().any(|thread| thread.text(1) == Some("system user") && thread.text(4) != Some("Daemon")))
}

/// The names of the running statements that may write.
pub async fn writing_statements(connection: &mut Connection) -> Result<BTreeSet<String>> {
    let running = statements(connection, Duration::ZERO).await?;
    Ok(running.into_iter().filter(|(_, text)| may_write(text)).map(|(name, _)| name).collect())
}

/// The names of the statements that may have run for this long. The server counts whole seconds.
pub async fn older_statements(connection: &mut Connection, age: Duration) -> Result<BTreeSet<String>> {
    Ok(statements(connection, age).await?.into_iter().map(|(name, _)| name).collect())
}

/// The names of the transactions that may write, or `None` if other readers keep InnoDB from refreshing its list.
pub async fn transactions(connection: &mut Connection) -> Result<Option<BTreeSet<String>>> {
    // A fresh list has this session's transaction, with a statement that has the mark.
    let mark = now(connection).await?;
    connection.query("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
    connection.query(&format!("DO SLEEP({CACHE_LIFETIME_SECONDS}), {mark}")).await?;

    // The identifier changes at the first write, so the start stands in for it.
    let query = format!(
        "SELECT trx_mysql_thread_id = CONNECTION_ID(), trx_query LIKE '%{mark}%', CONCAT(IF(trx_mysql_thread_id = 0, \
         '{PREPARED}', CONCAT('the transaction of connection ', trx_mysql_thread_id, ' ')), 'since ', trx_started) \
         FROM information_schema.innodb_trx WHERE trx_is_read_only = 0 OR trx_mysql_thread_id = CONNECTION_ID()"
    );
    let rows = connection.query(&query).await;
    connection.query("COMMIT").await?;

    let (own, others): (Vec<_>, Vec<_>) = rows?.into_iter().partition(|row| row.integer(0) == Some(1));
    let is_fresh = own.iter().any(|row| row.integer(1) == Some(1));
    Ok(is_fresh.then(|| others.iter().filter_map(|row| row.text(2)).map(str::to_owned).collect()))
}

/// The name of each statement, and the start of its text.
async fn statements(connection: &mut Connection, age: Duration) -> Result<Vec<(String, String)>> {
    // MySQL fails a query of `information_schema.processlist` while any statement has an emoji.
    let rows = connection.query("SHOW PROCESSLIST").await?;

    // It has Id at 0, Time at 5 and Info at 7.
    let old_enough = rows.iter().filter(|row| row.integer(5).is_none_or(|time| time.unsigned_abs() >= age.as_secs()));
    let statements = old_enough.filter_map(|row| {
        let name = format!("the statement of connection {}", row.text(0)?);
        Some((name, String::from_utf8_lossy(row.bytes(7)?).into_owned()))
    });
    Ok(statements.collect())
}

fn may_write(statement: &str) -> bool {
    let unquoted = statement.split('`').step_by(2);
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    let words: Vec<_> = unquoted.flat_map(|text| text.split(is_separator)).collect();
    let has = |wanted: &str| words.iter().any(|word| word.eq_ignore_ascii_case(wanted));

    // A long comment can hide the verb.
    WRITING_WORDS.into_iter().any(has) || (statement.len() >= SHOWN_BYTES && !has("select"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_does_not_hold_the_source_back() {
        assert!(may_write("/* job */ Insert t VALUES (1)") && may_write("UPDATE`t`SET`n`=1"));
        assert!(may_write(&format!("/* {}", "x".repeat(SHOWN_BYTES))));
        assert!(!may_write("SELECT t.`set`, updated_at FROM inserts t"));
    }
}
