//! The tables that the binlog's table ids stand for.

use std::collections::BTreeMap;
use std::rc::Rc;

use highwater_connect_api::{Error, Result};

use super::{SKIP_REMEDY, Stop};
use crate::binlog::Fields;
use crate::connection::malformed;
use crate::history::tables_of;
use crate::schema::{Change, TableName};
use crate::shared::Shared;
use crate::table::Table;
use crate::types::RowFormat;

/// A table gets a new id whenever it enters the server's cache, so the ids are unbounded.
const TABLE_IDS_MAX: usize = 8192;

#[derive(Default)]
pub struct Tables {
    /// The last table map of each id.
    maps: BTreeMap<u64, Map>,
    by_name: BTreeMap<TableName, Rc<Table>>,
}

/// A table map event and its meaning.
pub struct Map {
    pub body: Vec<u8>,
    pub name: TableName,
    pub binding: Binding,
}

pub enum Binding {
    Ignored,
    Decoded(Rc<Table>, RowFormat),
    Unreadable(Error),
}

impl Tables {
    pub fn handle_map(&mut self, body: Vec<u8>, shared: &Shared) -> Result<Option<Stop>> {
        let mut fields = Fields(&body);
        let id = fields.integer(6)?;
        if self.maps.get(&id).is_some_and(|known| known.body == body) {
            return Ok(None);
        }

        let _flags = fields.take(2)?;
        let name = shared.server.table_name(fields.name()?, fields.name()?);
        let binding = if !shared.settings.decodes(&name) {
            Binding::Ignored
        } else if let Some(table) = self.table(&name, shared)? {
            match table.row_type.bind(&body) {
                Ok(format) => Binding::Decoded(table, format),
                Err(error) => Binding::Unreadable(error),
            }
        } else if shared.history.has_searched {
            Binding::Unreadable(undefined(&name))
        } else {
            return Ok(Some(Stop::Undefined));
        };
        self.maps.insert(id, Map { body, name, binding });
        Ok(None)
    }

    pub fn map(&self, id: u64) -> Result<&Map> {
        self.maps.get(&id).ok_or_else(|| malformed("rows come without a table map"))
    }

    /// Drops what DDL has outdated.
    pub fn forget(&mut self, changes: &[Change]) {
        for name in changes.iter().flat_map(tables_of) {
            self.by_name.remove(name);
            self.maps.clear();
        }
    }

    /// Must be called between transactions, each of which repeats the maps that it needs.
    pub fn limit_memory(&mut self) {
        if self.maps.len() > TABLE_IDS_MAX {
            self.maps.clear();
        }
    }

    fn table(&mut self, name: &TableName, shared: &Shared) -> Result<Option<Rc<Table>>> {
        if !self.by_name.contains_key(name)
            && let Some(definition) = shared.history.catalog().table(name)
        {
            self.by_name.insert(name.clone(), Rc::new(Table::new(name, definition, shared)?));
        }
        Ok(self.by_name.get(name).cloned())
    }
}

fn undefined(name: &TableName) -> Error {
    let cause = format!("the columns of {name} are unknown here: the user cannot see it, or later DDL has changed it");
    Error::data(cause).with_remedy(format_args!(
        "Grant SELECT on the table, or exclude it. If the offset is Debezium's, run it past the DDL. {SKIP_REMEDY}"
    ))
}
