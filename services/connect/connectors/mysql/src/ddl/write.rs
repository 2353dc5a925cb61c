//! Finds the target of a write that was logged as a statement.

use super::parser::Parser;
use crate::schema::{Session, TableName};
use crate::types::Charset;

const MODIFIERS: &[&str] = &["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE"];

/// The table that a statement writes to, if its form allows only one. Any other table in it is only read.
pub fn written_table(sql: &[u8], session: &Session) -> Option<TableName> {
    let text = Charset::decode_statement(session.client_charset, sql);
    let mut parser = Parser::new(&text, session);
    let verb = parser.keyword();
    while parser.take_any(MODIFIERS) {}
    parser.take_any(&["INTO", "FROM"]);

    let table = parser.table_name().ok()?;
    let is_only_target = match verb.as_str() {
        "INSERT" | "REPLACE" => true,
        "UPDATE" => parser.is_at("SET"),
        "DELETE" => parser.is_done() || parser.is_at_any(&["WHERE", "ORDER", "LIMIT"]),
        _ => false,
    };
    is_only_target.then_some(table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Server;

    #[test]
    fn only_a_single_target_is_recognized() {
        let server = Server { is_mariadb: false, version: 80_403, lower_case_table_names: false };
        for (sql, expected) in [
            ("REPLACE INTO `percona`.`checksums` SELECT 1 FROM items", Some("percona.checksums")),
            ("/* a */ insert low_priority ignore log values ('items')", Some("shop.log")),
            ("UPDATE log SET n = (SELECT 1 FROM items)", Some("shop.log")),
            ("DELETE FROM log WHERE name = 'items'", Some("shop.log")),
            ("UPDATE log JOIN items SET n = 1", None),
            ("DELETE log FROM items AS log", None),
            ("DELETE FROM log USING items AS log", None),
            ("SELECT refill(1)", None),
        ] {
            let table = written_table(sql.as_bytes(), &Session::of_show_create(server, "shop"));
            assert_eq!(table.map(|name| name.to_string()).as_deref(), expected, "{sql}");
        }
    }
}
