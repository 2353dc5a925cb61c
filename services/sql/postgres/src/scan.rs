//! A stream, a table or a topic as DataFusion reads it.
//!
//! Planning asks the brokers for offsets, and so blocks. Execution does not: threads fetch and decode the partitions.

mod batch;
mod latest;
mod reader;
mod restrictions;
mod untyped;
mod view;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Fields, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::{DataSource, DataSourceExec};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::{DisplayFormatType, ExecutionPlan};
use highwater_sql_engine::{Origin, Ranges, Relation, Restriction};

use self::batch::BatchBuilder;
pub(crate) use self::reader::Readers;
use self::restrictions::restriction;
pub(crate) use self::untyped::UntypedField;
pub use self::view::ReadView;
use crate::Error;
use crate::functions::DeclaredStructs;
use crate::relations::{Column, audit};

/// A relation of one statement.
#[derive(Debug)]
pub(crate) struct Table {
    relation: Arc<Relation>,
    columns: Vec<Column>,
}

/// One read of a relation's topic.
#[derive(Clone, Debug)]
struct Scan {
    relation: Arc<Relation>,
    columns: Vec<Column>,
    restrictions: Vec<Restriction>,
    ranges: Ranges,
}

impl Table {
    pub fn new(relation: Relation, columns: Vec<Column>) -> Self {
        Self { relation: Arc::new(relation), columns }
    }

    pub fn relation(&self) -> &Arc<Relation> {
        &self.relation
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The positions of the columns that identify a row. `None` for a stream, whose keys repeat.
    pub fn primary_key(&self) -> Option<Vec<usize>> {
        let is_key = |index: &usize| matches!(self.columns[*index].origin, Origin::Key | Origin::Window);
        self.relation.is_table().then(|| (0..self.columns.len()).filter(is_key).collect())
    }

    /// Adds the structs of its declaration. The JSON of an undeclared topic has the keys of its records.
    pub fn declare_structs(&self, structs: &DeclaredStructs) {
        if self.relation.source().is_inferred() {
            return;
        }
        for column in &self.columns {
            structs.add(column.field.name(), &column.ty);
        }
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        schema_of(&self.columns)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match restriction(filter, &self.columns) {
            Some(_) => TableProviderFilterPushDown::Inexact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = match projection {
            Some(indexes) => indexes.iter().map(|index| self.columns[*index].clone()).collect(),
            None => self.columns.clone(),
        };
        let restrictions: Vec<_> = filters.iter().filter_map(|filter| restriction(filter, &self.columns)).collect();
        let readers = Readers::of(state.config());
        let platform = readers.platform();
        let audited = |error| {
            audit(&*platform, &self.relation.source().name, &error);
            Error::from(error)
        };

        // The rows of a lookup have no offsets to compare with those of other reads.
        if !readers.is_repeatable
            && let Some(rows) =
                self.relation.look_up(&*platform, &positions_of(&columns), &restrictions).map_err(audited)?
        {
            let batch = BatchBuilder::of_rows(&columns, rows)?;
            return Ok(MemorySourceConfig::try_new_exec(&[vec![batch]], schema_of(&columns), None)?);
        }

        let ranges = self.relation.ranges(&*platform, &restrictions).map_err(audited)?;
        readers.add_empty_partitions(&self.relation, &ranges);
        Ok(DataSourceExec::from_data_source(Scan {
            relation: Arc::clone(&self.relation),
            columns,
            restrictions,
            ranges,
        }))
    }
}

impl Scan {
    fn offset_count(&self) -> u64 {
        self.ranges.iter().map(|(_, offsets)| offsets.end.abs_diff(offsets.start)).sum()
    }
}

impl DataSource for Scan {
    fn open(&self, _partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if self.relation.is_table() {
            return latest::rows(self, context);
        }
        Ok(reader::batches(self.clone(), self.columns.clone(), latest::Truncations::default(), &context))
    }

    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.columns.iter().map(|column| column.field.name().as_str()).collect();
        write!(f, "topic={}, columns=[{}], ", self.relation.source().topic, names.join(", "))?;
        write!(f, "partitions={}, offsets={}", self.ranges.len(), self.offset_count())
    }

    fn output_partitioning(&self) -> Partitioning {
        Partitioning::UnknownPartitioning(1)
    }

    fn eq_properties(&self) -> EquivalenceProperties {
        EquivalenceProperties::new(schema_of(&self.columns))
    }

    /// The number of offsets decides which side of a join is kept in memory.
    fn partition_statistics(&self, _partition: Option<usize>) -> Result<Arc<Statistics>> {
        let rows = Precision::Inexact(self.offset_count() as usize);
        Ok(Arc::new(Statistics::new_unknown(&schema_of(&self.columns)).with_num_rows(rows)))
    }

    fn with_fetch(&self, _limit: Option<usize>) -> Option<Arc<dyn DataSource>> {
        None
    }

    fn fetch(&self) -> Option<usize> {
        None
    }

    fn try_swapping_with_projection(&self, _: &ProjectionExprs) -> Result<Option<Arc<dyn DataSource>>> {
        Ok(None)
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }
}

fn schema_of(columns: &[Column]) -> SchemaRef {
    Arc::new(Schema::new(columns.iter().map(|column| Arc::clone(&column.field)).collect::<Fields>()))
}

fn positions_of(columns: &[Column]) -> Vec<usize> {
    columns.iter().map(|column| column.position).collect()
}
