//! What a filter says about single columns, for seeks and lookups.
//!
//! A *slot* says where in a record a column comes from. The *pseudocolumns* are its time, partition and offset.

use highwater_sql_expr::value::{compare, integer};
use highwater_sql_expr::{Compiled, Context, Expr, Function, Op, Value};
use highwater_sql_syntax::Type;

use crate::Source;
use crate::source::Slot;

/// Each operator, its meaning, and its meaning with the operands swapped.
const OPERATORS: [(&str, Comparison, Comparison); 5] = [
    ("=", Comparison::OneOf, Comparison::OneOf),
    ("<", Comparison::Below, Comparison::Above),
    ("<=", Comparison::AtMost, Comparison::AtLeast),
    (">", Comparison::Above, Comparison::Below),
    (">=", Comparison::AtLeast, Comparison::AtMost),
];

/// The comparisons of a filter between a column and constants. The filter is still applied, so they may say less than
/// it does.
pub(super) struct Conditions<'a>(Vec<Condition<'a>>);

struct Condition<'a> {
    slot: Slot<'a>,
    comparison: Comparison,
    values: Vec<Value>,
}

/// A comparison between a column of a [`Relation`](super::Relation) and constants of its type.
#[derive(Clone, Debug)]
pub struct Restriction {
    /// The position of the column.
    pub column: usize,
    /// How it compares.
    pub comparison: Comparison,
    /// The constants.
    pub values: Vec<Value>,
}

/// How a column compares with constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `=` or `IN`.
    OneOf,
    /// `<`.
    Below,
    /// `<=`.
    AtMost,
    /// `>`.
    Above,
    /// `>=`.
    AtLeast,
}

impl<'a> Conditions<'a> {
    /// `slots` has the columns of the scan.
    pub fn of(test: Option<&Expr>, slots: &[Slot<'a>], context: &Context) -> Self {
        let mut conditions = Vec::new();
        for test in test.cloned().into_iter().flat_map(Expr::conjuncts) {
            for (column, comparison, operands) in comparisons(&test) {
                if let Some(slot) = slot_of(column, slots)
                    && let Some(values) = operands.iter().map(|operand| constant(operand, context)).collect()
                {
                    conditions.push(Condition { slot, comparison, values });
                }
            }
        }
        Self(conditions)
    }

    pub fn of_restrictions(restrictions: &[Restriction], source: &'a Source) -> Self {
        let layout = source.layout();
        let condition = |restriction: &Restriction| Condition {
            slot: layout[restriction.column].2,
            comparison: restriction.comparison,
            values: restriction.values.clone(),
        };
        Self(restrictions.iter().map(condition).collect())
    }

    /// The values of which a column must have one.
    pub fn values(&self, slot: Slot<'_>) -> Option<&[Value]> {
        let found = self.0.iter().find(|condition| condition.slot == slot && condition.comparison == Comparison::OneOf);
        found.map(|condition| &condition.values[..])
    }

    /// The least and the greatest value of a column of integers.
    pub fn bounds(&self, slot: Slot<'_>) -> [i64; 2] {
        let mut low = i64::MIN;
        let mut high = i64::MAX;

        for condition in self.0.iter().filter(|condition| condition.slot == slot) {
            let numbers = condition.values.iter().filter_map(integer);
            let Some((least, greatest)) = numbers.clone().min().zip(numbers.max()) else { continue };
            match condition.comparison {
                Comparison::Below => high = high.min(greatest.saturating_sub(1)),
                Comparison::AtMost => high = high.min(greatest),
                Comparison::Above => low = low.max(least.saturating_add(1)),
                Comparison::AtLeast => low = low.max(least),
                Comparison::OneOf => {
                    low = low.max(least);
                    high = high.min(greatest);
                }
            }
        }
        [low, high]
    }

    pub fn admit_key(&self, key: &[Value]) -> bool {
        let is_among = |part, values: &[Value]| values.iter().any(|value| compare(value, part).is_eq());
        key.iter().enumerate().all(|(at, part)| self.values(Slot::Key(at)).is_none_or(|values| is_among(part, values)))
    }

    pub fn admit_partition(&self, partition: i64) -> bool {
        let [first, last] = self.bounds(Slot::Partition);
        let is_listed = |values: &[Value]| values.iter().any(|value| integer(value) == Some(partition));
        (first..=last).contains(&partition) && self.values(Slot::Partition).is_none_or(is_listed)
    }
}

/// The ways to read a test as a comparison of one operand with others.
fn comparisons(test: &Expr) -> Vec<(&Expr, Comparison, &[Expr])> {
    let args = &test.args[..];
    match (OPERATORS.into_iter().find(|(name, ..)| test.is_call(name)), args) {
        (Some((_, forward, swapped)), [left, right]) => vec![(left, forward, &args[1..]), (right, swapped, &args[..1])],
        (None, [column, _, _]) if test.is_call("BETWEEN") => {
            vec![(column, Comparison::AtLeast, &args[1..2]), (column, Comparison::AtMost, &args[2..])]
        }
        (None, [column, others @ ..]) if test.is_call("IN") => vec![(column, Comparison::OneOf, others)],
        _ => Vec::new(),
    }
}

/// A pseudocolumn counts also where it is widened. A key does not, since its bytes depend on its type.
fn slot_of<'a>(expr: &Expr, slots: &[Slot<'a>]) -> Option<Slot<'a>> {
    let is_widened = expr.is_call("CAST") && expr.ty == Type::BigInt && expr.args[0].ty == Type::Int;
    let column = if is_widened { &expr.args[0] } else { expr };

    let Op::Column(at, _) = column.op else { return None };
    (!is_widened || slots[at].is_pseudo()).then_some(slots[at])
}

fn constant(expr: &Expr, context: &Context) -> Option<Value> {
    let varies = expr.any(&mut |part| match &part.op {
        Op::Call(name) => Function::is_volatile(name),
        op => matches!(op, Op::Column(..)),
    });
    if varies {
        return None;
    }
    Some(Compiled::new(expr, context).ok()?.eval(&[]).ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Platform as _, Sandbox};

    #[test]
    fn comparisons_with_constants_bound_a_column() {
        let operand = |text: &str| Expr::number(text).unwrap_or(Expr::leaf(Op::Column(0, text.into()), Type::BigInt));
        let cases = [
            ("<", "a 5", [i64::MIN, 4]),
            ("<", "5 a", [6, i64::MAX]),
            (">=", "5 a", [i64::MIN, 5]),
            ("BETWEEN", "a 2 7", [2, 7]),
            ("IN", "a 9 3", [3, 9]),
            ("IN", "a 9 a", [i64::MIN, i64::MAX]),
        ];
        for (operator, operands, expected) in cases {
            let test = Expr::call(operator, operands.split(' ').map(operand).collect()).unwrap();
            let conditions = Conditions::of(Some(&test), &[Slot::Offset], &Sandbox::default().services().context());
            assert_eq!(conditions.bounds(Slot::Offset), expected, "{test}");
        }
    }
}
