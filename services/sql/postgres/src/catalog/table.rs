//! A system table as DataFusion reads it. Its rows are built when its scan is planned.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, new_empty_array};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::create_physical_expr;
use datafusion::physical_plan::ExecutionPlan;

use super::definitions::Definition;
use super::rows::{Row, Rows};
use super::snapshot::{Entry, Snapshot};
use crate::{SqlState, types};

/// The rows of one scan of a table that lists columns.
const COLUMNS_MAX: usize = 100_000;

/// A system table in one statement.
#[derive(Debug)]
pub(super) struct SystemTable {
    pub definition: &'static Definition,
    schema: SchemaRef,
    snapshot: Arc<Snapshot>,
}

impl SystemTable {
    pub fn new(definition: &'static Definition, snapshot: Arc<Snapshot>) -> Self {
        let schema = Arc::new(Schema::new(definition.fields(snapshot.context.time_zone())));
        Self { definition, schema, snapshot }
    }

    /// The relations whose rows may pass all filters, each with the values that those rows share.
    pub fn relations(&self, filters: &[Expr]) -> Result<Vec<(&Entry, Row)>> {
        let rows = Rows::of(self.definition);
        let row_of = |entry| match rows {
            Rows::Relations(row_of) => Some((entry, row_of(&self.snapshot, entry)?)),
            Rows::Columns(row_of, _) => Some((entry, row_of(entry))),
            Rows::Empty | Rows::Local(_) => None,
        };
        let mut relations: Vec<_> = self.snapshot.entries()?.values().filter_map(row_of).collect();

        for filter in filters {
            let rows: Vec<_> = relations.iter().map(|(_, row)| row).collect();
            if let Some(verdicts) = self.evaluate(filter, &rows) {
                let mut verdicts = verdicts.iter();
                relations.retain(|_| verdicts.next() == Some(Some(true)));
            }
        }
        Ok(relations)
    }

    /// `None` if the rows lack a column of the filter, or if it fails. The plan applies it again in any case.
    fn evaluate(&self, filter: &Expr, rows: &[&Row]) -> Option<BooleanArray> {
        let mut projection = Vec::new();
        for column in filter.column_refs() {
            if rows.iter().any(|row| row.value(&column.name).is_none()) {
                return None;
            }
            projection.push(self.schema.index_of(&column.name).ok()?);
        }

        let batch = self.batch(rows, &projection).ok()?;
        let schema = DFSchema::try_from(batch.schema()).ok()?;
        let filter = unnormalize_col(filter.clone());
        let filter =
            create_physical_expr(&filter, &schema, &ExecutionProps::new(), &PhysicalPlanningContext::default());
        let verdicts = filter.ok()?.evaluate(&batch).ok()?.into_array(rows.len()).ok()?;
        as_boolean_array(&verdicts).ok().cloned()
    }

    fn rows(&self, filters: &[Expr]) -> Result<Vec<Row>> {
        match Rows::of(self.definition) {
            Rows::Empty => Ok(Vec::new()),
            Rows::Local(rows) => Ok(rows(&self.snapshot)),
            Rows::Relations(_) => Ok(self.relations(filters)?.into_iter().map(|(_, row)| row).collect()),
            Rows::Columns(_, row_of) => self.column_rows(filters, row_of),
        }
    }

    fn column_rows(&self, filters: &[Expr], row_of: fn(Row, usize, &Field) -> Row) -> Result<Vec<Row>> {
        let relations = self.relations(filters)?;
        let entries: Vec<_> = relations.iter().map(|(entry, _)| *entry).collect();
        self.snapshot.sample(&entries)?;

        let mut rows = Vec::new();
        for (entry, relation) in relations {
            for (index, field) in self.snapshot.columns(entry).iter().enumerate() {
                rows.push(row_of(relation.clone(), index + 1, field));
            }
            if rows.len() > COLUMNS_MAX {
                let message =
                    format!("a statement lists at most {COLUMNS_MAX} columns: add a condition on the table's name");
                return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message).into());
            }
        }
        Ok(rows)
    }

    fn batch(&self, rows: &[&Row], projection: &[usize]) -> Result<RecordBatch> {
        let mut arrays = Vec::new();
        for &index in projection {
            let column = &self.definition.columns[index];
            let texts: Vec<_> = rows.iter().map(|row| row.value(column.name).or(column.default)).collect();
            arrays.push(array_of(&texts, self.schema.field(index))?);
        }

        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::new(self.schema.project(projection)?), arrays, &options)?)
    }
}

#[async_trait]
impl TableProvider for SystemTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let projection = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let rows = self.rows(filters)?;
        let batch = self.batch(&rows.iter().collect::<Vec<_>>(), &projection)?;
        let schema = batch.schema();
        Ok(MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?)
    }
}

/// Reads values of a field's type from their text.
pub(super) fn array_of(texts: &[Option<&str>], field: &Field) -> Result<ArrayRef> {
    if texts.is_empty() {
        return Ok(new_empty_array(field.data_type()));
    }

    let null = ScalarValue::try_from(field.data_type())?;
    let mut values = Vec::new();
    for text in texts {
        values.push(match text {
            Some(text) => types::from_text(text, field)?,
            None => null.clone(),
        });
    }
    ScalarValue::iter_to_array(values)
}
