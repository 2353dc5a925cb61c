//! The sum of doubles without rounding, so that a row that leaves a table's group leaves no error behind.
//!
//! The call's own state keeps its format, a count and the rounded sum, since servers of earlier releases read and update
//! it. If the exact sum is missing or does not round to that, it starts again from there.
//!
//! Source: Shewchuk, "Adaptive Precision Floating-Point Arithmetic and Fast Robust Geometric Predicates" (1997).

use highwater_sql_expr::Value;

/// 2 to the power of 960. Its multiples are counted apart, so that no partial sum overflows.
const UNIT: f64 = f64::from_bits((1023 + 960) << 52);

#[derive(Default)]
pub(super) struct ExactSum {
    /// The numbers of terms that are infinity, negative infinity and NaN.
    non_finite: [f64; 3],
    /// The sum of the terms' multiples of [`UNIT`], in that unit.
    large: Expansion,
    /// The sum of their remainders.
    small: Expansion,
}

/// Doubles of increasing magnitude whose bits do not overlap, which bounds their number. It stands for their sum.
#[derive(Clone, Default)]
struct Expansion(Vec<f64>);

impl ExactSum {
    /// The exact sum behind the state of `SUM` or `AVG`. `None` if an earlier release has lost it in an infinity or NaN.
    pub fn of(state: &Value, stored: &Value) -> Option<Self> {
        let Value::Array(parts) = state else { return Some(Self::default()) };
        let [_, Value::Float64(rounded)] = &parts[..] else { return None };
        if let Some(sum) = Self::decode(stored).filter(|sum| sum.rounded().to_bits() == rounded.to_bits()) {
            return Some(sum);
        }

        let mut sum = Self::default();
        sum.add(*rounded, 1.0);
        rounded.is_finite().then_some(sum)
    }

    /// Adds a term, or takes it out with a `sign` of -1.
    pub fn add(&mut self, term: f64, sign: f64) {
        if term.is_finite() {
            let remainder = term % UNIT;
            self.small.add(sign * remainder);
            self.large.add(sign * (term - remainder) / UNIT);
        } else {
            let kind = if term.is_nan() { 2 } else { usize::from(term < 0.0) };
            self.non_finite[kind] += sign;
        }
    }

    /// Adds the product of two doubles, or takes it out with a `sign` of -1. It is exact unless it underflows.
    pub fn add_product(&mut self, one: f64, other: f64, sign: f64) {
        let product = one * other;
        self.add(product, sign);
        if product.is_finite() {
            self.add(one.mul_add(other, -product), sign);
        }
    }

    /// Adds another sum, multiplied by `factor`.
    pub fn add_multiple(&mut self, sum: &Self, factor: f64) {
        for term in sum.terms() {
            self.add_product(term, factor, 1.0);
        }
    }

    /// Doubles that add up to it.
    pub fn terms(&self) -> impl Iterator<Item = f64> {
        let kinds = [f64::INFINITY, f64::NEG_INFINITY, f64::NAN].into_iter().zip(self.non_finite);
        let non_finite = kinds.filter(|(_, count)| *count > 0.0).map(|(kind, _)| kind);
        self.small.0.iter().copied().chain(self.large.0.iter().map(|part| part * UNIT)).chain(non_finite)
    }

    /// Corrects the sum in a call's state, and returns what to store beside it.
    pub fn store(self, state: &mut Value) -> Value {
        let Value::Array(parts) = state else { return Value::Null };
        if let [_, sum] = &mut parts[..] {
            *sum = Value::Float64(self.rounded());
        }
        self.encode()
    }

    pub fn encode(&self) -> Value {
        let array = |numbers: &[f64]| Value::Array(numbers.iter().copied().map(Value::Float64).collect());
        Value::Array(vec![array(&self.non_finite), array(&self.large.0), array(&self.small.0)])
    }

    pub fn decode(stored: &Value) -> Option<Self> {
        let Value::Array(parts) = stored else { return None };
        let [non_finite, large, small] = &parts[..] else { return None };
        Some(Self {
            non_finite: doubles(non_finite)?.try_into().ok()?,
            large: Expansion(doubles(large)?),
            small: Expansion(doubles(small)?),
        })
    }

    pub fn rounded(&self) -> f64 {
        match self.non_finite.map(|count| count > 0.0) {
            [false, false, false] => {}
            [true, false, false] => return f64::INFINITY,
            [false, true, false] => return f64::NEG_INFINITY,
            _ => return f64::NAN,
        }

        let mut whole = self.small.clone();
        for part in &self.large.0 {
            whole.add(part * UNIT);
        }
        let sum = whole.rounded();
        if sum.is_finite() { sum } else { self.large.rounded() * UNIT }
    }
}

impl Expansion {
    fn add(&mut self, mut term: f64) {
        let mut kept = 0;
        for index in 0..self.0.len() {
            let (sum, error) = two_sum(term, self.0[index]);
            if error != 0.0 {
                self.0[kept] = error;
                kept += 1;
            }
            term = sum;
        }

        self.0.truncate(kept);
        if term != 0.0 {
            self.0.push(term);
        }
    }

    /// The nearest double, which depends only on the sum and not on how it is divided into parts.
    fn rounded(&self) -> f64 {
        let mut parts = self.0.iter().rev();
        let mut total = 0.0;
        while let Some(part) = parts.next() {
            let (sum, error) = two_sum(total, *part);
            if error != 0.0 {
                // Halfway between two doubles, the next part decides.
                let neighbor = sum + 2.0 * error;
                let is_halfway = (neighbor - sum).to_bits() == (2.0 * error).to_bits();
                let goes_on = parts.next().is_some_and(|next| next.is_sign_negative() == error.is_sign_negative());
                return if is_halfway && goes_on { neighbor } else { sum };
            }
            total = sum;
        }
        total
    }
}

/// The rounded sum, and exactly what it lacks.
fn two_sum(one: f64, other: f64) -> (f64, f64) {
    let sum = one + other;
    let share = sum - one;
    (sum, (one - (sum - share)) + (other - share))
}

pub(super) fn doubles(array: &Value) -> Option<Vec<f64>> {
    let Value::Array(parts) = array else { return None };
    parts.iter().map(|part| if let Value::Float64(number) = part { Some(*number) } else { None }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(sum: f64) -> Value {
        Value::Array(vec![Value::Int64(1), Value::Float64(sum)])
    }

    #[test]
    fn terms_that_are_taken_out_leave_no_error() {
        for (terms, with_them) in [
            ([1e18, 0.1], 1e18),
            ([f64::MAX, f64::MAX], f64::INFINITY),
            ([f64::MAX, -f64::MAX], 19.75),
            ([f64::NEG_INFINITY, 1e-300], f64::NEG_INFINITY),
            ([f64::INFINITY, f64::NEG_INFINITY], f64::NAN),
            ([f64::NAN, 1.0], f64::NAN),
        ] {
            let mut current = state(19.75);
            let mut stored = Value::Null;
            for (sign, expected) in [(1.0, with_them), (-1.0, 19.75)] {
                for term in terms {
                    let mut sum = ExactSum::of(&current, &stored).unwrap();
                    sum.add(term, sign);
                    stored = sum.store(&mut current);
                }
                assert_eq!(format!("{current:?}"), format!("{:?}", state(expected)), "{terms:?}");
            }
        }
    }

    #[test]
    fn a_sum_that_an_earlier_release_has_updated_takes_precedence() {
        let stored = ExactSum::of(&state(1.0), &Value::Null).unwrap().store(&mut state(1.0));
        assert_eq!(ExactSum::of(&state(3.0), &stored).unwrap().rounded().to_string(), "3");
        assert!(ExactSum::of(&state(f64::INFINITY), &stored).is_none());
    }
}
