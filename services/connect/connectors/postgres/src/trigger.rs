//! The event trigger, which runs inside each migration of the application.
//!
//! It looks only at the tables that the statement has changed. It keeps them in the right publications, and writes
//! their new shapes to the WAL as logical messages. Any user can write such a message, so they are signed with a
//! number that only superusers can read. A sequence holds it, since no publication includes one with its tables.
//!
//! A migration is a DDL statement, and a shape is a table's definition in the catalog at one moment.

use highwater_connect_api::Result;
use highwater_connect_net::postgres::quote;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::escape::escape_literal;

use crate::catalog::{USER_TABLE, has_identity, partition_tree};
use crate::connection::{Connection, FORMATS, LOCK_TIMEOUT};
use crate::history::Migration;
use crate::settings::Settings;
use crate::shape::{Partition, Shape};

/// Precedes the slot's name in the prefix of a message.
pub const MESSAGE_PREFIX: &str = "highwater.migration.";
/// The events, each with the end of its trigger's name and its filter.
const EVENTS: [(&str, &str); 3] = [
    (
        "end",
        "ddl_command_end WHEN TAG IN ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'ALTER TABLE', 'CREATE SCHEMA')",
    ),
    ("drop", "sql_drop"),
    ("rewrite", "table_rewrite"),
];
/// Starts a transaction that changes the schema `highwater`, which all connectors of a database share.
const SETUP: &str = "SELECT pg_advisory_xact_lock(hashtextextended('highwater.trigger', 0)); \
    CREATE SCHEMA IF NOT EXISTS highwater; CREATE SEQUENCE IF NOT EXISTS highwater.secret MINVALUE -9223372036854775808; \
    SELECT setval('highwater.secret', hashtextextended(random() || ' ' || random(), 0)) FROM highwater.secret \
      WHERE NOT is_called;";

/// Creates or updates the connector's trigger. Returns whether nothing else reads the database's changes.
pub async fn install(connection: &mut Connection, settings: &Settings) -> Result<bool> {
    let hash = md5_hash(settings.slot.as_bytes(), b"", [0; 4]);
    let name = format!("highwater_{:.36}_{}", settings.slot, &hash[3..11]);

    let sql = format!(
        "SELECT EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('highwater') \
             AND proname NOT IN ('{name}', {})) OR \
           EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND slot_name <> '{}')",
        escape_literal(&settings.publication),
        settings.slot
    );
    let is_alone = !connection.query_one(&sql).await?.is_true(0);

    let mut sql = format!("{SETUP}{}{}", function(&name, settings), triggers(&name));

    // Version 0.1.0 has left a trigger with the publication's name, which lists every table. Other readers may need it.
    if is_alone {
        sql += &format!("DROP FUNCTION IF EXISTS highwater.{}() CASCADE;", quote(&settings.publication));
    }
    connection.query(&sql).await.map_err(|error| error.about("cannot create the event trigger"))?;
    Ok(is_alone)
}

/// The content of a message, if the trigger has written it in transaction `xid`.
pub async fn verify(connection: &mut Connection, message: &[u8], xid: u32) -> Result<Option<(Shape, Migration)>> {
    let Some((claimed, content)) = str::from_utf8(message).ok().and_then(|text| text.split_once(' ')) else {
        return Ok(None);
    };
    let Ok(parsed) = serde_json::from_str(content) else { return Ok(None) };

    let digits = hex::encode(content);
    let sql = format!("SELECT {}", signature(&format!("decode('{digits}', 'hex')"), &xid.to_string()));
    Ok((connection.query_one(&sql).await?.text(0) == claimed).then_some(parsed))
}

/// An SQL expression that signs the expressions `bytes` and `xid` with the secret.
fn signature(bytes: &str, xid: &str) -> String {
    format!("(SELECT encode(sha256({bytes} || int8send({xid}) || int8send(last_value)), 'hex') FROM highwater.secret)")
}

/// The statement that defines the trigger function.
fn function(name: &str, settings: &Settings) -> String {
    let slot = &settings.slot;
    let filter = filter(settings);
    let [main, inserts] = settings.publications().map(|name| escape_literal(&name));
    let kind = "CASE WHEN to_jsonb(p) ->> 'pubviaroot' = 'true' THEN NOT c.relispartition ELSE c.relkind = 'r' END";
    let body = format!(
        include_str!("trigger.sql"),
        flag = format_args!("'highwater.recomputed_{slot}'"),
        has_identity = has_identity(settings),
        inserts = inserts,
        is_captured = format_args!("{USER_TABLE} AND {kind} AND {filter}"),
        list = format_args!("'highwater.rewritten_{slot}'"),
        main = main,
        partition = Partition::sql("false"),
        prefix = format_args!("'{MESSAGE_PREFIX}{slot}'"),
        shape = Shape::sql("pg_relation_size(l.oid) > 0", settings),
        signature = signature("convert_to(item.content, 'UTF8')", "txid_current() % 4294967296"),
        slot = format_args!("'{slot}'"),
        tree = partition_tree("c.oid"),
    );

    format!(
        "CREATE OR REPLACE FUNCTION highwater.{}() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER \
           SET search_path = pg_catalog, pg_temp SET jit = off SET {LOCK_TIMEOUT} SET {} AS {};",
        quote(name),
        FORMATS.join(" SET "),
        escape_literal(&body)
    )
}

/// The statements that bind the function `name` to each of the [`EVENTS`].
fn triggers(name: &str) -> String {
    let trigger = |(suffix, event)| {
        format!(
            "DROP EVENT TRIGGER IF EXISTS {name}_{suffix}; \
             CREATE EVENT TRIGGER {name}_{suffix} ON {event} EXECUTE FUNCTION highwater.{name}(); \
             ALTER EVENT TRIGGER {name}_{suffix} ENABLE ALWAYS;"
        )
    };
    EVENTS.map(trigger).concat()
}

/// A condition on `pg_class c` and `pg_namespace n` that holds for at least the captured tables.
fn filter(settings: &Settings) -> String {
    let mut conditions = vec!["true".to_owned()];
    for (stem, name) in [("schema", "n.nspname"), ("table", "(n.nspname || '.' || c.relname)")] {
        for (kind, operator) in [("include", "~*"), ("exclude", "!~*")] {
            let patterns = settings.config.list(&format!("{stem}.{kind}.list"));
            if !patterns.is_empty() && patterns.iter().all(|pattern| is_portable(pattern)) {
                let pattern = escape_literal(&format!("^({})$", patterns.join("|")));
                conditions.push(format!("{name} {operator} {pattern}"));
            }
        }
    }
    conditions.join(" AND ")
}

/// Whether a pattern means the same to PostgreSQL as to Java.
fn is_portable(pattern: &str) -> bool {
    let plain = pattern.replace(r"\.", "_").replace(r"\d", "_");
    let has_extension = ["(?", "*+", "++", "?+", "[[", "[."].iter().any(|syntax| plain.contains(syntax));
    !has_extension && plain.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "_ .*+?|()[]^$-".contains(symbol))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_of_both_dialects_reach_the_server() {
        assert_eq!([r"public\.t_\d+", "a.(b|c).*", "[a-z]+"].map(is_portable), [true; 3]);
        assert_eq!([r"\Qa\E", "(?!a).*", r"a\b", "a*+", "größe"].map(is_portable), [false; 5]);
    }
}
