//! The rows of a table: the last record of each key. Its changes are sorted by key, because a sort can spill.
//!
//! A *change* has the columns of the scan, followed by its *version*. A key is in several partitions after their number
//! has grown, or with two partitioners. Of their last records, the one with the greatest timestamp counts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use datafusion::arrow::array::{AsArray as _, BooleanArray, RecordBatch};
use datafusion::arrow::compute::{SortOptions, concat_batches, filter_record_batch};
use datafusion::arrow::datatypes::{DataType, Field, Int32Type, Int64Type, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{PhysicalSortExpr, expressions};
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_sql_engine::{Origin, Type, Value};
use highwater_sql_expr::json::Cell;
use highwater_streams_engine::RawRecord;

use super::{Scan, reader, schema_of};
use crate::relations::Column;

/// The columns of a version. Changes are sorted by the first three.
const VERSION: [(&str, DataType, Type); 5] = [
    ("key", DataType::Binary, Type::Bytes),
    ("partition", DataType::Int32, Type::Int),
    ("negated offset", DataType::Int64, Type::BigInt),
    ("timestamp", DataType::Int64, Type::BigInt),
    ("has row", DataType::Boolean, Type::Boolean),
];

/// The offset of the last truncation in each partition of Debezium's events. It is whole when the changes are sorted.
#[derive(Clone, Debug, Default)]
pub(super) struct Truncations(Arc<Mutex<BTreeMap<i32, i64>>>);

#[derive(Debug)]
struct Changes {
    truncations: Truncations,
    scan: Scan,
    columns: Vec<Column>,
    schema: SchemaRef,
}

/// Picks the rows from sorted changes.
struct Picker {
    /// The best change so far of the last key, which the next batch may continue.
    candidate: RecordBatch,
    /// The partition of the last change.
    partition: i32,
    truncations: Truncations,
}

/// The version of a record. One without a row deletes its key.
pub(super) fn version(key: Bytes, partition: i32, record: &RawRecord, has_row: bool) -> [Cell<'static>; VERSION.len()] {
    [
        Cell::Owned(Value::Bytes(key)),
        Cell::Int(partition),
        Cell::BigInt(-record.offset),
        Cell::BigInt(record.timestamp),
        Cell::Owned(Value::Boolean(has_row)),
    ]
}

pub(super) fn rows(scan: &Scan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
    let mut columns = scan.columns.clone();
    for (name, arrow_type, ty) in VERSION {
        let field = Arc::new(Field::new(name, arrow_type, false));
        columns.push(Column { position: columns.len(), field, ty, origin: Origin::Position, untyped: None });
    }
    let schema = schema_of(&columns);
    let truncations = Truncations::default();
    let changes = Arc::new(Changes {
        truncations: truncations.clone(),
        scan: scan.clone(),
        columns,
        schema: Arc::clone(&schema),
    });
    let input = StreamingTableExec::try_new(Arc::clone(&schema), vec![changes], None, [], false, None)?;

    let order = [0, 1, 2].map(|index| {
        let column = expressions::Column::new(VERSION[index].0, scan.columns.len() + index);
        PhysicalSortExpr::new(Arc::new(column), SortOptions::default())
    });
    let sorted = SortExec::new(order.into(), Arc::new(input)).execute(0, context)?;

    let mut picker = Picker { candidate: RecordBatch::new_empty(schema), partition: 0, truncations };
    let picked = sorted.map_ok(Some).chain(stream::iter([Ok(None)])).map(move |batch| picker.pick(batch?));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema_of(&scan.columns), picked)))
}

impl Truncations {
    pub fn extend(&self, offsets: BTreeMap<i32, i64>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend(offsets);
    }

    fn offsets(&self) -> BTreeMap<i32, i64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl PartitionStream for Changes {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        reader::batches(self.scan.clone(), self.columns.clone(), self.truncations.clone(), &context)
    }
}

impl Picker {
    /// The rows of the keys that are complete with the next batch, or with the end of the changes.
    fn pick(&mut self, next: Option<RecordBatch>) -> Result<RecordBatch> {
        let changes = concat_batches(self.candidate.schema_ref(), std::iter::once(&self.candidate).chain(&next))?;
        let (columns, [keys, partitions, negated_offsets, timestamps, has_rows]) =
            changes.columns().split_last_chunk().expect("a change ends in its version");
        let keys = keys.as_binary::<i32>();
        let partitions = partitions.as_primitive::<Int32Type>().values();
        let timestamps = timestamps.as_primitive::<Int64Type>().values();
        let negated_offsets = negated_offsets.as_primitive::<Int64Type>().values();
        let has_rows = has_rows.as_boolean();

        let truncations = self.truncations.offsets();
        let is_row = |index: usize| {
            has_rows.value(index) && truncations.get(&partitions[index]).is_none_or(|at| *at < -negated_offsets[index])
        };

        let mut is_picked = vec![false; changes.num_rows()];
        let mut best = 0;
        for index in self.candidate.num_rows()..changes.num_rows() {
            if keys.value(index) != keys.value(best) {
                is_picked[best] = is_row(best);
                best = index;
            } else if partitions[index] != self.partition && timestamps[index] >= timestamps[best] {
                best = index;
            }
            self.partition = partitions[index];
        }

        if changes.num_rows() > 0 {
            is_picked[best] = next.is_none() && is_row(best);
            self.candidate = changes.slice(best, 1);
        }
        let rows = changes.project(&(0..columns.len()).collect::<Vec<_>>())?;
        Ok(filter_record_batch(&rows, &BooleanArray::from(is_picked))?)
    }
}
