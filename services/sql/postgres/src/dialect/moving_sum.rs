//! The sum of floats in a moving frame. DataFusion subtracts the values that leave, which keeps their rounding errors.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, AggregateUDF, Volatility, create_udaf};

pub(crate) const NAME: &str = "moving_sum";

/// A queue of two stacks, so that each value is added at most twice.
#[derive(Debug, Default)]
struct MovingSum {
    newer: Vec<f64>,
    newer_sum: f64,
    /// For each older value, its sum with the older values after it. The oldest is last.
    older_sums: Vec<f64>,
}

pub(crate) fn function() -> Arc<AggregateUDF> {
    Arc::new(create_udaf(
        NAME,
        vec![DataType::Float64],
        Arc::new(DataType::Float64),
        Volatility::Immutable,
        Arc::new(|_| Ok(Box::<MovingSum>::default())),
        Arc::new(vec![DataType::Float64]),
    ))
}

impl Accumulator for MovingSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            self.newer.push(value);
            self.newer_sum += value;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in values[0].null_count()..values[0].len() {
            if self.older_sums.is_empty() {
                let mut sum = 0.0;
                while let Some(value) = self.newer.pop() {
                    sum += value;
                    self.older_sums.push(sum);
                }
                self.newer_sum = 0.0;
            }
            self.older_sums.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let has_values = !self.newer.is_empty() || !self.older_sums.is_empty();
        Ok(has_values.then(|| self.older_sums.last().unwrap_or(&0.0) + self.newer_sum).into())
    }

    fn size(&self) -> usize {
        size_of::<Self>() + (self.newer.capacity() + self.older_sums.capacity()) * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}
