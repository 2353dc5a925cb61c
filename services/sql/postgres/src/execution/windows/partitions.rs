//! Evaluates the window functions that need a whole partition, as soon as that has ended. DataFusion's operator keeps
//! all partitions in memory.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{concat, concat_batches, partition};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::physical_plan::windows::WindowAggExec;
use datafusion::physical_plan::{ExecutionPlan as _, WindowExpr};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::Batches;

#[derive(Clone)]
pub(super) struct Partitions {
    /// They have the same `PARTITION BY`, by which the input is sorted.
    functions: Vec<Arc<dyn WindowExpr>>,
    input_schema: SchemaRef,
    schema: SchemaRef,
    /// The rows so far of the last partition. No batch is empty.
    open: Vec<RecordBatch>,
}

impl Partitions {
    pub fn new(window: &WindowAggExec) -> Self {
        Self {
            functions: window.window_expr().to_vec(),
            input_schema: window.input().schema(),
            schema: window.schema(),
            open: Vec::new(),
        }
    }

    pub fn evaluate(mut self, input: Batches) -> Batches {
        let results = input.map_ok(Some).chain(stream::iter([Ok(None)])).map(move |next| match next? {
            Some(batch) => self.add(batch),
            None => self.close(),
        });
        results.filter_map(|results| std::future::ready(results.transpose())).boxed()
    }

    /// Returns the results of the partitions that have ended.
    fn add(&mut self, batch: RecordBatch) -> Result<Option<RecordBatch>> {
        let Some(last) = self.ranges(&batch)?.pop() else { return Ok(None) };
        if last.start == 0 && self.is_continued_by(&batch)? {
            self.open.push(batch);
            return Ok(None);
        }

        self.open.push(batch.slice(0, last.start));
        let results = self.close()?;
        self.open.push(batch.slice(last.start, last.len()));
        Ok(results)
    }

    fn is_continued_by(&self, batch: &RecordBatch) -> Result<bool> {
        let Some(earlier) = self.open.last() else { return Ok(true) };
        let pair = concat_batches(&self.input_schema, &[earlier.slice(0, 1), batch.slice(0, 1)])?;
        Ok(self.ranges(&pair)?.len() == 1)
    }

    fn close(&mut self) -> Result<Option<RecordBatch>> {
        let rows = concat_batches(&self.input_schema, &std::mem::take(&mut self.open))?;
        let ranges = self.ranges(&rows)?;
        if ranges.is_empty() {
            return Ok(None);
        }

        let mut columns = rows.columns().to_vec();
        for function in &self.functions {
            let evaluate = |range: &Range<usize>| function.evaluate(&rows.slice(range.start, range.len()));
            let parts = ranges.iter().map(evaluate).collect::<Result<Vec<_>>>()?;
            columns.push(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?);
        }
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.schema), columns)?))
    }

    /// The rows of each partition in a batch.
    fn ranges(&self, batch: &RecordBatch) -> Result<Vec<Range<usize>>> {
        let rows = batch.num_rows();
        let keys = self.functions[0].partition_by().iter().map(|key| key.evaluate(batch)?.into_array(rows));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        if keys.is_empty() {
            return Ok(Vec::from_iter((rows > 0).then_some(0..rows)));
        }
        Ok(partition(&keys)?.ranges())
    }
}
