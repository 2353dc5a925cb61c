//! One version of a captured table: which columns its keys and values have, and how its rows become records.

use highwater_connect_api::model::{Field, SchemaBuilder, Value};
use highwater_connect_api::{Data, Error, Record, Result, WarningKind};
use highwater_connect_capture::{Collection, Common, TableColumns};

use crate::envelope::{Provenance, Sources};
use crate::online_migration::originals;
use crate::schema::{ROW_ID, TableDefinition, TableName};
use crate::shared::Shared;
use crate::types::{Modes, RowType};

pub struct Table {
    pub name: TableName,
    /// `DATABASE.TABLE`.
    pub qualified_name: String,
    pub definition: TableDefinition,
    pub row_type: RowType,
    /// The columns that identify a row, by which snapshots are ordered.
    pub primary_key: Vec<usize>,
    pub is_captured: bool,
    pub has_signals: bool,
    collection: Collection,
    key_columns: Vec<usize>,
    value_columns: Vec<usize>,
}

impl Table {
    pub fn new(name: &TableName, definition: &TableDefinition, shared: &Shared) -> Result<Self> {
        let common = &shared.settings.common;
        let qualified_name = name.to_string();
        let has_signals = common.is_signal_table(&qualified_name);

        let columns = &definition.columns;
        let primary_key = definition.primary_key();
        let key_columns = key_columns(common, &qualified_name, definition)?;
        let is_allowed = |index: &usize| is_column_captured(name, definition, *index, shared);
        let value_columns: Vec<_> = (0..columns.len()).filter(is_allowed).collect();
        let identifying = [key_columns.as_slice(), &primary_key].concat();
        let is_used = |index| has_signals || value_columns.contains(&index) || identifying.contains(&index);

        let mut table = Self {
            name: name.clone(),
            definition: definition.clone(),
            row_type: RowType::new(name, definition, &Modes::new(&common.config), &is_used, &identifying)?,
            is_captured: shared.settings.captures(name),
            collection: Collection::new(common, &name.database, &name.table),
            qualified_name,
            primary_key,
            has_signals,
            key_columns,
            value_columns,
        };
        table.check_field_names(common)?;
        table.report_inherited_exclusions(shared);
        table.check_namesakes(shared)?;
        table.define_schemas(common, &shared.sources);
        Ok(table)
    }

    /// The names of the columns that its records have.
    pub fn published_columns(&self) -> impl Iterator<Item = &str> {
        let is_published = |index: &usize| self.key_columns.contains(index) || self.value_columns.contains(index);
        (0..self.definition.columns.len()).filter(is_published).map(|index| &*self.definition.columns[index].name)
    }

    /// Whether its records have a key, which `message.key.columns` can give to any table.
    pub fn has_record_key(&self) -> bool {
        !self.key_columns.is_empty()
    }

    pub fn key(&self, row: &[Value]) -> Data {
        self.collection.key(self.key_columns.iter().map(|index| row[*index].clone()).collect())
    }

    pub fn has_same_key(&self, before: &[Value], after: &[Value]) -> bool {
        self.key_columns.iter().all(|index| before[*index] == after[*index])
    }

    /// A text that identifies a row, whether it comes from a query or from the binlog.
    pub fn row_id(&self, row: &[Value]) -> String {
        format!("{:?}", self.primary_key.iter().map(|index| &row[*index]).collect::<Vec<_>>())
    }

    /// A change event. `rows` are the row before and the row after, and `block` is the place in a transaction, or null.
    pub fn record(
        &self,
        op: &str,
        rows: [Option<Vec<Value>>; 2],
        at: &Provenance,
        block: Value,
        sources: &Sources,
    ) -> Record {
        let key = rows.iter().flatten().next_back().map_or(Data::NULL, |row| self.key(row));
        let rows = rows.map(|row| row.map_or(Value::Null, |row| self.value(row)));
        let source = sources.value(&self.name.database, Some(&self.name.table), at);
        self.collection.change(op, key, rows, source, block)
    }

    fn value(&self, mut row: Vec<Value>) -> Value {
        if row.len() == self.value_columns.len() {
            return Value::Struct(row);
        }
        Value::Struct(self.value_columns.iter().map(|index| std::mem::replace(&mut row[*index], Value::Null)).collect())
    }

    fn report_inherited_exclusions(&self, shared: &Shared) {
        if !self.is_captured || !originals(&self.name.table).is_empty() {
            return;
        }

        for (index, column) in self.definition.columns.iter().enumerate() {
            if self.value_columns.contains(&index) {
                continue;
            }

            let subject = format!("{}.{}", self.name, column.name);
            if shared.settings.common.columns.allows(&subject) {
                let message = format!(
                    "The column {subject} is left out, because it may be an excluded column that was renamed or \
                     copied. Add it to column.exclude.list, or remove the old name there and take a snapshot."
                );
                shared.context.warnings.raise(WarningKind::OmittedColumn, &subject, message);
            }
        }
    }

    fn check_namesakes(&self, shared: &Shared) -> Result<()> {
        if !self.is_captured {
            return Ok(());
        }

        let mut columns = column_names(&self.name, &self.definition);
        // The server fills a generated key itself.
        let names = |indexes: &[usize]| -> Vec<_> {
            indexes.iter().map(|index| columns.all[*index]).filter(|name| *name != ROW_ID).collect()
        };
        columns.published = names(&self.value_columns);
        columns.key = names(&self.key_columns);
        shared.namesakes.check(&shared.settings.common, &columns, &shared.excluded_names)
    }

    fn check_field_names(&self, common: &Common) -> Result<()> {
        for indexes in [&self.key_columns, &self.value_columns] {
            let names = indexes.iter().map(|index| self.definition.columns[*index].name.as_str());
            common.check_field_names(&self.name, names)?;
        }
        Ok(())
    }

    fn define_schemas(&mut self, common: &Common, sources: &Sources) {
        let names: Vec<_> = self.definition.columns.iter().map(|column| common.field_name(&column.name)).collect();
        let fields = |columns: &[usize], structs: &mut SchemaBuilder| {
            columns.iter().map(|index| Field::new(&names[*index], self.row_type.ty(*index, structs))).collect()
        };
        self.collection.define(
            |structs| fields(&self.key_columns, structs),
            |structs| fields(&self.value_columns, structs),
            |structs| sources.ty(structs),
        );

        if common.config.boolean("extended.headers.enabled") {
            let fields = self.value_columns.iter().map(|index| (*index, names[*index].as_str()));
            self.collection.columns_header = Some(self.row_type.columns_header(fields));
        }
    }
}

/// Whether the column filters let the column at `index` through, under all names that it has had.
pub fn is_column_captured(name: &TableName, definition: &TableDefinition, index: usize, shared: &Shared) -> bool {
    let filter = &shared.settings.common.columns;
    let column = &definition.columns[index];
    let names = column.former_names.iter().chain([&column.name]).map(String::as_str);
    let aliases = shared.history.catalog().column_aliases(name, definition, column);
    filter.allows_column(&[name.to_string()], names) && !aliases.iter().any(|alias| filter.excludes(alias))
}

fn key_columns(common: &Common, table: &str, definition: &TableDefinition) -> Result<Vec<usize>> {
    let Some(patterns) = common.key_columns(table) else { return Ok(definition.primary_key()) };
    let mut key = Vec::new();
    for pattern in patterns {
        for (index, column) in definition.columns.iter().enumerate() {
            if pattern.selects(&column.name) && !key.contains(&index) {
                key.push(index);
            }
        }
    }

    if key.is_empty() {
        return Err(Error::config(format_args!("message.key.columns names no column of {table}"))
            .with_remedy("Correct the names, or remove the table from the key."));
    }
    Ok(key)
}

/// The names of a table's columns, as if none were excluded.
pub fn column_names<'a>(name: &TableName, definition: &'a TableDefinition) -> TableColumns<'a> {
    let all: Vec<_> = definition.columns.iter().map(|column| column.name.as_str()).collect();
    let key = definition.primary_key().into_iter().map(|index| all[index]).collect();
    TableColumns { table: name.to_string(), ancestors: &[], published: all.clone(), key, generated: Vec::new(), all }
}
