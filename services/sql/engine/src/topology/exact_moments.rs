//! The sums behind `STDDEV_SAMPLE` and `CORRELATION` of a table, so that a row that leaves its group leaves no error.
//!
//! The call's own state keeps its format, as with an [`ExactSum`]: the count, the means of x and y, and the sums of the
//! products of their deviations. It is computed from the exact sums of the values and of their products.

use highwater_sql_expr::Value;

use super::exact_sum::{ExactSum, doubles};

/// The factors of each product, where 0 is x and 1 is y.
const PRODUCTS: [[usize; 2]; 3] = [[0, 0], [1, 1], [0, 1]];

#[derive(Default)]
pub(super) struct ExactMoments {
    values: [ExactSum; 2],
    products: [ExactSum; 3],
}

impl ExactMoments {
    /// The exact sums behind a call's state. `None` if an earlier release has lost them in an infinity or NaN.
    pub fn of(state: &Value, stored: &Value) -> Option<Self> {
        let Some(state) = doubles(state) else { return Some(Self::default()) };
        let state: [f64; 6] = state.try_into().ok()?;

        let is_same = |(one, other): (f64, f64)| one.to_bits() == other.to_bits() || one.is_nan() && other.is_nan();
        let agrees = |sums: &Self| sums.rounded(state[0]).into_iter().zip(state).all(is_same);
        let is_finite = state.into_iter().all(f64::is_finite);
        Self::decode(stored).filter(agrees).or_else(|| is_finite.then(|| Self::of_rounded(state)))
    }

    /// Adds a row's x and y, or takes them out with a `sign` of -1.
    pub fn add(&mut self, row: [f64; 2], sign: f64) {
        for (sum, value) in self.values.iter_mut().zip(row) {
            sum.add(value, sign);
        }
        for (sum, [one, other]) in self.products.iter_mut().zip(PRODUCTS) {
            sum.add_product(row[one], row[other], sign);
        }
    }

    /// Corrects a call's state, which has the new count, and returns what to store beside it.
    pub fn store(self, state: &mut Value) -> Value {
        let Value::Array(parts) = state else { return Value::Null };
        let Some(&Value::Float64(count)) = parts.first() else { return Value::Null };

        *parts = self.rounded(count).map(Value::Float64).into();
        Value::Array(self.values.iter().chain(&self.products).map(ExactSum::encode).collect())
    }

    fn decode(stored: &Value) -> Option<Self> {
        let Value::Array(parts) = stored else { return None };
        let [x, y, xx, yy, xy] = &parts[..] else { return None };
        let sum = ExactSum::decode;
        Some(Self { values: [sum(x)?, sum(y)?], products: [sum(xx)?, sum(yy)?, sum(xy)?] })
    }

    /// The sums of rows that have exactly this state.
    fn of_rounded([count, x, y, deviations @ ..]: [f64; 6]) -> Self {
        let means = [x, y];
        let mut sums = Self::default();
        for (sum, mean) in sums.values.iter_mut().zip(means) {
            sum.add_product(count, mean, 1.0);
        }
        for ((sum, [one, other]), deviation) in sums.products.iter_mut().zip(PRODUCTS).zip(deviations) {
            sum.add(deviation, 1.0);
            sum.add_multiple(&sums.values[one], means[other]);
        }
        sums
    }

    fn rounded(&self, count: f64) -> [f64; 6] {
        let [x, y] = self.values.each_ref().map(|sum| sum.rounded() / count);
        let [xx, yy, xy] = [0, 1, 2].map(|product| self.deviation(product, count));
        [count, x, y, xx, yy, xy]
    }

    /// The sum of the products of deviations: `(count * sum(xy) - sum(x) * sum(y)) / count`. The two terms can be
    /// nearly equal, so only their difference is rounded.
    fn deviation(&self, product: usize, count: f64) -> f64 {
        let [one, other] = PRODUCTS[product];
        let mut difference = ExactSum::default();
        difference.add_multiple(&self.products[product], count);
        for term in self.values[one].terms() {
            difference.add_multiple(&self.values[other], -term);
        }
        difference.rounded() / count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(parts: [f64; 6]) -> Value {
        Value::Array(parts.map(Value::Float64).into())
    }

    #[test]
    fn an_outlier_leaves_no_error_in_the_state_of_an_earlier_release() {
        // The rows (1e9 + 1, 2) and (1e9 + 3, 6).
        let before = state([2.0, 1e9 + 2.0, 4.0, 2.0, 8.0, 4.0]);
        for outlier in [0.1, 1e18, -1e200, f64::MAX, f64::INFINITY, f64::NAN] {
            let mut current = before.clone();
            let mut stored = Value::Null;
            for (sign, count) in [(1.0, 3.0), (-1.0, 2.0)] {
                let mut sums = ExactMoments::of(&current, &stored).unwrap();
                sums.add([outlier, 0.3], sign);
                current = state([count; 6]);
                stored = sums.store(&mut current);
            }
            assert_eq!(current, before, "{outlier}");
        }
    }

    #[test]
    fn a_state_that_an_earlier_release_has_updated_takes_precedence() {
        let mut first = state([1.0, 5.0, 5.0, 0.0, 0.0, 0.0]);
        let stored = ExactMoments::of(&first, &Value::Null).unwrap().store(&mut first);

        let updated = state([2.0, 6.0, 6.0, 2.0, 2.0, 2.0]);
        assert_eq!(state(ExactMoments::of(&updated, &stored).unwrap().rounded(2.0)), updated);
        assert!(ExactMoments::of(&state([2.0, f64::NAN, 0.0, 0.0, 0.0, 0.0]), &stored).is_none());
    }
}
