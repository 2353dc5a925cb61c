//! Parses foreign keys.

use super::Understood;
use super::parser::Parser;
use super::table::Action;
use crate::schema::{ForeignKey, Reaction};

impl Parser<'_> {
    /// What follows `FOREIGN KEY`. `constraint` is empty if the clause has no such name.
    pub(super) fn foreign_key(&mut self, constraint: String) -> Understood<Action> {
        let if_absent = self.take("IF NOT EXISTS");
        let index = if self.is_at("(") { String::new() } else { self.name()? };
        let columns = self.key_columns()?;
        self.require("REFERENCES")?;

        // Since 8.0.16, MySQL does not name the constraint after its index.
        let server = self.session.server;
        let takes_index_name = constraint.is_empty() && (server.is_mariadb || server.version < 80_016);
        let name = if takes_index_name { index } else { constraint };
        Ok(Action::AddForeignKey { key: ForeignKey { name, ..self.reference(columns)? }, if_absent })
    }

    /// What follows `REFERENCES` in a column's definition. MySQL ignores it before version 9.
    pub(super) fn column_reference(&mut self, column: &str) -> Understood<Option<ForeignKey>> {
        let key = self.reference(vec![column.to_owned()])?;
        let server = self.session.server;
        Ok((server.is_mariadb || server.version >= 9_00_00).then_some(key))
    }

    fn reference(&mut self, columns: Vec<String>) -> Understood<ForeignKey> {
        let parent = self.table_name_in(&self.target_database.clone())?;
        let parent_columns = if self.is_at("(") {
            self.key_columns()?
        } else if self.session.server.is_mariadb {
            columns.clone()
        } else {
            Vec::new()
        };
        self.take_any(&["MATCH FULL", "MATCH PARTIAL", "MATCH SIMPLE"]);

        let mut on_delete = self.reaction("ON DELETE");
        let on_update = self.reaction("ON UPDATE");
        on_delete = on_delete.or(self.reaction("ON DELETE"));
        Ok(ForeignKey { name: String::new(), columns, parent, parent_columns, on_delete, on_update })
    }

    /// Consumes an event with its action, if it is next. `InnoDB` takes `SET DEFAULT` for `RESTRICT`.
    fn reaction(&mut self, event: &str) -> Option<Reaction> {
        if self.take(&format!("{event} CASCADE")) {
            return Some(Reaction::Cascade);
        }
        if self.take(&format!("{event} SET NULL")) {
            return Some(Reaction::SetNull);
        }
        for refusal in ["RESTRICT", "NO ACTION", "SET DEFAULT"] {
            self.take(&format!("{event} {refusal}"));
        }
        None
    }

    fn key_columns(&mut self) -> Understood<Vec<String>> {
        self.require("(")?;
        let columns = self.list(|parser| {
            let name = parser.name()?;
            parser.skip_item();
            Ok(name)
        })?;
        self.require(")")?;
        Ok(columns)
    }
}
