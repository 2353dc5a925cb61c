//! The table of aggregate functions.
//!
//! A state is a [`Value`] that starts as NULL, so stores can hold it. Its shape is part of the stored format. A sum
//! that overflows goes on as a wider decimal, since the next change of a table's row may bring it back into range.

use std::borrow::Cow;
use std::cmp::Ordering;

use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Result, Type, fail};

use crate::cast::cast;
use crate::functions::calculate;
use crate::value::{self, compare, is_null};
use crate::{Expr, Value, decimal, signature};

/// The greatest number of values that a call such as `TOPK` can ask for.
const COUNT_MAX: i64 = 1000;
/// The type of a sum of integers while it overflows.
const CARRIED: Type = Type::Decimal(DECIMAL_DIGITS_MAX, 0);
const BY_OFFSET: &str = "T -> T | T, BOOLEAN -> T | T, INT, BOOLEAN? -> ARRAY<T>";

/// A function of a group's rows. Its name is part of stored plans.
pub struct Aggregate {
    /// In capitals.
    pub name: &'static str,
    /// Its parameters and its result.
    pub signature: &'static str,
    /// For the manual.
    pub description: &'static str,
    kind: Kind,
}

/// How the state of an aggregate grows with its group, for those who store its elements one by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// By each distinct value, without a limit. Only their number is the result.
    Distinct,
    /// By each distinct value, with its count.
    Counts,
    /// By each distinct value, in the order of arrival.
    Set,
    /// By each value, until it has reached its limit.
    First,
    /// By each value, which then displaces the oldest.
    Last,
    /// By each value, which then displaces the least.
    Greatest {
        /// Whether equal values count once.
        is_distinct: bool,
    },
}

/// An aggregate's algorithm. A variant's comment describes its state, and that of the uncommented variants after it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The state is the count.
    Count,
    /// The sorted values, or only their number if they are stored elsewhere.
    CountDistinct,
    /// The count, and the sum.
    Sum,
    Average,
    /// The least or the greatest value so far.
    Extreme(Ordering),
    /// The values in their order.
    List,
    Set,
    /// A map from values to counts.
    Histogram,
    /// The limit, and the values.
    Earliest,
    Latest,
    Top {
        is_distinct: bool,
    },
    /// The count, both means, and the sums of the products of deviations: xx, yy and xy.
    Deviation,
    Correlation,
}

/// All aggregate functions.
pub const AGGREGATES: &[Aggregate] = &[
    new("COUNT", "ANY? -> BIGINT", "The rows, or the values that are not NULL.", Kind::Count),
    new(
        "COUNT_DISTINCT",
        "ANY -> BIGINT",
        "The distinct values, exactly; also `COUNT(DISTINCT a)`.",
        Kind::CountDistinct,
    ),
    new("SUM", "N -> N", "The sum: a BIGINT for integers, and a decimal of 38 digits for decimals.", Kind::Sum),
    new("AVG", "DOUBLE -> DOUBLE", "The mean.", Kind::Average),
    new("MIN", "T -> T", "The least value.", Kind::Extreme(Ordering::Less)),
    new("MAX", "T -> T", "The greatest value.", Kind::Extreme(Ordering::Greater)),
    new("COLLECT_LIST", "T -> ARRAY<T>", "The values, with NULL.", Kind::List),
    new("COLLECT_SET", "T -> ARRAY<T>", "The distinct values, with NULL.", Kind::Set),
    new("HISTOGRAM", "STRING -> MAP<STRING, BIGINT>", "The count of each distinct value.", Kind::Histogram),
    new(
        "EARLIEST_BY_OFFSET",
        BY_OFFSET,
        "The first value, or the first n. With false, NULL counts too.",
        Kind::Earliest,
    ),
    new("LATEST_BY_OFFSET", BY_OFFSET, "The last value, or the last n. With false, NULL counts too.", Kind::Latest),
    new(
        "TOPK",
        "T, INT -> ARRAY<T>",
        "The k greatest values. `TOPK(a, b, c, k)` has structs of `sort_col`, `col0` and `col1`.",
        Kind::Top { is_distinct: false },
    ),
    new("TOPKDISTINCT", "T, INT -> ARRAY<T>", "The k greatest distinct values.", Kind::Top { is_distinct: true }),
    new("STDDEV_SAMPLE", "DOUBLE -> DOUBLE", "The standard deviation of a sample.", Kind::Deviation),
    new("CORRELATION", "DOUBLE, DOUBLE -> DOUBLE", "Pearson's correlation coefficient.", Kind::Correlation),
];

const fn new(name: &'static str, signature: &'static str, description: &'static str, kind: Kind) -> Aggregate {
    Aggregate { name, signature, description, kind }
}

impl Aggregate {
    /// The one of this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        AGGREGATES.iter().find(|aggregate| aggregate.name == name)
    }

    /// The converted arguments, and the type of the result.
    ///
    /// # Errors
    /// It does not take these arguments.
    pub fn resolve(&self, args: Vec<Expr>) -> Result<(Vec<Expr>, Type)> {
        let args = args.into_iter().map(Some).collect();
        let (args, ty) = signature::resolve(self.name, self.signature, args, &mut |_, _| fail!("there is no lambda"))?;

        let is_in_range = |count: i64| (1..=COUNT_MAX).contains(&count);
        let is_valid = |arg: &Expr| arg.value().is_some_and(|literal| value::integer(&literal).is_none_or(is_in_range));
        if self.kind != Kind::Correlation && !args.iter().skip(1).all(is_valid) {
            fail!("the further arguments of {} must be literals, and a count from 1 to {COUNT_MAX}", self.name);
        }
        Ok(match (self.kind, ty) {
            (Kind::Sum, Type::Decimal(_, scale)) => (args, Type::Decimal(DECIMAL_DIGITS_MAX, scale)),
            (_, ty) => (args, ty),
        })
    }

    /// Whether a row can be taken out again, as the aggregation of a table needs. `COUNT_DISTINCT` can only do so where
    /// its elements are stored with their counts.
    pub fn can_subtract(&self) -> bool {
        matches!(
            self.kind,
            Kind::Count
                | Kind::CountDistinct
                | Kind::Sum
                | Kind::Average
                | Kind::List
                | Kind::Histogram
                | Kind::Deviation
                | Kind::Correlation
        )
    }

    /// Whether a call with a result of this type has a state of a fixed size, and the same result however its rows are
    /// ordered and divided among states that merge. Stored plans rely on the answer, so it must not change.
    pub fn merges_exactly(&self, ty: &Type) -> bool {
        match self.kind {
            Kind::Count => true,
            // Of the doubles 0.0 and -0.0, the first one wins.
            Kind::Extreme(_) => matches!(
                ty,
                Type::Boolean
                    | Type::Int
                    | Type::BigInt
                    | Type::Decimal(..)
                    | Type::Date
                    | Type::Time
                    | Type::Timestamp
            ),
            Kind::CountDistinct
            | Kind::Sum
            | Kind::Average
            | Kind::List
            | Kind::Set
            | Kind::Histogram
            | Kind::Earliest
            | Kind::Latest
            | Kind::Top { .. }
            | Kind::Deviation
            | Kind::Correlation => false,
        }
    }

    /// Whether a call would [merge exactly](Self::merges_exactly), except that the order of its rows decides which of
    /// them overflow. Stored plans rely on this answer too.
    pub fn merges_unless_it_overflows(&self, ty: &Type) -> bool {
        self.kind == Kind::Sum && matches!(ty, Type::Int | Type::BigInt | Type::Decimal(..))
    }

    /// How the state of a call grows, and the most elements that it gets. `None` if it has a fixed size.
    pub fn growth(&self, args: &[Expr]) -> Option<(Growth, i64)> {
        let limit = args.get(1).and_then(Expr::value).as_ref().and_then(value::integer);
        match self.kind {
            Kind::CountDistinct => Some((Growth::Distinct, i64::MAX)),
            Kind::Histogram => Some((Growth::Counts, i64::MAX)),
            Kind::Set => Some((Growth::Set, i64::MAX)),
            Kind::List => Some((Growth::First, i64::MAX)),
            Kind::Earliest => Some((Growth::First, limit?)),
            Kind::Latest => Some((Growth::Last, limit?)),
            Kind::Top { is_distinct } => Some((Growth::Greatest { is_distinct }, limit?)),
            Kind::Count | Kind::Sum | Kind::Average | Kind::Extreme(_) | Kind::Deviation | Kind::Correlation => None,
        }
    }

    /// The elements of a state that grows, in their order, each with its count.
    pub fn elements_of(&self, state: Value) -> Vec<(Value, i64)> {
        match state {
            Value::Map(counts) => {
                counts.into_iter().map(|(key, count)| (key, value::integer(&count).unwrap_or(0))).collect()
            }
            Value::Array(values) => values.into_iter().skip(self.has_limit().into()).map(|value| (value, 1)).collect(),
            _ => Vec::new(),
        }
    }

    /// The reverse of [`elements_of`](Self::elements_of).
    pub fn state_of(&self, elements: Vec<(Value, i64)>, limit: i64) -> Value {
        if self.kind == Kind::Histogram {
            return Value::Map(elements.into_iter().map(|(key, count)| (key, Value::Int64(count))).collect());
        }
        let values = elements.into_iter().flat_map(|(value, count)| std::iter::repeat_n(value, count as usize));
        Value::Array(self.has_limit().then_some(Value::Int64(limit)).into_iter().chain(values).collect())
    }

    /// Whether a row with these arguments has no effect, because of a NULL.
    pub fn ignores(&self, args: &[Cow<'_, Value>]) -> bool {
        // A further argument of `false` makes `EARLIEST_BY_OFFSET` and `LATEST_BY_OFFSET` keep NULL.
        let takes_null = matches!(self.kind, Kind::List | Kind::Set)
            || args.iter().skip(1).any(|arg| **arg == Value::Boolean(false));
        !takes_null && args.iter().any(|arg| is_null(arg))
    }

    /// Adds a row's arguments to a state, or takes them out with a `sign` of -1. `ty` is that of the result.
    ///
    /// # Errors
    /// A sum overflows.
    pub fn update(&self, state: &mut Value, args: &[Cow<'_, Value>], sign: i64, ty: &Type) -> Result<()> {
        // COUNT(*) has no argument.
        let first = args.first().map_or(&Value::Boolean(true), |arg| arg);
        if self.ignores(args) {
            return Ok(());
        }

        let limit = args.get(1).and_then(|arg| value::integer(arg)).unwrap_or(1);
        match self.kind {
            Kind::Count => *state = Value::Int64(value::integer(state).unwrap_or(0) + sign),
            Kind::Sum | Kind::Average => add_to_sum(state, sign, first, sign < 0, ty)?,
            Kind::Histogram => add_to_histogram(state, first, sign),
            Kind::List if sign < 0 => {
                let values = elements(state);
                if let Some(at) = values.iter().rposition(|element| compare(element, first).is_eq()) {
                    values.remove(at);
                }
            }
            Kind::Extreme(_)
            | Kind::CountDistinct
            | Kind::List
            | Kind::Set
            | Kind::Earliest
            | Kind::Latest
            | Kind::Top { .. } => {
                self.collect(state, first, limit);
            }
            Kind::Deviation | Kind::Correlation => {
                let x = double(first);
                let y = args.get(1).map_or(x, |second| double(second));
                add_to_moments(state, [sign as f64, x, y, 0.0, 0.0, 0.0]);
            }
        }
        Ok(())
    }

    /// Adds the state of later rows, such as those of another session.
    ///
    /// # Errors
    /// A sum overflows.
    pub fn merge(&self, state: &mut Value, later: Value, ty: &Type) -> Result<()> {
        match (self.kind, later) {
            (_, Value::Null) => {}
            (_, later) if is_null(state) => *state = later,
            (Kind::Count, later) => {
                *state = Value::Int64([&*state, &later].into_iter().filter_map(value::integer).sum())
            }
            (Kind::Sum | Kind::Average, Value::Array(ref later)) if let [Value::Int64(count), sum] = &later[..] => {
                add_to_sum(state, *count, sum, false, ty)?;
            }
            (Kind::Histogram, Value::Map(later)) => {
                for (key, count) in &later {
                    add_to_histogram(state, key, value::integer(count).unwrap_or(0));
                }
            }
            (Kind::Deviation | Kind::Correlation, later) => add_to_moments(state, moments(&later)),
            (Kind::Extreme(_), later) => self.collect(state, &later, 1),
            (_, mut later) => {
                let later = elements(&mut later);
                let limit = later.first().and_then(value::integer).unwrap_or(1);
                for element in later.iter().skip(self.has_limit().into()) {
                    self.collect(state, element, limit);
                }
            }
        }
        Ok(())
    }

    /// The result of a state, for a call with `args`.
    pub fn finish(&self, state: &Value, args: &[Expr]) -> Value {
        let parts = if let Value::Array(parts) = state {
            parts.get(self.has_limit().into()..).unwrap_or_default()
        } else {
            &[]
        };
        let [count, _, _, xx, yy, xy] = moments(state);
        match (self.kind, parts) {
            (Kind::Count, _) => Value::Int64(value::integer(state).unwrap_or(0)),
            (Kind::CountDistinct, _) => Value::Int64(value::integer(state).unwrap_or(parts.len() as i64)),
            (Kind::Sum, [_, Value::Decimal(_)]) if matches!(args[0].ty, Type::Int | Type::BigInt) => Value::Null,
            (Kind::Sum, [_, Value::Decimal(sum)]) if decimal::is_too_wide(sum) => Value::Null,
            (Kind::Sum, [_, sum]) => sum.clone(),
            (Kind::Average, [Value::Int64(count), sum]) => Value::Float64(double(sum) / *count as f64),
            (Kind::Histogram, _) => {
                let mut counts = if let Value::Map(counts) = state { counts.clone() } else { Vec::new() };
                merge_counts(&mut counts);
                Value::Map(counts)
            }
            (Kind::Extreme(_), _) => state.clone(),
            (Kind::Earliest | Kind::Latest, _) if args.get(1).is_none_or(|arg| arg.ty != Type::Int) => {
                parts.first().cloned().unwrap_or(Value::Null)
            }
            (Kind::List | Kind::Set | Kind::Earliest | Kind::Latest | Kind::Top { .. }, _) => {
                Value::Array(parts.to_vec())
            }
            // Unlike `max`, `clamp` keeps NaN.
            (Kind::Deviation, _) if count > 1.0 => {
                Value::Float64((xx.clamp(0.0, f64::INFINITY) / (count - 1.0)).sqrt())
            }
            (Kind::Correlation, _) if count > 1.0 => Value::Float64(xy / (xx * yy).sqrt()),
            (Kind::Sum | Kind::Average | Kind::Deviation | Kind::Correlation, _) => Value::Null,
        }
    }

    /// Whether a state has a sum that its type cannot hold.
    pub fn has_overflowed(&self, state: &Value, args: &[Expr]) -> bool {
        self.kind == Kind::Sum && !is_null(state) && is_null(&self.finish(state, args))
    }

    /// Adds a row to a state that is only passed to this function and to [`finish`](Self::finish). A histogram then
    /// stays unsorted for a while, since a sorted insertion for each row takes quadratic time.
    ///
    /// # Errors
    /// A sum overflows.
    pub fn append(&self, state: &mut Value, args: &[Cow<'_, Value>], ty: &Type) -> Result<()> {
        let (Kind::Histogram, Value::Map(counts), false) = (self.kind, &mut *state, self.ignores(args)) else {
            return self.update(state, args, 1, ty);
        };
        if counts.len() == counts.capacity() {
            merge_counts(counts);
            counts.reserve_exact(counts.len());
        }
        counts.push((args[0].clone().into_owned(), Value::Int64(1)));
        Ok(())
    }

    /// Whether the state's array starts with the call's limit, which `merge` has no arguments to read from.
    fn has_limit(&self) -> bool {
        matches!(self.kind, Kind::Earliest | Kind::Latest | Kind::Top { .. })
    }

    /// Adds a value to a state that keeps values, if it belongs among them.
    fn collect(&self, state: &mut Value, value: &Value, limit: i64) {
        if let Kind::Extreme(wanted) = self.kind {
            if is_null(state) || compare(value, state) == wanted {
                state.clone_from(value);
            }
            return;
        }

        let values = elements(state);
        if self.has_limit() && values.is_empty() {
            values.push(Value::Int64(limit));
        }
        let end = if self.has_limit() { 1 + limit as usize } else { usize::MAX };

        let position = match self.kind {
            Kind::CountDistinct => values.binary_search_by(|element| compare(element, value)).err(),
            // The values after the limit are in descending order.
            Kind::Top { is_distinct } => match values[1..].binary_search_by(|element| compare(value, element)) {
                Ok(_) if is_distinct => None,
                Ok(at) | Err(at) => Some(at + 1),
            },
            Kind::Set if values.iter().any(|element| compare(element, value).is_eq()) => None,
            Kind::Latest if values.len() == end => {
                // The oldest value is displaced.
                values.remove(1);
                Some(end - 1)
            }
            _ => (values.len() < end).then_some(values.len()),
        };

        if let Some(at) = position {
            values.insert(at, value.clone());
        }
        values.truncate(end);
    }
}

fn elements(state: &mut Value) -> &mut Vec<Value> {
    if !matches!(state, Value::Array(_)) {
        *state = Value::Array(Vec::new());
    }
    let Value::Array(values) = state else { unreachable!("it was made an array") };
    values
}

fn double(value: &Value) -> f64 {
    if let Value::Float64(number) = value { *number } else { 0.0 }
}

fn add_to_sum(state: &mut Value, count: i64, amount: &Value, subtracts: bool, ty: &Type) -> Result<()> {
    let is_integer = matches!(ty, Type::Int | Type::BigInt);
    match &mut elements(state)[..] {
        [Value::Int64(own), _] if *own + count == 0 => *state = Value::Null,
        [Value::Int64(own), sum] => {
            *own += count;
            let operator = if subtracts { '-' } else { '+' };
            let total = calculate(operator, sum, amount, ty).and_then(|total| match total {
                Value::Decimal(_) if is_integer => cast(total, &CARRIED, ty),
                total => Ok(total),
            });

            match total {
                Ok(total) => *sum = total,
                Err(error) if is_integer => {
                    *sum = decimal::calculate(operator, sum, amount, &CARRIED).unwrap_or(Value::Null);
                    return Err(error);
                }
                Err(error) => {
                    *sum = decimal::add_wide(sum, amount, subtracts).unwrap_or(Value::Null);
                    if !matches!(sum, Value::Decimal(sum) if !decimal::is_too_wide(sum)) {
                        return Err(error);
                    }
                }
            }
        }
        _ if subtracts => *state = Value::Null,
        _ => *state = Value::Array(vec![Value::Int64(count), amount.clone()]),
    }
    Ok(())
}

fn add_to_histogram(state: &mut Value, key: &Value, count: i64) {
    let mut entries = if let Value::Map(entries) = state { std::mem::take(entries) } else { Vec::new() };
    match entries.binary_search_by(|(other, _)| compare(other, key)) {
        Ok(at) => match value::integer(&entries[at].1).unwrap_or(0) + count {
            ..=0 => _ = entries.remove(at),
            total => entries[at].1 = Value::Int64(total),
        },
        Err(at) if count > 0 => entries.insert(at, (key.clone(), Value::Int64(count))),
        Err(_) => {}
    }
    *state = Value::Map(entries);
}

/// Sorts the entries of a histogram, and adds up those with equal keys.
fn merge_counts(counts: &mut Vec<(Value, Value)>) {
    counts.sort_by(|(one, _), (other, _)| compare(one, other));
    counts.dedup_by(|(key, count), (kept_key, kept_count)| {
        let is_equal = compare(key, kept_key).is_eq();
        if is_equal {
            *kept_count = Value::Int64([&*kept_count, &*count].into_iter().filter_map(value::integer).sum());
        }
        is_equal
    });
}

fn moments(state: &Value) -> [f64; 6] {
    std::array::from_fn(
        |index| if let Value::Array(parts) = state { parts.get(index).map_or(0.0, double) } else { 0.0 },
    )
}

/// The pairwise update of Chan, Golub and LeVeque. With a count of -1 it takes a row out.
fn add_to_moments(state: &mut Value, [m, other_x, other_y, other_xx, other_yy, other_xy]: [f64; 6]) {
    let [n, x, y, xx, yy, xy] = moments(state);
    let count = n + m;
    let dx = other_x - x;
    let dy = other_y - y;
    let share = m / count;
    let weight = n * m / count;

    let sums = [xx + other_xx + dx * dx * weight, yy + other_yy + dy * dy * weight, xy + other_xy + dx * dy * weight];
    let all = [count, x + dx * share, y + dy * share].into_iter().chain(sums);
    *state = if count < 1.0 { Value::Null } else { Value::Array(all.map(Value::Float64).collect()) };
}
