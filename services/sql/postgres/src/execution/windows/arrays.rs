//! `array_agg` over a window. Each row gets a copy of its frame, so the results can be quadratic in size.
//!
//! Unlike DataFusion's, it has no reverse. That would run backwards to save a sort, and return its elements backwards.

use std::cell::Cell;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::ArrayAggAccumulator;
use datafusion::logical_expr::{Accumulator, AggregateUDF, Volatility, create_udaf};

use crate::execution::check_stop;
use crate::functions::check_size;

thread_local! {
    /// The results that the statement of this thread has computed since a window operator last emitted a batch.
    static RESULT_BYTES: Cell<usize> = const { Cell::new(0) };
}

#[derive(Debug)]
struct FrameArray {
    values: ArrayAggAccumulator,
    /// The rows that were added since the last result. DataFusion may copy the next one to each of them.
    new_rows: usize,
}

/// The aggregate for values of one type.
pub(crate) fn function(element: DataType) -> Arc<AggregateUDF> {
    let list = DataType::new_list(element.clone(), true);
    Arc::new(create_udaf(
        "frame_array",
        vec![element.clone()],
        Arc::new(list.clone()),
        Volatility::Immutable,
        Arc::new(move |_| {
            Ok(Box::new(FrameArray { values: ArrayAggAccumulator::try_new(&element, false)?, new_rows: 0 }))
        }),
        Arc::new(vec![list]),
    ))
}

pub(super) fn release_results() {
    RESULT_BYTES.set(0);
}

impl Accumulator for FrameArray {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.new_rows += values[0].len();
        self.values.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.values.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        check_stop()?;
        let array = self.values.evaluate()?;

        let copies = std::mem::take(&mut self.new_rows).max(1);
        let bytes = array.to_array()?.to_data().get_slice_memory_size()?;
        RESULT_BYTES.set(RESULT_BYTES.get().saturating_add(bytes.saturating_mul(copies)));
        check_size(RESULT_BYTES.get())?;
        Ok(array)
    }

    fn size(&self) -> usize {
        self.values.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }
}
