//! A captured table: its topic, its schemas, and its rows as values.
//!
//! A relation is pgoutput's description of a table. A column's index is its position in a row; its number is the
//! catalog's `attnum`, which survives a rename. An old row is the image before an update or a delete.
//!
//! Headers carry what Debezium's envelope cannot: `__highwater.columns` identifies the columns, `__highwater.unchanged`
//! lists the TOAST values that were not sent, and `__highwater.exact` has the text of values that their fields only
//! approximate.

mod layout;

use highwater_connect_api::model::{Field, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Error, Header, Object, Result, WarningKind, Warnings};
use highwater_connect_capture::{Collection, StreamedRows, TableColumns, hints};

use self::layout::Layout;
use crate::catalog::{self, Definition};
use crate::connection::{Connection, malformed};
use crate::envelope;
use crate::pgoutput::{Cell, Relation};
use crate::settings::Settings;
use crate::shape::Shape;
use crate::task::Shared;
use crate::types::{Mapping, Rounding, SqlType};

const OUT_OF_RANGE_REMEDY: &str = "For a number, set decimal.handling.mode=string. For a timestamp, change \
                                   time.precision.mode. Otherwise exclude the column.";

/// A captured table, as of one description in the stream or the snapshot.
pub struct Table {
    /// The OID and the numbers of the columns that identify a row. It survives a rename, but no new key.
    pub id: String,
    pub relation: Relation,
    pub collection: Collection,
    /// What the catalog had when the table was loaded. It may be ahead of the stream.
    pub definitions: Vec<Definition>,
    /// The number of each of the relation's columns, if they could be identified.
    pub numbers: Option<Vec<i16>>,
    /// Whether its rows are unique, and the record of every change has a key.
    pub is_keyed: bool,
    /// The generated columns that the filters allow and the stream lacks, unless the publication chooses the columns.
    unsent: Vec<String>,
    /// The error if two columns have one field, or if one may be the copy of an excluded column.
    objection: Option<Error>,
    /// The key's columns that a mode can round, by their places, unless the user has accepted that.
    rounded_key: Vec<(usize, Rounding)>,
    warnings: Warnings,
    key: Vec<Column>,
    value: Vec<Column>,
}

/// What the catalog has about a relation now.
pub struct Description {
    shape: Option<Shape>,
    definitions: Vec<Definition>,
    types: Vec<SqlType>,
    has_column_list: bool,
}

#[derive(Clone)]
struct Column {
    /// Its place in a row.
    index: usize,
    field: String,
    mapping: Mapping,
    is_required: bool,
    is_identity: bool,
    default: Option<Value>,
    placeholder: Value,
}

impl Table {
    pub fn new(relation: &Relation, description: Description, shared: &Shared) -> Self {
        let Shared { settings, history, context, .. } = shared;
        let layout = Layout::new(relation, history, description.shape.as_ref(), settings);

        let mut table = Self {
            id: relation.oid.to_string(),
            relation: relation.clone(),
            collection: Collection::new(&settings.common, &relation.schema, &relation.name),
            definitions: description.definitions,
            numbers: layout.numbers.clone(),
            is_keyed: false,
            unsent: layout.generated().filter(|_| !description.has_column_list).map(str::to_owned).collect(),
            objection: None,
            rounded_key: Vec::new(),
            warnings: context.warnings.clone(),
            key: Vec::new(),
            value: Vec::new(),
        };
        table.add_columns(&layout, &description.types, shared);
        table.objection = table.check_names(description.shape.as_ref(), shared).err();
        table.build_schemas();
        if settings.accepts_gaps(&table.name()) {
            table.rounded_key.clear();
        }

        let has_own_key = settings.common.key_columns(&table.name()).is_none();
        let has_unique_rows = has_own_key || table.definitions.iter().any(|column| column.order_position.is_some());
        let is_key_logged = !table.key.is_empty() && table.key.iter().all(|column| column.is_identity);
        table.is_keyed = has_unique_rows && is_key_logged;

        // The offsets of earlier versions have rows under the OID alone.
        if !shared.streamed.has_table(&table.id) {
            for (number, _) in table.identifying_columns().unwrap_or_default() {
                table.id += &format!(" {number}");
            }
        }

        if settings.config.boolean("extended.headers.enabled") {
            table.collection.columns_header = table.describe_columns(&layout, &description.types);
        }
        table
    }

    fn describe_columns(&self, layout: &Layout, types: &[SqlType]) -> Option<Header> {
        let numbers = self.numbers.as_ref()?;
        let mut content = hints::Columns::new(self.relation.oid.into());
        for column in self.columns() {
            let attribute = &self.relation.columns[column.index];
            let type_oid = json_oid(&types[column.index]).unwrap_or(attribute.type_oid);
            let ty = Some((type_oid, attribute.modifier));
            content.add(&column.field, numbers[column.index].into(), ty, layout.missing(column.index));
        }
        Some(content.header())
    }

    fn add_columns(&mut self, layout: &Layout, types: &[SqlType], shared: &Shared) {
        let common = &shared.settings.common;
        let config = &common.config;
        let key = layout.key(&self.warnings);
        let mut omitted = Vec::new();
        for (index, (attribute, ty)) in layout.relation.columns.iter().zip(types).enumerate() {
            let is_key = key.contains(&index);
            let is_captured = layout.is_captured(index);
            if !is_captured && layout.is_allowed_by_name(index) {
                omitted.push(format!("{} (excluded under a former name, or in a table like this one)", attribute.name));
                shared.namesakes.set_withheld(format!("{}.{}", self.name(), attribute.name), true);
            }

            // A key needs all its columns, so one of an unknown type is sent as text.
            let Some(mapping) = Mapping::new(ty, config).or(is_key.then_some(Mapping::Text(""))) else { continue };

            let definition = self.definitions.iter().find(|definition| Some(definition.number) == layout.number(index));
            let column = Column {
                index,
                field: common.field_name(&attribute.name),
                is_required: layout.is_required(index),
                is_identity: attribute.is_identity,
                default: definition.and_then(|definition| mapping.default(&definition.default)),
                placeholder: mapping.placeholder(config.string("unavailable.value.placeholder")),
                mapping,
            };
            if is_key {
                self.key.push(column.clone());
                self.rounded_key.extend(Rounding::new(ty, config).map(|rounding| (index, rounding)));
            }
            if is_captured {
                self.value.push(column);
            }
        }
        self.key.sort_by_key(|column| key.iter().position(|index| *index == column.index));

        self.report_omitted(&omitted);
    }

    fn check_names(&self, shape: Option<&Shape>, shared: &Shared) -> Result<()> {
        let all: Vec<_> = self.relation.columns.iter().map(|column| column.name.as_str()).collect();
        let columns = TableColumns {
            table: self.name(),
            ancestors: shape.map_or(&[], |shape| &shape.ancestors),
            published: self.value.iter().map(|column| all[column.index]).collect(),
            key: self.key.iter().map(|column| all[column.index]).collect(),
            generated: shape.map(Shape::generated).unwrap_or_default(),
            all,
        };

        let common = &shared.settings.common;
        shared.namesakes.check(common, &columns, &shared.history.excluded_names)?;
        common.check_field_names(self.name(), columns.published.into_iter())
    }

    fn report_omitted(&self, omitted: &[String]) {
        let name = self.name();
        if omitted.is_empty() {
            self.warnings.clear(WarningKind::OmittedColumn, &name);
        } else {
            let remedy = "If that is intended, list them in column.exclude.list.";
            let message = format!("Records of {name} lack these columns: {}. {remedy}", omitted.join(", "));
            self.warnings.raise(WarningKind::OmittedColumn, &name, message);
        }
    }

    fn build_schemas(&mut self) {
        self.collection.define(
            |structs| self.key.iter().map(|column| column.field(structs)).collect(),
            |structs| self.value.iter().map(|column| column.field(structs)).collect(),
            envelope::source_type,
        );
    }

    /// `SCHEMA.TABLE`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.relation.schema, self.relation.name)
    }

    /// Whether records have this column.
    pub fn uses(&self, index: usize) -> bool {
        self.columns().any(|column| column.index == index)
    }

    /// The column at `index` as the catalog has it now, if it still has the same type.
    pub fn definition(&self, index: usize) -> Option<&Definition> {
        let number = self.numbers.as_ref()?[index];
        let definition = self.definitions.iter().find(|definition| definition.number == number)?;
        (definition.attribute.type_oid == self.relation.columns[index].type_oid).then_some(definition)
    }

    /// Whether a column is part of the unique key, and the user may select it.
    pub fn identifies_rows(&self, index: usize) -> bool {
        self.definition(index).is_some_and(|column| column.order_position.is_some() && column.is_readable)
    }

    /// A text that identifies a row in the stream and in the snapshot, if both have all columns of the unique key.
    pub fn row_id(&self, row: &[Cell]) -> Option<String> {
        let part = |(number, index): (i16, usize)| Some(format!("{number} {}", row[index].text()?));
        let parts: Vec<_> = self.identifying_columns()?.into_iter().map(part).collect::<Option<_>>()?;
        (!parts.is_empty()).then(|| parts.join("\0"))
    }

    /// The number and the index of each column of a [row's id](Self::row_id).
    fn identifying_columns(&self) -> Option<Vec<(i16, usize)>> {
        let numbers = self.numbers.as_ref()?;
        let mut indexes = Vec::new();
        for column in self.definitions.iter().filter(|column| column.order_position.is_some()) {
            indexes.push(numbers.iter().position(|number| *number == column.number).filter(|_| column.is_readable)?);
        }
        // A deferrable primary key gives no order.
        if indexes.is_empty() && self.is_keyed {
            indexes.extend(self.key.iter().map(|column| column.index));
        }
        Some(indexes.into_iter().map(|index| (numbers[index], index)).collect())
    }

    /// The OID in an [id](Self::id).
    pub fn oid_of(id: &str) -> Option<u32> {
        id.split(' ').next()?.parse().ok()
    }

    /// Whether the stream has sent a row's insert ahead of the first snapshot.
    pub fn is_streamed(&self, row: &[Cell], streamed: &StreamedRows) -> bool {
        streamed.has_table(&self.id) && self.row_id(row).is_some_and(|id| streamed.contains(&self.id, &id))
    }

    /// Whether an old row has the whole key. A partition may log less than the identity of its root promises.
    pub fn has_key(&self, old: &[Cell]) -> bool {
        self.key.iter().all(|column| column.is_identity && (!column.is_required || old[column.index] != Cell::Null))
    }

    /// The headers that say what the fields cannot say about a row.
    pub fn row_headers(&self, row: &[Cell]) -> Vec<Header> {
        value_headers(self.columns(), row)
    }

    /// [`Self::row_headers`] for the key alone. A tombstone has them too, and must not keep a deleted row's values.
    pub fn key_headers(&self, row: &[Cell]) -> Vec<Header> {
        value_headers(self.key.iter(), row)
    }

    /// Whether an update changes the record's key. An old row has only the columns of the replica identity.
    pub fn changes_key(&self, old: &[Cell], new: &[Cell]) -> bool {
        self.has_key(old) && self.key.iter().any(|column| old[column.index] != new[column.index])
    }

    pub fn check_width(&self, row: &[Cell]) -> Result<()> {
        if row.len() == self.relation.columns.len() { Ok(()) } else { Err(malformed("a row does not fit its table")) }
    }

    fn check_objection(&self) -> Result<()> {
        self.objection.clone().map_or(Ok(()), Err)
    }

    /// Fails if the record of a new row would lack a column.
    pub fn check_columns(&self) -> Result<()> {
        self.check_objection()?;
        if self.unsent.is_empty() {
            return Ok(());
        }

        let names: Vec<_> = self.unsent.iter().map(|column| format!("{}.{column}", self.name())).collect();
        let remedy = "Leave them out with column.exclude.list, and let the copies compute them. PostgreSQL 18 sends \
                      stored ones if the publication has publish_generated_columns = stored.";
        let cause = format!("PostgreSQL does not send these generated columns: {}", names.join(","));
        Err(Error::config(cause).with_remedy(remedy))
    }

    /// Fails if another row could have the same key in its records.
    fn check_key(&self, row: &[Cell]) -> Result<()> {
        for (index, rounding) in &self.rounded_key {
            if row[*index].text().is_some_and(|text| rounding.changes(text)) {
                let column = &self.relation.columns[*index].name;
                let key = rounding.key();
                let cause = format!("{key} rounds a key in {}.{column}, so copies would merge rows", self.name());
                let remedy =
                    format!("Remove {key}. If no two keys are that close, add the table to incomplete.tables.");
                return Err(Error::config(cause).with_remedy(remedy));
            }
        }
        Ok(())
    }

    /// The key and the value of a new row.
    ///
    /// A required column that is null becomes optional. The row is then older than the constraint, or the value has no
    /// representation.
    pub fn new_row(&mut self, row: &[Cell]) -> Result<(Data, Value)> {
        self.check_columns()?;
        self.check_key(row)?;

        let key = self.values(&self.key, row)?;
        let value = self.values(&self.value, row)?;

        let is_key_widened = allow_nulls(&mut self.key, &key);
        let is_value_widened = allow_nulls(&mut self.value, &value);
        if is_key_widened || is_value_widened {
            self.build_schemas();
        }
        Ok((self.collection.key(key), Value::Struct(value)))
    }

    /// The key and the value of an old row. Required columns that it lacks get their default, or zero.
    pub fn old_row(&self, row: &[Cell]) -> Result<(Data, Value)> {
        self.check_objection()?;
        let completed = |columns: &[Column]| {
            let complete = |(value, column): (Value, &Column)| match value {
                Value::Null if column.is_required => column.default.clone().unwrap_or_else(|| column.mapping.zero()),
                value => value,
            };
            Ok::<_, Error>(self.values(columns, row)?.into_iter().zip(columns).map(complete).collect())
        };

        let key = if self.has_key(row) { self.collection.key(completed(&self.key)?) } else { Data::NULL };
        Ok((key, Value::Struct(completed(&self.value)?)))
    }

    fn columns(&self) -> impl Iterator<Item = &Column> {
        self.key.iter().chain(&self.value)
    }

    fn values(&self, columns: &[Column], row: &[Cell]) -> Result<Vec<Value>> {
        let mut values = Vec::with_capacity(columns.len());
        for column in columns {
            let value = match row[column.index] {
                Cell::Null => Value::Null,
                Cell::Unchanged => column.placeholder.clone(),
                Cell::Text(text) => column.mapping.value(text).ok_or_else(|| {
                    Error::data(format_args!("a value of {}.{} is out of range", self.name(), column.field))
                        .with_remedy(OUT_OF_RANGE_REMEDY)
                })?,
            };
            if matches!(value, Value::Null) && row[column.index] != Cell::Null {
                self.report_null(column, row[column.index]);
            }
            values.push(value);
        }
        Ok(values)
    }

    /// Warns of a field that is null in place of a value. Consumers that ignore the headers take it for NULL.
    fn report_null(&self, column: &Column, cell: Cell) {
        let (what, remedy) = if cell == Cell::Unchanged {
            ("an unchanged large value", "__highwater.unchanged, set the table's REPLICA IDENTITY to FULL")
        } else {
            ("a number that is no decimal", "__highwater.exact, set decimal.handling.mode=string")
        };
        let name = format!("{}.{}", self.name(), column.field);
        let message =
            format!("Field {name} is null in place of {what}. For consumers that ignore the header {remedy}.");
        self.warnings.raise(WarningKind::OmittedColumn, &name, message);
    }
}

impl Description {
    pub async fn read(connection: &mut Connection, settings: &Settings, relation: &Relation) -> Result<Self> {
        Ok(Self {
            shape: Shape::read(connection, settings, [relation.oid]).await?.pop(),
            definitions: catalog::columns(connection, settings, relation.oid).await?,
            types: catalog::types(connection, &relation.columns).await?,
            has_column_list: catalog::has_column_list(connection, settings, relation.oid).await?,
        })
    }
}

impl Column {
    fn field(&self, structs: &mut SchemaBuilder) -> Field {
        let ty = Type { optional: !self.is_required, default: self.default.clone(), ..self.mapping.ty(structs) };
        Field::new(&self.field, ty)
    }
}

/// Makes the required columns optional whose values are null. Returns whether there were any.
fn allow_nulls(columns: &mut [Column], values: &[Value]) -> bool {
    let mut is_widened = false;
    for (column, value) in columns.iter_mut().zip(values) {
        if column.is_required && matches!(value, Value::Null) {
            column.is_required = false;
            is_widened = true;
        }
    }
    is_widened
}

fn value_headers<'a>(columns: impl Iterator<Item = &'a Column>, row: &[Cell]) -> Vec<Header> {
    let mut unchanged = Vec::new();
    let mut exact = Object::new();
    for column in columns {
        match row[column.index] {
            Cell::Unchanged => unchanged.push(column.field.as_str()),
            Cell::Text(text) if column.mapping.is_lossy(text) => {
                exact.insert(column.field.clone(), text.into());
            }
            Cell::Text(_) | Cell::Null => {}
        }
    }

    hints::value_headers(&unchanged, exact)
}

/// The OID of `json` or `json[]`, also for a domain over them, whose own OID would not tell a sink to keep the text.
fn json_oid(ty: &SqlType) -> Option<u32> {
    (ty.name == "json").then_some(if ty.is_array { 199 } else { 114 })
}
